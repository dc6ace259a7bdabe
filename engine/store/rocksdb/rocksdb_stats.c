/* Hits and misses of the block cache (block_cache_stats.h).
 *
 * RocksDB's statistics have them, but through the C API they come only together with clock readings in each read and
 * write. What a thread's own context counts costs next to nothing, and is looked at around some of its reads. */
#include "engine/store/block_cache_stats.h"
#include "engine/store/rocksdb/rocksdb_internal.h"

#define EVERY 31u /* a prime, so that it does not fall in step with what clients repeat */

static __attribute__((noinline)) int look_and_count(struct rocks *r, const rocksdb_readoptions_t *o, const void *key,
                                                    size_t klen, store_see_fn see, void *arg) {
  if (store_thread_is_uncounted()) rocksdb_set_perf_level(rocksdb_enable_count);
  rocksdb_perfcontext_t *mine = rocksdb_perfcontext_create();
  rocksdb_perfcontext_reset(mine);
  const int rc = rocks_look_with(r, o, key, klen, see, arg);
  const uint64_t hits = rocksdb_perfcontext_metric(mine, rocksdb_block_cache_hit_count);
  const uint64_t misses = rocksdb_perfcontext_metric(mine, rocksdb_block_read_count);
  rocksdb_perfcontext_destroy(mine);
  if (store_thread_is_uncounted()) rocksdb_set_perf_level(rocksdb_disable);
  if (hits) atomic_fetch_add_explicit(&r->counts->hits, hits * EVERY, memory_order_relaxed);
  if (misses) atomic_fetch_add_explicit(&r->counts->misses, misses * EVERY, memory_order_relaxed);
  return rc;
}

int rocks_look_counted(struct rocks *r, const rocksdb_readoptions_t *o, const void *key, size_t klen, store_see_fn see,
                       void *arg) {
  static _Thread_local unsigned looks;
  if (r->counts && ++looks % EVERY == 0) return look_and_count(r, o, key, klen, see, arg);
  return rocks_look_with(r, o, key, klen, see, arg);
}
