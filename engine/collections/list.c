/* See list.h.
 *
 *   'i' (position + 2^63):u64 -> element        state[0]: the first position, zigzag-encoded */
#include "engine/collections/list.h"

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "wal/base/minmax.h"

#define BIAS (1ull << 63)
#define ELEMENT_OVERHEAD_BYTES 12u

struct item_key {
  uint8_t bytes[9];
};

int64_t list_first_position(const struct collection *c) {
  return (int64_t)(c->state[0] >> 1 ^ (0 - (c->state[0] & 1)));
}

/* `by` may be negative, in two's complement. */
static void move_first_position(struct collection *c, uint64_t by) {
  const uint64_t first = (uint64_t)list_first_position(c) + by;
  c->state[0] = first << 1 ^ (0 - (first >> 63));
}

static struct slice item_key(const struct collection *c, uint64_t index, struct item_key *k) {
  k->bytes[0] = RECORD_ITEM;
  put_big_endian(k->bytes + 1, (uint64_t)list_first_position(c) + index + BIAS, 8);
  return (struct slice){k->bytes, sizeof k->bytes};
}

bool list_parse_key(struct slice key, int64_t *position) {
  if (key.n != sizeof(struct item_key) || key.data[0] != RECORD_ITEM) return false;
  *position = (int64_t)(get_big_endian(key.data + 1, 8) - BIAS);
  return true;
}

int list_get(struct collection *c, uint64_t index, struct slice *element) {
  struct item_key key;
  const int rc = records_get(c, item_key(c, index, &key), element);
  return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
}

static int put_item(struct collection *c, uint64_t index, struct slice element) {
  struct item_key key;
  return records_put(c, item_key(c, index, &key), &element, 1);
}

static int move_item(struct collection *c, uint64_t from, uint64_t to) {
  struct slice element;
  const int rc = list_get(c, from, &element);
  c->has_moved = true;
  return rc ? rc : put_item(c, to, element);
}

/* Deletes the record at one end. The caller accounts for its bytes. */
static int drop_end(struct collection *c, enum list_end end) {
  struct item_key key;
  const int rc = records_delete(c, item_key(c, end == LIST_LEFT ? 0 : c->count - 1, &key));
  if (end == LIST_LEFT) move_first_position(c, 1);
  c->count--;
  return rc;
}

static int admit(struct collection *c, struct slice element) {
  const int rc = collection_check_size("list element", element.n, COLLECTION_VALUE_BYTES);
  c->bytes += element.n;
  return rc ? rc : records_make_room(c, element.n + ELEMENT_OVERHEAD_BYTES);
}

int list_set(struct collection *c, uint64_t index, struct slice element) {
  struct slice old;
  int rc = list_get(c, index, &old);
  if (rc) return rc;
  c->bytes -= old.n;
  rc = admit(c, element);
  return rc ? rc : put_item(c, index, element);
}

static int insert_from(struct collection *c, enum list_end end, uint64_t index, struct slice element) {
  int rc = admit(c, element);
  if (end == LIST_LEFT) {
    move_first_position(c, UINT64_MAX);
    for (uint64_t i = 0; rc == DW_OK && i < index; i++) rc = move_item(c, i + 1, i);
  } else {
    for (uint64_t i = c->count; rc == DW_OK && i > index; i--) rc = move_item(c, i - 1, i);
  }
  c->count++;
  return rc ? rc : put_item(c, index, element);
}

int list_insert(struct collection *c, uint64_t index, struct slice element) {
  const int rc = collection_expect_changes(c, least(index, c->count - index), 0);
  return rc ? rc : insert_from(c, index < c->count - index ? LIST_LEFT : LIST_RIGHT, index, element);
}

int list_push(struct collection *c, enum list_end end, struct slice element) {
  return insert_from(c, end, end == LIST_LEFT ? 0 : c->count, element);
}

int list_pop(struct collection *c, enum list_end end, struct slice *element) {
  const int rc = list_get(c, end == LIST_LEFT ? 0 : c->count - 1, element);
  if (rc) return rc;
  c->bytes -= element->n;
  return drop_end(c, end);
}

/* Removes the elements at these ascending indexes by moving those between them and `end` inwards. */
static int remove_from(struct collection *c, enum list_end end, const uint64_t *indexes, size_t n) {
  const bool left = end == LIST_LEFT;
  struct slice element;
  size_t removed = 0;
  int rc = DW_OK;
  if (!n) return DW_OK;
  for (uint64_t i = indexes[left ? n - 1 : 0]; rc == DW_OK && i < c->count; i = left ? i - 1 : i + 1) {
    if ((rc = list_get(c, i, &element))) return rc;
    if (removed < n && i == indexes[left ? n - 1 - removed : removed]) {
      removed++;
      c->bytes -= element.n;
    } else {
      c->has_moved = true;
      rc = put_item(c, left ? i + removed : i - removed, element);
    }
  }
  for (; rc == DW_OK && removed; removed--) rc = drop_end(c, end);
  return rc;
}

/* The longest run of kept elements stays in place. */
int list_remove(struct collection *c, const uint64_t *indexes, size_t n) {
  size_t before = 0;
  uint64_t longest = 0;
  for (size_t i = 0; i <= n; i++) {
    const uint64_t run = (i < n ? indexes[i] : c->count) - (i ? indexes[i - 1] + 1 : 0);
    if (run > longest) longest = run, before = i;
  }
  int rc = collection_expect_changes(c, c->count - longest, 0);
  if (rc == DW_OK && before < n) rc = remove_from(c, LIST_RIGHT, indexes + before, n - before);
  return rc ? rc : remove_from(c, LIST_LEFT, indexes, before);
}

static int rebuild(struct collection *c, uint64_t index, uint64_t count) {
  struct collection kept;
  struct slice element;
  int rc = DW_OK;
  collection_init(&kept, &c->keyspace, c->ns, c->key, VALUE_LIST);
  kept.exists = c->exists;
  kept.saved_count = c->saved_count;
  kept.deadline_ms = c->deadline_ms;
  if (collection_stages_kept(c, count)) {
    kept.may_stage = kept.is_copy = true;
    move_first_position(&kept, (uint64_t)list_first_position(c) + index); /* no commit will show new positions */
  }
  for (uint64_t i = 0; rc == DW_OK && i < count; i++)
    if ((rc = list_get(c, index + i, &element)) == DW_OK) rc = list_push(&kept, LIST_RIGHT, element);
  collection_close(c);
  *c = kept;
  return rc;
}

int list_trim(struct collection *c, uint64_t index, uint64_t count) {
  struct slice element;
  int rc = collection_expect_changes(c, least(count, c->count - count), 0);
  if (rc) return rc;
  if (count < c->count - count) return rebuild(c, index, count);
  for (; rc == DW_OK && index; index--) rc = list_pop(c, LIST_LEFT, &element);
  while (rc == DW_OK && c->count > count) rc = list_pop(c, LIST_RIGHT, &element);
  return rc;
}
