/* Loads the committed log that follows the store's files into memory, as sorted runs of operations. It works while
 * another process writes the log. Nothing is written or repaired. */
#ifndef DW_ENGINE_LIFECYCLE_WAL_OVERLAY_H
#define DW_ENGINE_LIFECYCLE_WAL_OVERLAY_H

#include "engine/store/run.h"
#include "wal/base/env.h"

#define WAL_OVERLAY_RUNS 128u /* each holds up to 256 MiB */

struct wal_overlay {
  /* Inputs. */
  struct env *env;
  uint32_t supported_features; /* the overlay ends before a block that requires another feature */
  struct wal_pos from;         /* the store's applied position */
  /* The store's files. If the log deletes a range, this is replaced by a view that also has the operations before
   * that delete. NULL after an error that closed the store. */
  struct store *store;
  /* These identify the writer. A primary's commits that need no followers are committed as soon as they are logged. */
  uint64_t node_id, last_owner; /* this directory's node; the node that began the store's last epoch, or 0 */
  bool follows;                 /* the node has become a follower since that epoch */
  uint64_t promised_epoch;
  const char *lock;          /* path of the lock file that a running writer holds */
  struct wal_pos applied;    /* the writer's published position (applied_lsn_file.h); all zeros if none */
  bool lags;                 /* a delayed follower: nothing is read after `applied`, which may be inside a block */
  struct epoch_list *epochs; /* gets the epochs that begin in the log; may be NULL */
  /* Results of wal_overlay_read. */
  struct wal_pos end; /* the last committed position */
  struct wal_pos log_end;
  uint64_t time;   /* the highest block time in ns; on a delayed follower, among the applied blocks */
  char newer[300]; /* the error message if the data after `end` needs a newer release; otherwise "" */
  bool undecided;  /* commits between `end` and `log_end` may or may not have their acknowledgements */
  unsigned count;
  struct run *runs[WAL_OVERLAY_RUNS]; /* owned by the caller */
};

/* Reads the log in `dir`. Returns DW_CORRUPT if the log is damaged or does not continue at the store's position. A
 * running writer can cause that too, so reopen the store and retry. Other errors are DW_UNSUPPORTED, DW_NO_MEMORY
 * and DW_IO. There are no runs after an error. */
int wal_overlay_read(struct wal_overlay *, const char *dir);
void wal_overlay_drop(struct wal_overlay *); /* releases the runs */

#endif
