/* The rule for disk space that all background rewrites obey: leave space for writes. A rewrite needs its output on disk
 * before it frees its input, and a full disk would stop all writes.
 *
 * Encryption and erasure keep about all of their input, so they wait until it fits. The output of other compactions
 * cannot be predicted, and waiting could keep a disk full of deleted data. They start anyway, and are stopped when they
 * reach the margin. */
#ifndef DW_ENGINE_STORE_REWRITE_SPACE_H
#define DW_ENGINE_STORE_REWRITE_SPACE_H

#include "wal/base/env.h"

struct rewrite_size {
  uint64_t input_bytes;    /* of the files that the rewrite replaces */
  uint64_t memtable_bytes; /* the store flushes at this size */
  bool input_stays;        /* a reader or a checkpoint keeps the old files */
};

/* Returns the free bytes that the rewrite needs on a disk of this size. Pure. */
uint64_t rewrite_space_needed(const struct rewrite_size *, uint64_t disk_bytes);

/* Returns the free bytes that a running compaction must leave after it has written `written_bytes`. Pure. */
uint64_t rewrite_space_margin(uint64_t memtable_bytes, uint64_t disk_bytes, uint64_t written_bytes,
                              bool writes_refused);

/* Measures the disk of `dir`. The free space is UINT64_MAX if it is unknown, or if `env` is NULL. */
struct env_space rewrite_space_measure(struct env *, const char *dir);

/* Returns DW_NO_SPACE, with a message that has both numbers, unless the rewrite fits. */
int rewrite_space_check(uint64_t needed_bytes, uint64_t free_bytes);

#endif
