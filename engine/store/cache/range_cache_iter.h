/* Iterators over a store's files that use the range cache (range_cache.h). On a miss they fall back to the store's
 * own iterator and fill the cache as they advance. Point reads use the cached ranges too, but do not fill them.
 *
 * Creating an iterator is cheap. All iterators created between two changes of the files share one snapshot of the
 * underlying store, and the store's iterator is created only on a miss.
 *
 * A writer that changes the files must call:
 *
 *   range_iters_changed                       after the change, while a memtable still shadows it for new
 *                                             iterators
 *   range_iters_suspend, range_iters_resume   around a change that no memtable shadows; in between, new
 *                                             iterators bypass the cache
 *
 * An iterator created during a shadowed change may or may not see that change in the files, and the same holds for
 * the ranges that it caches. This is safe, because until range_iters_changed only iterators with the same memtable
 * on top can see those ranges. */
#ifndef DW_ENGINE_STORE_CACHE_RANGE_CACHE_ITER_H
#define DW_ENGINE_STORE_CACHE_RANGE_CACHE_ITER_H

#include "engine/store/run.h"
#include "engine/store/store.h"

struct range_iters;

/* Creates the shared state for iterators over `under`. As the range cache fills, it takes a share of the
 * `cache_bytes` of that store's block cache. Returns NULL if `cache_bytes` is too small or memory runs out. */
struct range_iters *range_iters_new(struct store *under, uint64_t cache_bytes);
void range_iters_free(
    struct range_iters *); /* Accepts NULL. Call it after destroying all iterators and before closing `under`. */
/* Reports that the row cache has filled another chunk and now uses `bytes` of the shared budget. This function
 * passes the total on to `under`. */
void range_iters_set_row_cache_bytes(struct range_iters *, uint64_t bytes);

/* Creates an iterator over user keys, like store_ops.iter_range. During the call, no other thread may change which
 * writes the write buffer shadows. */
int range_iters_create_iter(struct range_iters *, const dw_range *, struct store_iter **out);

/* Looks up a user key, without its namespace byte, that no memtable has. Returns false if no cached range covers it.
 * Otherwise sets *rc to the result of `see`, or to DW_NOT_FOUND. */
bool range_iters_look(struct range_iters *, const void *key, size_t klen, store_see_fn see, void *arg, int *rc);

/* Reports a write to the files, even a failed one. The runs hold all keys that were written. If n is 0, any key may
 * have changed. */
void range_iters_changed(struct range_iters *, struct run *const *, unsigned n);
bool range_iters_any_cached(struct range_iters *); /* returns true if any range is cached */
uint64_t range_iters_cached_bytes(struct range_iters *);
void range_iters_suspend(struct range_iters *);
void range_iters_resume(struct range_iters *);

#endif
