/* The checksum by which nodes, directories and backups are compared: one hash of all records of all databases, with their
 * deadlines, whether these have passed or not. */
#ifndef DW_STORE_SUM_H
#define DW_STORE_SUM_H

#include "engine/store/store.h"
#include "wal/base/env.h"

/* Records count in the order of databases and keys. deadline_ms 0: it has none. */
void store_sum_add(struct hash_stream *, unsigned db, const char *key, size_t klen, const char *val, size_t vlen,
                   uint64_t deadline_ms);

struct store_sum {
  uint64_t records;
  struct hash128 hash;
  uint64_t time_ns; /* no commit in the store is later; up to 10 s ahead. 0: it does not say */
};
/* Of a store that nobody writes to, such as a checkpoint; nothing in it is changed. `go_on` is asked every few
 * megabytes, and what it returns other than DW_OK ends it. Blocks for as long as reading all of it takes. */
int store_sum_of(struct env *, const char *dir, int (*go_on)(void *arg), void *arg, struct store_sum *);

#endif
