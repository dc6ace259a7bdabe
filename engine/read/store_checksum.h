/* The checksum that is used to compare nodes, data directories and backups. It is one hash over all records of all
 * databases, including their expiry times. Expired records that are still stored are included. */
#ifndef DW_ENGINE_READ_STORE_CHECKSUM_H
#define DW_ENGINE_READ_STORE_CHECKSUM_H

#include "engine/store/store.h"
#include "wal/base/env.h"

/* Adds one record to the hash. Add records in order of database, then key. A deadline_ms of 0 means no TTL. */
void store_checksum_add(struct hash_stream *, unsigned db, const char *key, size_t klen, const char *val, size_t vlen,
                        uint64_t deadline_ms);

struct store_checksum {
  uint64_t records;
  struct hash128 hash;
  uint64_t time_ns; /* no commit in the store is later; may be up to 10 s ahead; 0 if unknown */
};
/* Computes the checksum of a store that is not being written, such as a checkpoint, without modifying it. Blocks
 * until the whole store is read. Calls `progress` every few megabytes, and stops with its result if that is not
 * DW_OK. */
int store_checksum_of(struct env *, const char *dir, int (*progress)(void *arg), void *arg, struct store_checksum *);

#endif
