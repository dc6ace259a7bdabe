/* The node's side of a backup: a checkpoint under DIR/checkpoints, and its manifest.
 *
 * Making one costs a flush, one read of all files and one read of all records. While it exists, it also retains the
 * table
 * files that compaction would otherwise delete.
 *
 * Calls block on disk I/O. Use a checkpoint from one thread at a time, and drop it before the engine closes. */
#ifndef DW_ARCHIVE_BASE_COPY_H
#define DW_ARCHIVE_BASE_COPY_H

#include "engine/core/engine.h"
#include "replication/archive/backup/backup_manifest.h"

struct base_copy;

/* Returns the cluster id and the applied log position. Fails with DW_INVALID on a follower that has no data yet, and
 * with DW_READ_ONLY on a read-only engine. */
int base_copy_where(dw_engine *, struct hash128 *cluster, struct wal_pos *);
/* Makes the checkpoint. Calls `go_on` every few megabytes, and stops if it does not return DW_OK or if the engine
 * closes. Leaves no files behind after an error. */
int base_copy_make(dw_engine *, int (*go_on)(void *arg), void *arg, struct base_copy **);
void base_copy_drop(struct base_copy *); /* accepts NULL */

/* Returns the encoded manifest. Its chunk set has a node id but no start time yet. */
const struct buf *base_copy_manifest(const struct base_copy *);
/* Replaces the contents of `out` with a chunk. Returns DW_INVALID if there is no such chunk. */
int base_copy_read(struct base_copy *, uint32_t piece, struct buf *out);

#endif
