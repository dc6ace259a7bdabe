/* Copies a collection. See collection_copy in collection.h. */
#include "engine/collections/list.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"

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
  to->count = from->count;
  to->bytes = from->bytes;
  memcpy(to->state, from->state, sizeof to->state);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int collection_copy(struct collection *to, struct collection *from) {
  if (from->type == VALUE_STREAM) return copy_stream(to, from);
  return from->type == VALUE_LIST ? copy_list(to, from) : copy_map(to, from);
}
