/* How often reads of single keys found a block of a table file in the cache, and how often they had to read it. Estimates, from a
 * sample of the reads (rocksdb_stats.c). Any thread adds. */
#ifndef DW_STORE_BLOCK_COUNTS_H
#define DW_STORE_BLOCK_COUNTS_H

#include <stdatomic.h>

struct block_counts {
  atomic_uint_fast64_t hits, misses;
};

#endif
