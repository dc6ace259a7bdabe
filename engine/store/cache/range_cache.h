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
#ifndef DW_ENGINE_STORE_CACHE_RANGE_CACHE_H
#define DW_ENGINE_STORE_CACHE_RANGE_CACHE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/store/run.h"
#include "wal/base/bytes.h"

#define CACHED_RANGE_BYTES 16384u /* maximum size of the keys and values in one range */
#define CACHED_RANGE_RECORDS 512u
#define CACHED_RANGE_EDGE_BYTES 1024u /* a longer key cannot be the bound of a range */

struct cached_range {
  atomic_uint refs;
  atomic_bool found; /* used since the last eviction pass */
  bool endless;      /* the range has no upper bound */
  uint32_t count, from_n, to_n;
  uint64_t generation;
  size_t size; /* bytes in the whole allocation */
  /* Private to range_cache.c: a treap ordered by `from`, and a list ordered by age. */
  uint32_t priority;
  struct cached_range *less, *greater, *older, *newer;
  uint32_t at[]; /* the offset of each record and of the end; followed by `from`, `to` and the records */
};

struct cached_range_edge {
  bool there;
  size_t n;
  uint8_t key[CACHED_RANGE_EDGE_BYTES];
};

static inline const uint8_t *cached_range_from(const struct cached_range *s) {
  return (const uint8_t *)(s->at + s->count + 1);
}
static inline const uint8_t *cached_range_to(const struct cached_range *s) {
  return cached_range_from(s) + s->from_n;
}
/* Returns the key of record i and sets *n to its length. A record is klen:u16, key, value. */
static inline const char *cached_range_key(const struct cached_range *s, uint32_t i, size_t *n) {
  const uint8_t *record = cached_range_from(s) + s->at[i];
  *n = get_u16(record);
  return (const char *)record + 2;
}
static inline const char *cached_range_value(const struct cached_range *s, uint32_t i, size_t *n) {
  size_t klen;
  const char *key = cached_range_key(s, i, &klen);
  *n = s->at[i + 1] - s->at[i] - 2 - klen;
  return key + klen;
}
/* Returns the number of keys in the range that are less than `key`. */
uint32_t cached_range_before(const struct cached_range *, const void *key, size_t klen);
void cached_range_unref(struct cached_range *); /* accepts NULL */

/* Collects the records of a new range. */
struct range_builder {
  uint32_t count, from_n, len;
  uint32_t at[CACHED_RANGE_RECORDS + 1];
  uint8_t bytes[CACHED_RANGE_EDGE_BYTES + CACHED_RANGE_BYTES]; /* `from`, followed by the records */
};
/* Starts a range at `from`. Returns false if that key is too long. */
bool range_builder_begin(struct range_builder *, const void *from, size_t n);
/* Appends the next record. Returns false if it does not fit. */
bool range_builder_add(struct range_builder *, const void *key, size_t klen, const void *val, size_t vlen);
/* Returns a new range with one reference. The builder must hold every record before `to`; NULL means no upper bound.
 * Returns NULL if memory runs out, `to` is too long, or the range is empty. */
struct cached_range *range_builder_end(const struct range_builder *, const void *to, size_t n, uint64_t generation);

/* The cache. Its functions are thread-safe. */
struct range_cache;
struct range_cache *range_cache_new(void); /* returns NULL if memory runs out */
void range_cache_free(struct range_cache *);
/* Sets the capacity, which is initially 0, and evicts down to it. Returns the number of bytes in use. */
size_t range_cache_set_limit(struct range_cache *, size_t bytes);
bool range_cache_any(struct range_cache *);
size_t range_cache_bytes(struct range_cache *); /* the memory in use */

/* Returns the range that covers `key` and is valid for `generation`, or NULL. The caller must unref it. */
struct cached_range *range_cache_find(struct range_cache *, uint64_t generation, const void *key, size_t klen);
/* Like range_cache_find, but does not count as a use that delays the range's eviction. */
struct cached_range *range_cache_peek(struct range_cache *, uint64_t generation, const void *key, size_t klen);
/* Finds the start of a nearby range after `key` that is valid for `generation` and large enough to be worth
 * switching to. */
void range_cache_next(struct range_cache *, uint64_t generation, const void *key, size_t klen,
                      struct cached_range_edge *);
/* Takes ownership of the range, which may be NULL, and caches it if its generation is still current. Returns true if
 * the cache lacked capacity, or has grown considerably since it last returned true. The caller should then
 * reconsider the limit. */
bool range_cache_add(struct range_cache *, struct cached_range *);

/* Returns the current generation, which starts at 1. range_cache_advance starts the next one. */
uint64_t range_cache_generation(struct range_cache *);
void range_cache_advance(struct range_cache *);
/* Removes the ranges that cover any key of the runs in namespace `ns`. */
void range_cache_invalidate(struct range_cache *, uint8_t ns, struct run *const *, unsigned n);
void range_cache_clear(struct range_cache *);

#endif
