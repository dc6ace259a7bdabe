/* The checksum that is used to compare nodes, data directories and backups. It is one hash over all records of all
 * databases, including their expiry times. Expired records that are still stored are included. A large
 * collection's records follow its key. Orphaned records are not included. */
#ifndef DW_ENGINE_READ_STORE_CHECKSUM_H
#define DW_ENGINE_READ_STORE_CHECKSUM_H

#include "engine/store/store.h"
#include "wal/base/env.h"

struct store_checksum {
  uint64_t records; /* a collection counts as one */
  struct hash128 hash;
  uint64_t time_ns; /* no commit in the store is later; may be up to 10 s ahead; 0 if unknown */
};
/* Computes the checksum of a store that is not being written, such as a checkpoint, without modifying it. Blocks
 * until the whole store is read. Calls `progress` every few megabytes, and stops with its result if that is not
 * DW_OK. */
int store_checksum_of(struct env *, const char *dir, int (*progress)(void *arg), void *arg, struct store_checksum *);
/* Does the same for a snapshot of an open engine, and sets *lsn to the snapshot's LSN. time_ns is 0. Also fails with
 * the errors of a read. */
int store_checksum_of_engine(dw_engine *, const dw_read_options *, int (*progress)(void *arg), void *arg,
                             struct store_checksum *, dw_lsn *lsn);

#endif
