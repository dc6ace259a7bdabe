/* See latency_stats.h. */
#include "engine/core/latency_stats.h"

#include "engine/core/internal.h"

_Static_assert(DW_SYNC - DW_ASYNC + 1 == METER_MODES, "a histogram for each mode");

/* Writes that were refused or wrote nothing are left out, because they would make commits look faster. Timeouts
 * always count. */
void meters_answered(dw_engine *e, const struct write_request *r) {
  if ((!r->lsn || r->decided) && r->rc != DW_TIMEOUT) return;
  const uint64_t now = r->rc == DW_OK ? e->meters.now_ns : engine_now_ns(e);
  latency_add(&e->meters.commits[r->need.mode - DW_ASYNC], r->queued_ns, now, 1);
}

bool meters_on(const dw_engine *e) {
  return e->meters.on;
}

void meters_read(dw_engine *e, struct meter_readings *out) {
  const struct meters *m = &e->meters;
  pthread_mutex_lock(&e->mu);
  const struct store_health store = e->trouble.health;
  pthread_mutex_unlock(&e->mu);
  *out = (struct meter_readings){.block_hits = atomic_load_explicit(&m->blocks.hits, memory_order_relaxed),
                                 .block_misses = atomic_load_explicit(&m->blocks.misses, memory_order_relaxed),
                                 .store_bytes = store.sst_bytes,
                                 .merge_backlog_bytes = store.merge_backlog_bytes,
                                 .unmerged_files = store.unmerged_files,
                                 .block_cache_bytes = store.block_cache_bytes};
  for (unsigned i = 0; i < METER_MODES; i++) latency_read(&m->commits[i], &out->commits[i]);
  latency_read(&m->applies, &out->applies);
  latency_read(&m->syncs, &out->syncs);
}
