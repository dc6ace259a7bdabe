/* Making a data directory of a checkpoint's files and the log behind it.
 *
 *   rebuild_begin -> [rebuild_keep_files, the caller fills rebuild_store()] -> rebuild_start -> rebuild_append ... -> rebuild_finish
 *
 * All work is done in DIR/restore-unfinished, and DIR gets its NODE file last. Until then every release refuses to open
 * it, as a directory that is not ours, and rebuild_begin takes it up again. Blocks are replayed as at the opening of a node,
 * in rounds, so that beside the store the disk holds one round of log.
 *
 * One thread at a time. After an error only rebuild_close is of use.
 */
#ifndef DW_REBUILD_H
#define DW_REBUILD_H

#include "wal/wal.h"

#define REBUILD_FOLDER "restore-unfinished"
#define REBUILD_ROUND_BYTES (512u << 20)

struct rebuild;

/* Is `dir` missing, empty, or what an unfinished one has left? DW_INVALID says what is there. Changes nothing. */
int rebuild_check(struct env *, const char *dir);
/* Errors: rebuild_check's, DW_LOCKED, the disk's. */
int rebuild_begin(struct env *, const char *dir, uint64_t round_bytes, struct rebuild **);
/* NULL is fine. Unless it has finished, it deletes its work but for the folder that says so. `keep_store` keeps the store
 * for the next rebuild_begin. */
void rebuild_close(struct rebuild *, bool keep_store);

const char *rebuild_store(const struct rebuild *); /* a directory, with whatever an earlier attempt left in it */
/* True if the earlier attempt closed the store at the end of a round. rebuild_start may then be called with *pos. */
bool rebuild_resumable(const struct rebuild *, struct wal_pos *pos);
/* Otherwise call this first. It deletes every file of the store that `keep` rejects; the contents of the others are
 * arbitrary. */
int rebuild_keep_files(struct rebuild *, bool (*keep)(const void *arg, const char *name), const void *arg);
/* The files are there, and synced; none at the cluster's genesis. DW_CORRUPT: the store does not stand at `pos`. node_id 0: one
 * is drawn. */
int rebuild_start(struct rebuild *, const struct hash128 *cluster, uint64_t node_id, const struct wal_pos *pos);
/* The next block, which is committed; it is borrowed. DW_DIVERGED, here or later: it does not follow the one before. */
int rebuild_append(struct rebuild *, struct wal_block *);
/* The first `commits` of the next block, as a block that no other history has. Nothing may follow it. */
int rebuild_append_part(struct rebuild *, const struct wal_block *, uint32_t commits);

struct rebuild_end {
  uint64_t time_ns; /* in: the moment that it is of; no commit in it is later */
  bool rejoin;      /* in: a follower of the old cluster; else the primary of a new one */
  bool stands;      /* in: its time may stand (time_freeze.h); out: it does */
  struct hash128 cluster; /* out, as the next two */
  uint64_t node_id;
  struct wal_pos pos; /* behind the last commit */
};
int rebuild_finish(struct rebuild *, struct rebuild_end *);

#endif
