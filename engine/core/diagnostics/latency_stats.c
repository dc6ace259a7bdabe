/* See latency_stats.h. */
#include "engine/core/diagnostics/latency_stats.h"

#include "engine/admission/admission_run.h"
#include "engine/core/internal.h"

_Static_assert(DW_SYNC - DW_ASYNC + 1 == LATENCY_MODES, "a histogram for each mode");

/* Writes that were refused or wrote nothing are left out, because they would make commits look faster. Timeouts
 * always count. */
void latency_stats_add_commit(dw_engine *e, const struct write_request *r) {
  if ((!r->lsn || r->decided) && r->rc != DW_TIMEOUT) return;
  const uint64_t now = r->rc == DW_OK ? e->latency_stats.now_ns : engine_now_ns(e);
  latency_add(&e->latency_stats.commits[r->need.mode - DW_ASYNC], r->queued_ns, now, 1);
}

bool latency_stats_enabled(const dw_engine *e) {
  return e->latency_stats.on;
}

void latency_stats_add_rate_refusal(dw_engine *e) {
  atomic_fetch_add_explicit(&e->latency_stats.rate_refusals, 1, memory_order_relaxed);
}

void latency_stats_read(dw_engine *e, struct latency_snapshot *out) {
  const struct latency_stats *m = &e->latency_stats;
  engine_lock(e);
  const struct store_health store = e->trouble.health;
  const double saturation = admission_saturation(e);
  uint64_t refusals = atomic_load_explicit(&m->rate_refusals, memory_order_relaxed);
  for (unsigned i = 0; i < PRIORITY_COUNT; i++) refusals += e->admission.refused[i];
  engine_unlock(e);
  *out = (struct latency_snapshot){.block_hits = atomic_load_explicit(&m->blocks.hits, memory_order_relaxed),
                                   .block_misses = atomic_load_explicit(&m->blocks.misses, memory_order_relaxed),
                                   .saturation = saturation,
                                   .overload_refusals = refusals,
                                   .store_bytes = store.sst_bytes,
                                   .merge_backlog_bytes = store.merge_backlog_bytes,
                                   .unmerged_files = store.unmerged_files,
                                   .block_cache_bytes = store.block_cache_bytes,
                                   .pacing_rate = atomic_load(&e->pacing.rate),
                                   .pacing_delays = atomic_load(&e->pacing.delays)};
  for (unsigned i = 0; i < LATENCY_MODES; i++) latency_read(&m->commits[i], &out->commits[i]);
  latency_read(&m->applies, &out->applies);
  latency_read(&m->syncs, &out->syncs);
}
