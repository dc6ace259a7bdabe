/* Decides which point reads add their block to RocksDB's block cache once it is full.
 *
 * A new block evicts another and is decompressed into memory that is not in the CPU cache. That costs about 10% of a
 * read, and is wasted if keys are read at random. Only one read in eight is therefore admitted, which still lets hot
 * blocks in. Reads of ascending keys share blocks and are always admitted. No I/O; the state starts zeroed. */
#ifndef DW_ENGINE_STORE_ROCKSDB_CACHE_ADMISSION_H
#define DW_ENGINE_STORE_ROCKSDB_CACHE_ADMISSION_H

#include "engine/store/store.h"

#define ADMIT_RISING 4u /* consecutive ascending keys; random keys do this once in 120 reads */

struct admit { /* per thread */
  uint32_t draw, rising;
  size_t last_n;
  uint8_t last[48]; /* a prefix of the previous key */
};

static inline bool admit(struct admit *a, const void *key, size_t klen) {
  const size_t n = klen < sizeof a->last ? klen : sizeof a->last;
  a->rising = key_cmp(key, n, a->last, a->last_n) < 0 ? 0 : a->rising + 1;
  if (n) memcpy(a->last, key, n);
  a->last_n = n;
  a->draw = a->draw * 1664525u + 1013904223u;
  return a->rising >= ADMIT_RISING || a->draw >> 29 == 0;
}

#endif
