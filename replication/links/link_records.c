/* See link_records.h. */
#include "replication/links/link_records.h"

#include <stdlib.h>

#include "engine/store/store.h"
#include "replication/links/link_mesh.h"
#include "replication/links/link_settings.h"

bool link_record_matches(const struct link_prefixes *p, dw_bytes record_key, struct slice *user_key) {
  struct merge_key k;
  if (!merge_key_parse((struct slice){record_key.data, record_key.size}, &k)) return false;
  *user_key = k.key;
  return merge_prefixes_match(link_merge_prefixes(p), k.key);
}

/* An entry in a buffer. */
struct placed_entry {
  dw_bytes key;
  size_t at, size;
};

static int by_place(const void *x, const void *y) {
  const struct placed_entry *a = x, *b = y;
  return (a->at > b->at) - (a->at < b->at);
}

static int by_key_and_place(const void *x, const void *y) {
  const struct placed_entry *a = x, *b = y;
  const int order = key_cmp(a->key.data, a->key.size, b->key.data, b->key.size);
  return order ? order : by_place(a, b);
}

/* Keeps only the last entry of each key among the `count` entries that begin at the offset `from`. All writes of a
 * commit have the same LSN, so a join cannot tell which of two such records is the later one. */
static int drop_overwritten(struct buf *entries, size_t from, size_t count) {
  struct placed_entry *list = malloc(count * sizeof *list);
  if (!list) return dw_fail_nomem(count * sizeof *list);
  dw_bytes rest = {entries->data + from, entries->len - from};
  struct link_entry entry;
  size_t n = 0, kept = 0;
  for (size_t at = from; link_entry_next(&rest, &entry); at = entries->len - rest.size)
    list[n++] = (struct placed_entry){entry.key, at, entries->len - rest.size - at};
  qsort(list, n, sizeof *list, by_key_and_place);
  for (size_t i = 0; i < n; i++)
    if (i + 1 == n || !link_bytes_equal(list[i].key, list[i + 1].key)) list[kept++] = list[i];
  if (kept < n) {
    qsort(list, kept, sizeof *list, by_place);
    entries->len = from;
    for (size_t i = 0; i < kept; entries->len += list[i++].size)
      memmove(entries->data + entries->len, entries->data + list[i].at, list[i].size);
  }
  free(list);
  return DW_OK;
}

int link_records_of_commit(const struct wal_commit *c, dw_lsn lsn, uint64_t tag, const struct link_prefixes *p,
                           const struct link_known *known, struct erasure_filter *erasures, struct buf *entries,
                           bool *rules_changed) {
  bool has_records = false, is_echo = false, erased;
  const size_t from = entries->len;
  size_t count = 0;
  struct wal_op op;
  struct slice key;
  int rc;
  for (size_t at = 0; (rc = body_next_op(c->body, c->body_bytes, &at, &op)) == DW_OK;) {
    if (op.key[0] == NS_MERGE_RULES) *rules_changed = true;
    if (op.key[0] != NS_MERGE_STATE || op.type != OP_PUT) continue;
    if (!has_records) is_echo = link_commit_came_from(c, tag, known->origin) && !merge_commit_has_own_write(c);
    has_records = true;
    if (is_echo) continue;
    const size_t head = value_head_bytes(tag, op.val, op.vlen);
    const struct link_entry entry = {{op.key + 1, op.klen - 1}, {op.val + head, op.vlen - head}};
    if (!link_record_matches(p, entry.key, &key) || !merge_filter_needs(known->at_start, key, entry.record)) continue;
    if (known->disagreement && merge_disagreement_covers(known->disagreement, key)) continue;
    if (known->sent && !merge_filter_needs(known->sent, key, entry.record)) continue;
    rc = erasure_filter_merge_record(erasures, (struct slice){entry.key.data, entry.key.size},
                                     (struct slice){entry.record.data, entry.record.size}, lsn, &erased);
    if (rc) return rc;
    if (erased) continue;
    if ((rc = link_entry_append(entries, &entry))) return rc;
    count++;
  }
  if (rc != DW_NOT_FOUND) return rc;
  rc = count > 1 ? drop_overwritten(entries, from, count) : DW_OK;
  return rc || !count ? rc
                      : link_entry_append(entries, &(struct link_entry){{&(uint8_t){LINK_COMMIT_END_KEY}, 1}, {"", 1}});
}

