/* Latency histograms for commits, syncs and store writes, and store statistics (docs/reference/metrics.md).
 *
 * Only daemons export these, so only an engine with daemon hooks (daemon_hooks.h) measures them. Commits and store
 * writes are timed with clock readings that the engine takes anyway, under a lock that it already holds. The
 * statistics are kept when the log or the store is replaced. `mu` is the engine's mutex (internal.h). */
#ifndef DW_ENGINE_CORE_DIAGNOSTICS_LATENCY_STATS_H
#define DW_ENGINE_CORE_DIAGNOSTICS_LATENCY_STATS_H

#include <stdbool.h>

#include "dabbawal.h"
#include "engine/core/commit_mutex.h"
#include "engine/store/block_cache_stats.h"
#include "wal/base/histogram.h"

#define LATENCY_MODES 3u /* one for each dw_mode, starting at DW_ASYNC */

/* Part of struct dw_engine. */
struct latency_stats {
  bool on;                               /* constant after engine_open */
  uint64_t now_ns;                       /* clock reading from just before requests are completed; guarded by mu */
  struct latency commits[LATENCY_MODES]; /* updates require mu */
  struct latency applies;                /* updates require mu */
  struct latency syncs;                  /* updated by the log */
  struct block_counts blocks;            /* updated by the store */
  _Atomic uint64_t rate_refusals;        /* updated by the front end */
};

struct write_request;
/* Records the latency of an answered request. */
REQUIRES_MU void latency_stats_add_commit(dw_engine *, const struct write_request *); /* Requires mu and `on`. */

/* Counts a write that a user's rate limit has refused. Any thread. */
void latency_stats_add_rate_refusal(dw_engine *);

/* A copy of the statistics, for export. */
struct latency_snapshot {
  struct latency_counts commits[LATENCY_MODES], applies, syncs;
  uint64_t block_hits, block_misses;
  double saturation; /* engine/admission/admission_run.h */
  uint64_t overload_refusals;
  uint64_t store_bytes, merge_backlog_bytes, unmerged_files, block_cache_bytes; /* from the last poll of the store */
  uint64_t pacing_rate, pacing_delays;                                          /* engine/store/write_pacing.h */
};
bool latency_stats_enabled(const dw_engine *);
void latency_stats_read(dw_engine *,
                        struct latency_snapshot *); /* Any thread. Does not wait for the disk or the store. */

#endif
