/* Copies a collection. See collection_copy in collection.h. */
#include "engine/collections/list.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/conditional/long_write.h"

static void copy_totals(struct collection *to, const struct collection *from) {
  to->count = collection_stored_count(from);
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
    rc = to->type == VALUE_ZSET ? zset_put(to, e.field, zset_score_of(e.value))
                                : map_put_until(to, e.field, e.value, e.deadline_ms, NULL);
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

static int copy_stored_records(struct collection *to, const struct collection *from) {
  to->large = true;
  const int rc = records_scan(from, 0, UINT8_MAX - 1, records_put_copy, to);
  to->pages = from->pages;
  copy_totals(to, from);
  return rc;
}

/* A copy that is logged in one commit is made element by element, because readers of the log then take its elements
 * from that commit. */
int collection_copy(struct collection *to, struct collection *from) {
  struct write_view *v = to->keyspace.log;
  const bool is_staged = to->may_stage && v && (from->count > STAGE_RECORDS || from->bytes > STAGE_BYTES) &&
                         write_view_may_stage(v, to->key.data, to->key.n);
  if (is_staged && !write_view_on_worker(v)) return write_view_expect_long(v);
  if (is_staged && records_may_scan(from, from->count)) return copy_stored_records(to, from);
  const int rc = is_staged ? DW_OK : collection_expect_changes(to, from->count, from->bytes);
  if (rc) return rc;
  if (from->type == VALUE_STREAM) return copy_stream(to, from);
  return from->type == VALUE_LIST ? copy_list(to, from) : copy_map(to, from);
}
