/* See field_ttl.h. A key of the tree is expiry_ms:u64, followed by the key of the field's record. */
#include "engine/collections/field_ttl.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/map.h"
#include "engine/collections/records.h"
#include "engine/collections/tree/tree.h"
#include "engine/conditional/long_write.h"
#include "engine/conditional/long_write_engine.h"

#define TIME_BYTES 8u
#define REMOVAL_BYTES (1u << 20) /* a removal moves another field, whose value may be large */

struct index_key {
  uint8_t bytes[TIME_BYTES + 1 + MAP_SHORT_FIELD_BYTES];
};

static struct slice index_key(uint64_t expiry_ms, struct slice record_key, struct index_key *k) {
  put_big_endian(k->bytes, expiry_ms, TIME_BYTES);
  if (record_key.n) memcpy(k->bytes + TIME_BYTES, record_key.data, record_key.n);
  return (struct slice){k->bytes, TIME_BYTES + record_key.n};
}

/* Returns DW_NOT_FOUND at the end. */
static int next_in_index(struct tree_cursor *t, uint64_t *expiry_ms, struct slice *record_key) {
  struct slice key;
  const int rc = tree_next(t, &key);
  if (rc || key.n <= TIME_BYTES) return rc ? rc : collection_damaged(t->c);
  *expiry_ms = get_big_endian(key.data, TIME_BYTES);
  *record_key = (struct slice){key.data + TIME_BYTES, key.n - TIME_BYTES};
  return DW_OK;
}

/* Finds the earliest expiry time from `from_ms` on or, in reverse, the latest one before it. Gives 0 if there is none.
 */
