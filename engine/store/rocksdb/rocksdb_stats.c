/* Counts block cache hits and misses (block_cache_stats.h).
 *
 * RocksDB's statistics include these counts, but the C API enables them only together with clock reads in every read
 * and write. The per-thread perf context is almost free, so this file samples it around some reads. */
#include "engine/store/block_cache_stats.h"
#include "engine/store/rocksdb/rocksdb_internal.h"

#define EVERY 31u /* a prime, so that sampling does not align with clients' access patterns */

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

/* The library's own threads share one counter. There may be many I/O threads, each with fewer than EVERY reads. */
static unsigned next_look(void) {
  static _Thread_local unsigned looks;
  static atomic_uint shared_looks;
  return store_thread_is_uncounted() ? atomic_fetch_add_explicit(&shared_looks, 1, memory_order_relaxed) + 1 : ++looks;
}

int rocks_look_counted(struct rocks *r, const rocksdb_readoptions_t *o, const void *key, size_t klen, store_see_fn see,
                       void *arg) {
  if (r->counts && next_look() % EVERY == 0) return look_and_count(r, o, key, klen, see, arg);
  return rocks_look_with(r, o, key, klen, see, arg);
}
