/* An in-memory cache of consecutive records from the store's files. A scan reads a cached range like an array,
 * whereas RocksDB consults several files for each record.
 *
 *   keys        b   d e    h   k      p  q
 *   ranges     [from------to)[from-to)        each range holds all records with from <= key < to
 *
 * A cached range is immutable and reference-counted, so it stays valid while a reader uses it.
 *
 * An iterator shows one point in time and must never return a stale value. Each state of the files therefore has a
 * generation number, and a range records the generation in which it was read. The range is valid from that
 * generation until it is invalidated. A writer that changes the files starts a new generation in one of two ways:
 *
 *   advance, then invalidate   after the change, while readers still consult the memtable that shadows it
 *   advance, then clear        before a change that no memtable shadows; range_cache_iter.h prevents inserts
 *                              until the change is complete
 *
 * An iterator of an older generation still finds the ranges that are valid for it, but its inserts are discarded.
 *
 * Eviction uses the second-chance policy: the oldest range is evicted, unless it was used since the last pass. */
#ifndef DW_STORE_STRETCH_H
#define DW_STORE_STRETCH_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/store/run.h"
#include "wal/base/bytes.h"

#define STRETCH_BYTES 16384u /* maximum size of the keys and values in one range */
#define STRETCH_RECORDS 512u
#define STRETCH_EDGE_BYTES 1024u /* a longer key cannot be the bound of a range */

struct stretch {
  atomic_uint refs;
  atomic_bool found; /* used since the last eviction pass */
  bool endless;      /* the range has no upper bound */
  uint32_t count, from_n, to_n;
  uint64_t state;
  size_t size; /* bytes in the whole allocation */
  /* Private to range_cache.c: a treap ordered by `from`, and a list ordered by age. */
  uint32_t priority;
  struct stretch *less, *greater, *older, *newer;
  uint32_t at[]; /* the offset of each record and of the end; followed by `from`, `to` and the records */
};

struct stretch_edge {
  bool there;
  size_t n;
  uint8_t key[STRETCH_EDGE_BYTES];
};

static inline const uint8_t *stretch_from(const struct stretch *s) {
  return (const uint8_t *)(s->at + s->count + 1);
}
static inline const uint8_t *stretch_to(const struct stretch *s) {
  return stretch_from(s) + s->from_n;
}
/* Returns the key of record i and sets *n to its length. A record is klen:u16, key, value. */
static inline const char *stretch_key(const struct stretch *s, uint32_t i, size_t *n) {
  const uint8_t *record = stretch_from(s) + s->at[i];
  *n = get_u16(record);
  return (const char *)record + 2;
}
static inline const char *stretch_value(const struct stretch *s, uint32_t i, size_t *n) {
  size_t klen;
  const char *key = stretch_key(s, i, &klen);
  *n = s->at[i + 1] - s->at[i] - 2 - klen;
  return key + klen;
}
/* Returns the number of keys in the range that are less than `key`. */
uint32_t stretch_before(const struct stretch *, const void *key, size_t klen);
void stretch_unref(struct stretch *);                                          /* accepts NULL */

/* Collects the records of a new range. */
struct filling {
  uint32_t count, from_n, len;
  uint32_t at[STRETCH_RECORDS + 1];
  uint8_t bytes[STRETCH_EDGE_BYTES + STRETCH_BYTES]; /* `from`, followed by the records */
};
/* Starts a range at `from`. Returns false if that key is too long. */
bool filling_begin(struct filling *, const void *from, size_t n);
/* Appends the next record. Returns false if it does not fit. */
bool filling_add(struct filling *, const void *key, size_t klen, const void *val, size_t vlen);
/* Returns a new range with one reference. The builder must hold every record before `to`; NULL means no upper bound.
 * Returns NULL if memory runs out or `to` is too long. */
struct stretch *filling_end(const struct filling *, const void *to, size_t n, uint64_t state);

/* The cache. Its functions are thread-safe. */
struct stretches;
struct stretches *stretches_new(void); /* returns NULL if memory runs out */
void stretches_free(struct stretches *);
/* Sets the capacity, which is initially 0, and evicts down to it. Returns the number of bytes in use. */
size_t stretches_limit(struct stretches *, size_t bytes);
bool stretches_any(struct stretches *);

/* Returns the range that covers `key` and is valid for `generation`, or NULL. The caller must unref it. */
struct stretch *stretches_find(struct stretches *, uint64_t state, const void *key, size_t klen);
/* Finds the start of a nearby range after `key` that is valid for `generation` and large enough to be worth
 * switching to. */
void stretches_next(struct stretches *, uint64_t state, const void *key, size_t klen, struct stretch_edge *);
/* Takes ownership of the range, which may be NULL, and caches it if its generation is still current. Returns true if
 * the cache lacked capacity, or has grown considerably since it last returned true. The caller should then
 * reconsider the limit. */
bool stretches_add(struct stretches *, struct stretch *);

/* Returns the current generation, which starts at 1. range_cache_advance starts the next one. */
uint64_t stretches_state(struct stretches *);
void stretches_turn(struct stretches *);
/* Removes the ranges that cover any key of the runs in namespace `ns`. */
void stretches_forget(struct stretches *, uint8_t ns, struct run *const *, unsigned n);
void stretches_clear(struct stretches *);

#endif
