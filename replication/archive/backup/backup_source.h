/* The node's end of a backup: a checkpoint, held under DIR/checkpoints, and its description. It costs the node a flush,
 * one reading of all files and one of all records; and the space of the table files that its store merges away meanwhile.
 *
 * All of it blocks on disk. One thread at a time; the engine outlives it. */
#ifndef DW_ARCHIVE_BASE_COPY_H
#define DW_ARCHIVE_BASE_COPY_H

#include "engine/core/engine.h"
#include "replication/archive/backup/backup_manifest.h"

struct base_copy;

/* DW_INVALID: a follower that has no data yet. DW_READ_ONLY: it is open for reading only. */
int base_copy_where(dw_engine *, struct hash128 *cluster, struct wal_pos *);
/* `go_on` is asked every few megabytes, and what it returns other than DW_OK ends it; so does the engine's closing.
 * Errors leave nothing behind. */
int base_copy_make(dw_engine *, int (*go_on)(void *arg), void *arg, struct base_copy **);
void base_copy_drop(struct base_copy *); /* NULL is fine */

/* The manifest; its set has a node and no time yet. */
const struct buf *base_copy_manifest(const struct base_copy *);
/* Replaces what `out` holds. DW_INVALID: it has no such piece. */
int base_copy_read(struct base_copy *, uint32_t piece, struct buf *out);

#endif
