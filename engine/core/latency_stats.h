/* Latency histograms for commits, syncs and store writes, and store statistics (docs/reference/metrics.md).
 *
 * Only daemons export these, so only an engine with daemon hooks (daemon_hooks.h) measures them. Commits and store
 * writes are timed with clock readings that the engine takes anyway, under a lock that it already holds. The
 * statistics are kept when the log or the store is replaced. `mu` is the engine's mutex (internal.h). */
#ifndef DW_METERS_H
#define DW_METERS_H

#include <stdbool.h>

#include "dabbawal.h"
#include "engine/store/block_cache_stats.h"
#include "wal/base/histogram.h"

#define METER_MODES 3u /* one for each dw_mode, starting at DW_ASYNC */

/* Part of struct dw_engine. */
struct meters {
  bool on;                             /* constant after engine_open */
  uint64_t now_ns;                     /* clock reading from just before requests are completed; guarded by mu */
  struct latency commits[METER_MODES]; /* updates require mu */
  struct latency applies;              /* updates require mu */
  struct latency syncs;                /* updated by the log */
  struct block_counts blocks;          /* updated by the store */
};

struct write_request;
/* Records the latency of an answered request. */
void meters_answered(dw_engine *, const struct write_request *); /* Requires mu and `on`. */

/* A copy of the statistics, for export. */
struct meter_readings {
  struct latency_counts commits[METER_MODES], applies, syncs;
  uint64_t block_hits, block_misses;
  uint64_t store_bytes, merge_backlog_bytes, unmerged_files, block_cache_bytes; /* from the last poll of the store */
};
bool meters_on(const dw_engine *);
void meters_read(dw_engine *, struct meter_readings *); /* Any thread. Does not wait for the disk or the store. */

#endif
