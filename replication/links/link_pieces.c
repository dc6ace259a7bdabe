/* See link_pieces.h. */
#include "replication/links/link_pieces.h"

#include "engine/collections/records.h"

#define COPIES_BYTES (4u << 20) /* for one commit. A new connection costs less than a larger copy */

struct adding {
  dw_engine *e;
  struct keyspace now; /* gets its snapshot when that is first needed */
  uint64_t copied;
  struct buf *entries;
};

static int add_copy(struct adding *a, dw_bytes key) {
  struct merge_copy copy = {0};
  struct buf record = {0};
  int rc = a->now.snapshot ? DW_OK : dw_snapshot_create(a->e, NULL, &a->now.snapshot);
  if (rc == DW_OK)
    rc = keyspace_get(&a->now, NS_MERGE_STATE, (struct slice){key.data, key.size}, &(struct value_head){0}, &record);
  if (rc == DW_OK) rc = merge_copy_open(&copy, a->now.snapshot, key, link_bytes_of(&record));
  if (rc == DW_OK && a->copied + copy.cost <= COPIES_BYTES) {
    a->copied += copy.cost;
    while (rc == DW_OK && copy.is_open) rc = merge_copy_next(&copy, COPIES_BYTES, link_piece_append, a->entries);
    if (rc == DW_OK) rc = link_entry_append(a->entries, &(struct link_entry){key, link_bytes_of(&record)});
  }
  merge_copy_close(&copy);
  buf_free(&record);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static bool has_collection(dw_bytes entries) {
  struct link_entry entry;
  while (link_entry_next(&entries, &entry))
    if (merge_record_has_collection(entry.record)) return true;
  return false;
}

int link_pieces_add(dw_engine *e, const struct wal_commit *c, uint64_t tag, struct buf *entries, size_t from) {
  struct adding a = {.e = e, .entries = entries};
  struct buf records = {0}, index = {0};
  struct link_entry entry;
  if (entries->len == from || !has_collection((dw_bytes){entries->data + from, entries->len - from})) return DW_OK;
  int rc = buf_append(&records, entries->data + from, entries->len - from);
  if (rc == DW_OK) rc = merge_index_changes(c, tag, &index);
  entries->len = from;
  for (dw_bytes rest = link_bytes_of(&records); rc == DW_OK && link_entry_next(&rest, &entry);) {
    bool needs_copy = false;
    if (merge_record_has_collection(entry.record))
      rc = merge_each_change(&index, tag, entry.key, link_piece_append, entries, &needs_copy);
    if (rc == DW_OK && needs_copy) rc = add_copy(&a, entry.key);
    if (rc == DW_OK) rc = link_entry_append(entries, &entry);
  }
  dw_snapshot_destroy(a.now.snapshot);
  buf_free(&records);
  buf_free(&index);
  return rc;
}
