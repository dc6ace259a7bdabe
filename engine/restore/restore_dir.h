/* Builds a data directory from the files of a checkpoint and the log that follows it. The order of calls is:
 *
 *   1. restore_dir_begin
 *   2. unless resuming: restore_dir_keep_files, then fill the directory that restore_dir_store returns
 *   3. restore_dir_start, restore_dir_append for each block, restore_dir_finish
 *
 * All work is done in DIR/restore-unfinished, and DIR gets its NODE file last. Until then every release refuses to
 * open DIR as a data directory, and restore_dir_begin can resume the work. Blocks are replayed as at open, in
 * rounds, so the disk needs space only for the store and one round of log.
 *
 * Not thread-safe. After an error, call only restore_dir_close. */
#ifndef DW_ENGINE_RESTORE_RESTORE_DIR_H
#define DW_ENGINE_RESTORE_RESTORE_DIR_H

#include "engine/erasure/erasure.h"
#include "wal/wal.h"

#define RESTORE_DIR_UNFINISHED "restore-unfinished"
#define RESTORE_DIR_ROUND_BYTES (512u << 20)

struct key_ring;
struct key_source;
struct restore_dir;

/* Succeeds if `dir` is missing, is empty or holds an unfinished restore. Otherwise returns DW_INVALID with a message
 * that says what it holds. Changes nothing. */
int restore_dir_check(struct env *, const char *dir);
/* Creates and locks `dir`. Returns the errors of restore_dir_check, DW_LOCKED or an I/O error. */
int restore_dir_begin(struct env *, const char *dir, uint64_t round_bytes, struct restore_dir **);
/* Call this after restore_dir_begin. Both are borrowed until restore_dir_close. If the ring has a data key, the
 * restored directory gets the ring and is encrypted, even if the checkpoint and the log are plain. */
void restore_dir_use_keys(struct restore_dir *, struct key_ring *, const struct key_source *);
/* Frees the object; accepts NULL. An unfinished restore deletes its work, except for the directory that marks it as
 * unfinished. `keep_store` keeps the store for the next restore_dir_begin. */
void restore_dir_close(struct restore_dir *, bool keep_store);

const char *
restore_dir_store(const struct restore_dir *); /* the store's directory; may hold an earlier attempt's files */
/* Returns true if an earlier attempt closed the store at the end of a round. restore_dir_start may then be called
 * with *pos. */
bool restore_dir_resumable(const struct restore_dir *, struct wal_pos *pos);
/* Otherwise call this first. It deletes every file of the store that `keep` rejects; the contents of the others are
 * arbitrary. */
int restore_dir_keep_files(struct restore_dir *, bool (*keep)(const void *arg, const char *name), const void *arg);
/* Call when the store's files are in place and synced. A restore from the start of the cluster's log needs no files.
 * If node_id is 0, a random id is generated. Returns DW_CORRUPT if the store is not at `pos`. */
int restore_dir_start(struct restore_dir *, const struct hash128 *cluster, uint64_t node_id, const struct wal_pos *pos);
/* Appends the next committed block. The caller keeps its reference. If the block does not follow the previous one,
 * this call or a later one returns DW_DIVERGED. */
int restore_dir_append(struct restore_dir *, struct wal_block *);
/* Appends the first `commits` commits of the next block, as a new block that is in no other history. Nothing may be
 * appended after it. */
int restore_dir_append_part(struct restore_dir *, const struct wal_block *, uint32_t commits);

struct erasure_name {
  struct hash128 cluster, id;
};

struct restore_dir_end {
  uint64_t time_ns;             /* in: the recovery target time; no restored commit is later */
  bool rejoin;                  /* in: true for a follower of the old cluster, false for the primary of a new one */
  bool stands;                  /* in: expiry may be frozen (time_freeze.h); out: it is frozen */
  bool no_commits;              /* in: do not add the commits that start to encrypt the log of a plain cluster */
  struct erasure_set *erasures; /* in: those to apply unless the data has them; may be NULL */
  struct concurrent_erasures *concurrent; /* in and out: more of them; may be NULL */
  struct reapplied_erasures erased;       /* out */
  struct buf unapplied;                   /* in: struct erasure_name; out: those that the directory lacks */
  struct buf prepared;                    /* out: the dw_token of each prepared transaction; the caller frees it */
  struct hash128 cluster;                 /* out, like the next two fields */
  uint64_t node_id;
  struct wal_pos pos; /* the position after the last commit */
  /* in: is called before the erasures are applied, and may add to them and to `unapplied`; may be NULL. It gets the
   * restored data to read, or NULL if the cluster had never been a shard. */
  int (*add_erasures)(void *arg, dw_engine *shard, struct restore_dir_end *);
  void *arg;
};
int restore_dir_finish(struct restore_dir *, struct restore_dir_end *);

#endif
