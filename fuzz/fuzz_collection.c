/* The stored form of a collection: its metadata, records and tree pages. Reading and changing a damaged collection must
 * end, without a memory error.
 * Input: the type, 1 byte, with bit 7 set if the records are those of a large collection; the metadata. */
#include "engine/collections/list.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "fuzz/support/fuzz.h"

#define STEPS 80

static const struct slice element = {(const uint8_t *)"a member that is long enough to fill a page soon", 48};

static int use_list(struct collection *c) {
  struct slice popped;
  int rc = list_insert(c, c->count < STEPS ? c->count / 2 : 1, element);
  for (int i = 0; rc == DW_OK && c->count && i < STEPS; i++) rc = list_pop(c, i % 2 ? LIST_LEFT : LIST_RIGHT, &popped);
  return rc;
}

static int use_map(struct collection *c) {
  const bool sorted = c->type == VALUE_ZSET;
  struct map_entry entry;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < STEPS / 4; i++) {
    const struct slice field = {element.data + i, element.n - i};
    rc = sorted ? zset_put(c, field, (double)(i % 3)) : map_put(c, field, field, NULL);
  }
  for (int i = 0; rc == DW_OK && c->count && i < STEPS; i++)
    if ((rc = map_at(c, c->count / 2, &entry)) == DW_OK) rc = sorted ? zset_erase(c, &entry) : map_erase(c, &entry);
  return rc;
}

static void walk_tree(struct collection *c, bool reverse) {
  struct tree_cursor cursor = {0};
  struct slice key;
  int rc = tree_seek(&cursor, c, (struct slice){0}, reverse);
  for (int i = 0; rc == DW_OK && i < STEPS; i++) rc = tree_next(&cursor, &key);
  tree_cursor_free(&cursor);
}

static void find_ranks(struct collection *c) {
  struct tree_cursor cursor = {0};
  uint64_t rank;
  (void)tree_rank(c, element, &rank);
  (void)tree_seek_rank(&cursor, c, c->count / 2, true);
  tree_cursor_free(&cursor);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  struct collection c;
  if (size < 1) return 0;
  collection_init(&c, &(struct keyspace){0}, 1, element, VALUE_BYTES);
  int rc = collection_load(&c, &(struct value_head){.type = data[0] & 0x7f}, (struct slice){data + 1, size - 1});
  if (rc == DW_OK && !c.large) { /* one that is stored as large would read a store */
    if (data[0] & 0x80) CHECK(records_make_room(&c, SIZE_MAX / 2) == DW_OK);
    walk_tree(&c, false);
    walk_tree(&c, true);
    if (c.type == VALUE_ZSET) find_ranks(&c);
    rc = c.type == VALUE_LIST ? use_list(&c) : use_map(&c);
    CHECK(rc == DW_OK || rc == DW_CORRUPT || rc == DW_INVALID);
  }
  collection_close(&c);
  return 0;
}
