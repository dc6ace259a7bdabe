/* How long commits, syncs and applying take, and how the store fares (docs/reference/metrics.md).
 *
 * Only a daemon shows any of it, so only an engine with a host (daemon_hooks.h) measures. Commits and applying are timed by readings of the
 * clock that are taken anyway, under the lock that is held anyway. It outlives logs and stores that are replaced.
 */
#ifndef DW_METERS_H
#define DW_METERS_H

#include <stdbool.h>

#include "dabbawal.h"
#include "engine/store/block_cache_stats.h"
#include "wal/base/histogram.h"

#define METER_MODES 3u /* dw_mode, from DW_ASYNC on */

/* The engine's. */
struct meters {
  bool on;                             /* constant after engine_open */
  uint64_t now_ns;                     /* mu; read just before requests are completed */
  struct latency commits[METER_MODES]; /* mu, to add */
  struct latency applies;              /* likewise */
  struct latency syncs;                /* the log's */
  struct block_counts blocks;          /* the store's */
};

struct write_request;
void meters_answered(dw_engine *, const struct write_request *); /* if they are on; mu held */

/* For whoever shows them. */
struct meter_readings {
  struct latency_counts commits[METER_MODES], applies, syncs;
  uint64_t block_hits, block_misses;
  uint64_t store_bytes, merge_backlog_bytes, unmerged_files, block_cache_bytes; /* as the store was last asked */
};
bool meters_on(const dw_engine *);
void meters_read(dw_engine *, struct meter_readings *); /* any thread; waits neither for the disk nor for the store */

#endif