static int find_time(struct collection *c, uint64_t from_ms, bool reverse, uint64_t *expiry_ms) {
  struct tree_cursor t = {0};
  struct index_key k;
  struct slice record_key;
  *expiry_ms = 0;
  int rc = tree_seek(&t, c, index_key(from_ms, (struct slice){0}, &k), reverse);
  if (rc == DW_OK) rc = next_in_index(&t, expiry_ms, &record_key);
  tree_cursor_free(&t);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static bool is_on_worker(const struct collection *c) {
  return c->keyspace.log && write_view_on_worker(c->keyspace.log);
}

struct value_head collection_head(const struct collection *c) {
  struct value_head head = {.type = c->type, .deadline_ms = c->deadline_ms};
  if (!field_ttl_count(c)) return head;
  head.first_field_ms = c->state[STATE_FIRST_EXPIRY];
  if (field_ttl_count(c) == collection_stored_count(c)) head.last_field_ms = c->state[STATE_LAST_EXPIRY];
  return head;
}

/* ---- hiding expired fields ------------------------------------------------------------------------- */

static int count_expired(struct collection *c) {
  struct index_key k;
  uint64_t expired;
  const int rc = tree_rank(c, index_key(c->read_ms, (struct slice){0}, &k), &expired);
  if (rc || expired > c->count) return rc ? rc : collection_damaged(c);
  c->count -= expired;
  c->expired = expired;
  return find_time(c, c->read_ms, false, &c->next_expiry_ms);
}

/* Erases the fields that expire from `from_ms` on and before `end_ms`, up to the limit and while that costs less than
 * `bytes`. Adds their number to *removed. */
static int erase_between(struct collection *c, uint64_t from_ms, uint64_t end_ms, uint64_t limit, uint64_t bytes,
                         uint64_t *removed) {
  struct tree_cursor t = {0};
  struct index_key k;
  struct slice record_key;
  struct map_entry e;
  uint64_t expiry_ms;
  int rc = tree_seek(&t, c, index_key(from_ms, (struct slice){0}, &k), false);
  while (rc == DW_OK && *removed < limit && records_cost(c) < bytes &&
         (rc = next_in_index(&t, &expiry_ms, &record_key)) == DW_OK && deadline_passed(expiry_ms, end_ms)) {
    if ((rc = map_at_key(c, record_key, &e)) == DW_OK) rc = map_erase(c, &e);
    ++*removed;
  }
  tree_cursor_free(&t);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* The erasure is saved at once, so that later commands neither repeat it nor count it as their own change. */
static int drop_before(struct collection *c, uint64_t end_ms) {
  uint64_t removed = 0;
  if (!c->keyspace.out) {
    c->count += c->expired;
    c->read_ms = end_ms;
    return count_expired(c);
  }
  c->stays_in_place = true;
  int rc = erase_between(c, c->read_ms, end_ms, UINT64_MAX, UINT64_MAX, &removed);
  if (rc == DW_OK) rc = collection_save(c, DID_HEXPIRED);
  c->stays_in_place = false;
  return rc ? rc : find_time(c, end_ms, false, &c->next_expiry_ms);
}

/* A long write treats fields as it treats keys (long_write.h): those that expire before it ends are missing, but time
 * stands still for those that it sets itself. So the first kind is erased, and all others are read at the write's time.
 */
static int prepare_long_write(struct collection *c) {
  const uint64_t end_ms = long_write_expiry_ms(c->keyspace.log);
  uint64_t last_hidden_ms = 0;
  int rc = DW_OK;
  if (deadline_passed(c->state[STATE_FIRST_EXPIRY], end_ms)) rc = find_time(c, end_ms, true, &last_hidden_ms);
  if (rc == DW_OK && deadline_passed(c->next_expiry_ms, end_ms)) rc = drop_before(c, end_ms);
  long_write_note_deadline(c->keyspace.log, last_hidden_ms);
  long_write_note_deadline(c->keyspace.log, c->next_expiry_ms);
  return rc;
}

int field_ttl_hide_expired(struct collection *c, uint64_t now_ms) {
  if (!field_ttl_count(c) || !now_ms) return DW_OK;
  c->read_ms = is_on_worker(c) ? write_view_now_ms(c->keyspace.log) : now_ms;
  c->next_expiry_ms = c->state[STATE_FIRST_EXPIRY];
  const int rc = deadline_passed(c->next_expiry_ms, c->read_ms) ? count_expired(c) : DW_OK;
  if (rc || !is_on_worker(c) || write_view_has_written(c->keyspace.log, c->ns, c->key.data, c->key.n)) return rc;
  return prepare_long_write(c);
}

static int compare_slots(const void *a, const void *b) {
  const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
  return (x > y) - (x < y);
}

static int list_expired_slots(struct collection *c) {
  struct tree_cursor t = {0};
  struct slice record_key;
  struct map_entry e;
  uint64_t expiry_ms;
  int rc = tree_seek(&t, c, (struct slice){0}, false);
  for (uint64_t i = 0; rc == DW_OK && i < c->expired; i++)
    if ((rc = next_in_index(&t, &expiry_ms, &record_key)) == DW_OK && (rc = map_at_key(c, record_key, &e)) == DW_OK)
      rc = buf_append(&c->expired_slots, &e.slot, sizeof e.slot);
  tree_cursor_free(&t);
  if (rc == DW_OK) qsort(c->expired_slots.data, c->expired, sizeof e.slot, compare_slots);
  if (rc) c->expired_slots.len = 0;
  return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
}

int field_ttl_visible_slot(struct collection *c, uint64_t index, uint64_t *slot) {
  const int rc = c->expired_slots.len ? DW_OK : list_expired_slots(c);
  if (rc) return rc;
  const uint64_t *expired = (const void *)c->expired_slots.data;
  uint64_t low = 0, high = c->expired;
  while (low < high) { /* expired[i] - i visible fields are below expired[i] */
    const uint64_t middle = low + (high - low) / 2;
    if (expired[middle] - middle <= index)
      low = middle + 1;
    else
      high = middle;
  }
  *slot = index + low;
  return DW_OK;
}

/* ---- changes --------------------------------------------------------------------------------------- */

int field_ttl_change(struct collection *c, struct slice key, uint64_t old_ms, uint64_t new_ms) {
  struct index_key k;
  if (c->type != VALUE_HASH) return collection_damaged(c);
  c->deadlines_changed = true;
  c->state[STATE_TTL_FIELDS] += (uint64_t)((new_ms != 0) - (old_ms != 0));
  const int rc = old_ms ? tree_remove(c, index_key(old_ms, key, &k)) : DW_OK;
  return rc || !new_ms ? rc : tree_insert(c, index_key(new_ms, key, &k));
}

int field_ttl_update_state(struct collection *c) {
  c->deadlines_changed = false;
  const int rc = find_time(c, 0, false, &c->state[STATE_FIRST_EXPIRY]);
  return rc ? rc : find_time(c, UINT64_MAX, true, &c->state[STATE_LAST_EXPIRY]);
}

int field_ttl_remove_expired(struct collection *c, uint64_t now_ms, uint64_t limit, uint64_t *removed) {
  const struct value_head head = collection_head(c);
  *removed = deadline_passed(head.last_field_ms, now_ms);
  if (*removed) collection_clear(c);
  if (*removed || !deadline_passed(head.first_field_ms, now_ms)) return DW_OK;
  c->stays_in_place = true;
  return erase_between(c, 0, now_ms, limit, REMOVAL_BYTES, removed);
}
