/* The inside of an export. export_snapshot.c lists the snapshot, export.c follows the log, and hand_over.c ends it. */
#ifndef DW_ENGINE_SHARD_MOVE_EXPORT_STATE_H
#define DW_ENGINE_SHARD_MOVE_EXPORT_STATE_H

#include "engine/feed/commit_source.h"
#include "engine/shard/move/export.h"
#include "engine/shard/move/translate.h"
#include "engine/shard/state.h"

struct snapshot_copy {
  dw_snapshot *snapshot; /* NULL once it is sent */
  dw_lsn unfinished_bound;
  bool sends_erasures; /* an older target would refuse them */
  unsigned part;       /* selects the namespace */
  dw_iter *it;
  dw_iter *elements; /* of the current collection, if it takes several batches */
  struct buf owner;  /* that collection's owner record */
  uint64_t scanned_keys, total_keys;
};
/* Adds records until the batch is full or must end. Sets `snapshot` to NULL after the last one. */
int snapshot_copy_next(struct snapshot_copy *, struct translator *, size_t bytes);
void snapshot_copy_free(struct snapshot_copy *);

struct slot_export {
  dw_engine *e;
  uint64_t id, epoch, restarts, map_changes;
  dw_lsn snapshot_lsn;
  struct shard_entry target;
  struct buf terms;
  struct translator translator;
  struct snapshot_copy copy;
  struct commit_source log;
  bool has_commit; /* `log` has taken a commit that begins the next batch */

  uint64_t thaw_ns;  /* the end of its latest freeze */
  dw_lsn frozen_lsn; /* no later commit changes the slots; 0 without a freeze */
  bool sends_held, is_complete;
  const struct held_reservation *next_held;
};

/* Returns an error if the export cannot go on. */
int export_check(const struct slot_export *, uint64_t epoch);
int export_check_map(const struct slot_export *, const struct shard_map *);

#endif
