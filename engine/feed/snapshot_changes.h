/* Lists the contents of a store snapshot as changes, in the order of databases and keys. It holds one key and one
 * element at a time. */
#ifndef DW_ENGINE_FEED_SNAPSHOT_CHANGES_H
#define DW_ENGINE_FEED_SNAPSHOT_CHANGES_H

#include "engine/feed/elements.h"
#include "engine/feed/filter.h"

/* Zero-initialize the struct, and set the first fields. */
struct snapshot_changes {
  dw_engine *engine;
  dw_snapshot *snapshot; /* owned */
  /* Include expired keys that are not deleted yet. A commit after the snapshot may still change them, because the
   * primary's time is not exactly this node's. */
  bool with_expired;
  /* A result: a key was omitted that no later commit would deliver. It is a linked key that may keep values, or a copy
   * that this shard may serve later. */
  bool is_incomplete;
  /* The rest is private. */
  unsigned database;
  dw_iter *it;
  bool in_collection;
  dw_change key; /* the fields that all changes of the current key share */
  struct element_lister lister;
};

/* Returns DW_NOT_FOUND at the end. The change is DW_CHANGE_PROGRESS if the filter has rejected many keys in a row. */
int snapshot_changes_next(struct snapshot_changes *, const struct feed_filter *, dw_change *);
void snapshot_changes_free(struct snapshot_changes *); /* leaves it zeroed */

#endif
