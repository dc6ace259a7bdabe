/* Which gets leave their block in RocksDB's cache once that is full.
 *
 * A block that comes in drives another one out, and is unpacked into memory that the processor has long forgotten: a tenth of a
 * get, and in vain where keys are read at random. So one in eight does: what is asked for often still gets in. Keys that
 * rise share their blocks, and always do. Pure; all zero to begin with. */
#ifndef DW_STORE_ADMIT_H
#define DW_STORE_ADMIT_H

#include "engine/store/store.h"

#define ADMIT_RISING 4u /* in a row: of random keys once in 120 times */

struct admit { /* of one thread */
  uint32_t draw, rising;
  size_t last_n;
  uint8_t last[48]; /* how the last key began */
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
