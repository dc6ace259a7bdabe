/* See prefix_table.h.
 *
 * Every prefix of a key sorts at or before the key, and is also a prefix of all entries between the two. The longest
 * match is therefore the last entry at or before the key, or one of that entry's parents. */
#include "engine/settings/prefix_table.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

static int compare(const struct prefix_entry *e, const void *key, size_t n) {
  const int order = e->n && n ? memcmp(e->prefix, key, e->n < n ? e->n : n) : 0;
  return order ? order : (e->n > n) - (e->n < n);
}

/* Returns the number of entries that sort at or before the key. */
static size_t count_up_to(const struct prefix_table *t, const void *key, size_t n) {
  size_t low = 0, high = t->count;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    if (compare(t->entries[middle], key, n) <= 0)
      low = middle + 1;
    else
      high = middle;
  }
  return low;
}

const struct prefix_entry *prefix_table_match(const struct prefix_table *t, const void *key, size_t n) {
  if (n && !t->first_bytes[*(const uint8_t *)key]) return NULL;
  const size_t before = count_up_to(t, key, n);
  const struct prefix_entry *e = before ? t->entries[before - 1] : NULL;
  while (e && e->n && (e->n > n || memcmp(e->prefix, key, e->n) != 0)) e = e->parent;
  return e;
}

void prefix_table_visit_range(const struct prefix_table *t, const dw_range *range,
                              void (*visit)(void *arg, const struct prefix_entry *), void *arg) {
  const size_t from_len = range->from ? range->from_len : 0;
  /* A parent applies again to the keys that follow its child, unless the range ends within the child. */
  for (const struct prefix_entry *e = prefix_table_match(t, range->from, from_len); e; e = e->parent) {
    visit(arg, e);
    if (range->to && range->to_len >= e->n && memcmp(range->to, e->prefix, e->n) == 0) break;
  }
  for (size_t i = count_up_to(t, range->from, from_len); i < t->count; i++) {
    if (range->to && compare(t->entries[i], range->to, range->to_len) >= 0) break;
    visit(arg, t->entries[i]);
  }
}

static int make_room(struct prefix_table *t) {
  if (t->count < t->cap) return DW_OK;
  const size_t cap = t->cap ? 2 * t->cap : 8, bytes = cap * sizeof(struct prefix_entry *);
  struct prefix_entry **more = (struct prefix_entry **)realloc((void *)t->entries, bytes);
  if (!more) return dw_fail_nomem(bytes);
  t->entries = more;
  t->cap = cap;
  return DW_OK;
}

int prefix_table_add(struct prefix_table *t, const void *prefix, size_t n, const void *value, size_t value_bytes) {
  if (t->count && compare(t->entries[t->count - 1], prefix, n) >= 0)
    return dw_fail(DW_INVALID, "prefixes must be added to a prefix table in ascending order");
  const int rc = make_room(t);
  if (rc) return rc;
  const size_t align = _Alignof(max_align_t), value_at = (sizeof(struct prefix_entry) + n + align - 1) / align * align;
  struct prefix_entry *e = malloc(value_at + value_bytes);
  if (!e) return dw_fail_nomem(value_at + value_bytes);
  e->parent = prefix_table_match(t, prefix, n);
  e->value = (uint8_t *)e + value_at;
  e->n = n;
  if (value_bytes) memcpy(e->value, value, value_bytes);
  if (n) {
    memcpy(e->prefix, prefix, n);
    t->first_bytes[e->prefix[0]] = true;
  } else {
    memset(t->first_bytes, true, sizeof t->first_bytes);
  }
  t->entries[t->count++] = e;
  return DW_OK;
}

void prefix_table_free(struct prefix_table *t) {
  for (size_t i = 0; i < t->count; i++) free(t->entries[i]);
  free((void *)t->entries);
  *t = (struct prefix_table){0};
}
