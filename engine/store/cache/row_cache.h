/* An in-memory cache of records in the store's files. A hit touches two CPU cache lines, whereas a RocksDB lookup
 * takes microseconds.
 *
 * The cache must never return a stale value. A writer that changes the files reports it in one of two ways:
 *
 *   update       after the files have the new values, while a memtable still shadows the old ones
 *   suspend      before a change that no memtable shadows; nothing is inserted until row_cache_resume
 *
 * On a miss, the reader reads the files and inserts the result. A write may overtake it, so the reader first takes a
 * ticket, which becomes invalid when its key or the whole cache is invalidated. Lookups take no lock, and inserts
 * never wait: if another thread holds the lock or the cache is full, the insert is skipped.
 *
 * Records are appended to chunks, which are reused in rotation. Before reuse, a chunk is evicted by a thread that
 * can wait until no reader uses it. Records that had a hit since their insertion are copied forward. Once every
 * chunk has been used, a key is admitted only on its second miss, so keys that are read once do not evict anything.
 * Written keys are admitted if they had a hit, or if there is unused space. */
#ifndef DW_ENGINE_STORE_CACHE_ROW_CACHE_H
#define DW_ENGINE_STORE_CACHE_ROW_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/store/readers.h"
#include "engine/store/store.h"

struct row_cache;

/* The engine reads its own metadata only once, so it is not cached. Expiry hints and feed consumers are exceptions. */
static inline bool row_cache_is_for(uint8_t ns) {
  return ns_is_database(ns) || ns == NS_ELEMENTS || ns == NS_CONSUMERS || ns == NS_DEADLINES;
}

/* Creates a cache that grows to at most `bytes`, including its own overhead. Returns NULL if `bytes` is too small to
 * be useful or memory runs out. */
struct row_cache *row_cache_new(uint64_t bytes);
void row_cache_free(struct row_cache *); /* accepts NULL */

/* Looks up a key and returns true on a hit. *val is NULL if the key is known to be absent from the files. The caller
 * must be registered as a reader in slot `seat` (readers.h); the value stays valid until the caller leaves. */
bool row_cache_find(struct row_cache *, unsigned seat, uint64_t hash, const void *key, size_t klen, const char **val,
                    size_t *vlen);
/* Like row_cache_find, but does not count as a use of the record or in the statistics. */
bool row_cache_has(struct row_cache *, uint64_t hash, const void *key, size_t klen);
/* row_cache_find does not count the misses of a memory-only read (prefetch_set.h), because the read may be repeated.
 * Call this if such a read was answered. */
void row_cache_count_miss(struct row_cache *, unsigned seat);
/* Prefetches for store_ops.ahead: the buckets in step 0, and the records in step 1. The caller must be registered as
 * a reader. */
void row_cache_prefetch(struct row_cache *, unsigned step, const uint64_t *hashes, size_t n);
/* Returns the ticket for row_cache_insert. Call it before reading the files. */
uint64_t row_cache_ticket(struct row_cache *, uint64_t hash);
/* Tries to cache a record. A NULL `val` records that the key is absent. Returns true if a chunk became full: the
 * cache may then use more memory and need eviction. */
bool row_cache_insert(struct row_cache *, uint64_t ticket, uint64_t hash, const void *key, size_t klen, const char *val,
                      size_t vlen);

typedef void (*row_cache_grew_fn)(void *arg);

/* Only one writer at a time may call the next three functions, and not during row_cache_evict.
 *
 * row_cache_update gives the body's keys their new values, or removes them. It first waits for `readers`. Until it
 * returns, later readers must find these keys in a memtable, and so never reach the cache. It calls `grew` without a
 * lock whenever a chunk has become full, so that other caches can shrink in step. */
void row_cache_update(struct row_cache *, const struct store_body *, struct readers *, row_cache_grew_fn grew,
                      void *arg);
/* Stops inserts and removes the keys that the bodies write, or all keys if the bodies are NULL. */
void row_cache_suspend(struct row_cache *, const struct store_body *, size_t n);
void row_cache_resume(struct row_cache *);

/* If row_cache_needs_eviction returns true, call row_cache_evict to free the oldest chunk. It waits for `readers`,
 * in which all callers of row_cache_find must be registered. */
bool row_cache_needs_eviction(struct row_cache *);
void row_cache_evict(struct row_cache *, struct readers *);

/* Reports the hit and miss counts and the memory in use. */
void row_cache_stats(struct row_cache *, struct store_cache_state *);

#endif
