/* Copies a collection. See collection_copy in collection.h. */
#include "engine/collections/list.h"
#include "engine/collections/peek.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/conditional/long_write.h"
#include "engine/read/snapshot.h"

#define MIN_LOGGED_BYTES 12u /* what the log needs for an element at least, besides its data */

static void copy_totals(struct collection *to, const struct collection *from) {
  to->count = from->count;
  to->bytes = from->bytes;
  memcpy(to->state, from->state, sizeof to->state);
}

static int copy_list(struct collection *to, struct collection *from) {
  struct slice element;
  int rc = DW_OK;
  for (uint64_t i = 0; rc == DW_OK && i < from->count; i++)
    if ((rc = list_get(from, i, &element)) == DW_OK) rc = list_push(to, LIST_RIGHT, element);
  return rc;
}

static int copy_map(struct collection *to, struct collection *from) {
  struct map_entry e;
  int rc = DW_OK;
  for (uint64_t i = 0; rc == DW_OK && i < from->count; i++) {
    if ((rc = map_at(from, i, &e))) return rc;
    rc = to->type == VALUE_ZSET ? zset_put(to, e.field, zset_score_of(e.value)) : map_put(to, e.field, e.value, NULL);
  }
  return rc;
}

/* The key of each record of a stream is in its tree. */
static int copy_stream(struct collection *to, struct collection *from) {
  struct tree_cursor cursor = {0};
  struct slice key, value;
  int rc = tree_seek(&cursor, from, (struct slice){0}, false);
  while (rc == DW_OK && (rc = tree_next(&cursor, &key)) == DW_OK) {
    const int found = records_get(from, key, &value);
    rc = found && found != DW_NOT_FOUND ? found : records_make_room(to, 2 * key.n + (found ? 0 : value.n));
    if (rc == DW_OK && found == DW_OK) rc = records_put(to, key, &value, 1);
    if (rc == DW_OK) rc = tree_insert(to, key);
  }
  tree_cursor_free(&cursor);
  copy_totals(to, from);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Reads the records in the store's order, which is many times faster than looking each one up. */
static int copy_stored_records(struct collection *to, const struct collection *from) {
  uint8_t end[COLLECTION_ID_BYTES];
  const dw_range range = collection_record_range((struct slice){from->id, from->id_n}, end);
  dw_snapshot *snapshot = NULL;
  dw_iter *it = NULL;
  int rc = write_view_store_snapshot(to->keyspace.log, &snapshot);
  if (rc == DW_OK) rc = engine_snapshot_iter(snapshot, NS_ELEMENTS, &range, true, &it);
  if (rc == DW_OK) dw_iter_seek_first(it);
  to->large = true;
  for (struct slice key, value; rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    value.data = (const uint8_t *)dw_iter_value(it, &value.n);
    rc = key.n > from->id_n && key.n - from->id_n <= RECORD_KEY_BYTES
             ? records_put(to, (struct slice){key.data + from->id_n, key.n - from->id_n}, &value, 1)
             : collection_damaged(from);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  dw_snapshot_destroy(snapshot);
  to->pages = from->pages;
  copy_totals(to, from);
  return rc;
}

/* A copy that is logged in one commit is made element by element, because readers of the log then take its elements
 * from that commit. So is one whose source this write may have changed. */
int collection_copy(struct collection *to, struct collection *from) {
  struct write_view *v = to->keyspace.log;
  const bool is_staged = to->may_stage && v && (from->count > STAGE_RECORDS || from->bytes > STAGE_BYTES) &&
                         write_view_may_stage(v, to->key.data, to->key.n);
  if (is_staged && !write_view_on_worker(v)) return write_view_expect_long(v);
  if (is_staged && !write_view_has_written(v, from->ns, from->key.data, from->key.n))
    return copy_stored_records(to, from);
  if (!is_staged && from->bytes + from->count * MIN_LOGGED_BYTES > DW_MAX_BATCH_BYTES)
    return dw_fail(DW_INVALID,
                   "the copy would exceed the size limit of a batch, %u bytes. It cannot be written in parts if the "
                   "destination is linked, in a prepared transaction, or until all nodes are upgraded",
                   DW_MAX_BATCH_BYTES);
  if (from->type == VALUE_STREAM) return copy_stream(to, from);
  return from->type == VALUE_LIST ? copy_list(to, from) : copy_map(to, from);
}
