/* Hit and miss counts of RocksDB's block cache for point reads. They are estimated from a sample of the reads
 * (rocksdb_stats.c). Any thread may add to them. */
#ifndef DW_ENGINE_STORE_BLOCK_CACHE_STATS_H
#define DW_ENGINE_STORE_BLOCK_CACHE_STATS_H

#include <stdatomic.h>

struct block_counts {
  atomic_uint_fast64_t hits, misses;
};

#endif