struct direct_search {
  dw_bytes origin, direct;
  struct buf *needs;
};

/* This link has already sent this cluster's own writes. */
static bool is_direct(void *arg, struct merge_origin_bytes origin, dw_lsn lsn) {
  const struct direct_search *x = arg;
  return link_bytes_equal(x->origin, (dw_bytes){&origin, sizeof origin}) ||
         link_mesh_need(x->direct, origin, lsn, x->needs);
}

bool link_records_come_directly(const struct wal_commit *c, dw_bytes entries, const struct link_known *known,
                                dw_bytes origin, dw_bytes direct, struct buf *needs) {
  struct direct_search search = {origin, direct, needs};
  struct link_entry entry;
  struct merge_key k;
  if (!direct.size || known->disagreement || merge_commit_has_own_write(c)) return false;
  while (link_entry_next(&entries, &entry))
    if (merge_key_parse((struct slice){entry.key.data, entry.key.size}, &k) &&
        !merge_filter_all_lacking(known->sent ? known->sent : known->at_start, k.key, entry.record, is_direct, &search))
      return false;
  return true;
}

/* ---- snapshots ------------------------------------------------------------------------------------- */

int link_walk_seek(struct link_walk *w, dw_snapshot *snapshot, const struct link_prefixes *p, dw_bytes from) {
  const int rc = w->it ? DW_OK : engine_snapshot_iter(snapshot, NS_MERGE_STATE, &(dw_range){0}, true, &w->it);
  if (rc) return rc;
  w->prefixes = p;
  if (from.size)
    dw_iter_seek(w->it, from.data, from.size);
  else
    dw_iter_seek_first(w->it);
  return DW_OK;
}

/* Moves past a record that does not match, to the next place where one can. */
static void skip(struct link_walk *w, const uint8_t *key, size_t n) {
  const struct link_prefixes *p = w->prefixes;
  uint8_t next[1 + DW_MAX_PREFIX_BYTES] = {key[0]};
  size_t i = 0;
  if (key[0] >= DATABASES || link_prefixes_match(p, key + 1, n - 1)) { /* the prefix reaches into the field */
    dw_iter_next(w->it);
    return;
  }
  while (i < p->count && key_cmp(p->at[i].data, p->at[i].size, key + 1, n - 1) < 0) i++;
  if (i == p->count) next[0]++;
  const dw_bytes prefix = p->at[i == p->count ? 0 : i];
  memcpy(next + 1, prefix.data, prefix.size);
  dw_iter_seek(w->it, next, 1 + prefix.size);
}

int link_walk_peek(struct link_walk *w, dw_bytes to, struct link_entry *entry) {
  struct slice user_key;
  while (dw_iter_valid(w->it)) {
    entry->key.data = dw_iter_key(w->it, &entry->key.size);
    if (to.size && key_cmp(entry->key.data, entry->key.size, to.data, to.size) >= 0) return DW_NOT_FOUND;
    if (link_record_matches(w->prefixes, entry->key, &user_key)) {
      entry->record.data = dw_iter_value(w->it, &entry->record.size);
      return DW_OK;
    }
    skip(w, entry->key.data, entry->key.size);
  }
  const int rc = dw_iter_status(w->it);
  return rc ? rc : DW_NOT_FOUND;
}

void link_walk_next(struct link_walk *w) {
  dw_iter_next(w->it);
}

void link_walk_end(struct link_walk *w) {
  dw_iter_destroy(w->it);
  *w = (struct link_walk){0};
}
