/* See summary.h. */
#include "engine/prepared/summary.h"

#include "engine/core/access.h"
#include "engine/prepared/leader.h"
#include "wal/base/minmax.h"
#include "wal/base/thread.h"

#define CHEAP_RECORDS 500u
#define CHEAP_CPU_NS 5000000u /* deleted records also take time, until a compaction removes them */
#define PAUSE_FACTOR 20u      /* so counting uses at most 5% of a CPU */

static int count_entry(void *summary, const dw_prepared *p) {
  struct prepared_summary *s = summary;
  if (p->state == DW_TXN_PREPARED) {
    s->count++;
    s->restored += p->restored != 0;
    s->oldest_ms = greatest(s->oldest_ms, p->age_ms);
  } else {
    s->unconfirmed++;
    s->oldest_unconfirmed_ms = greatest(s->oldest_unconfirmed_ms, p->age_ms);
  }
  return DW_OK;
}

static int count_all(dw_engine *e, struct prepared_summary *out) {
  *out = (struct prepared_summary){0};
  return prepared_each(e, NULL, count_entry, out);
}

int prepared_summary_get(dw_engine *e, struct prepared_summary *out) {
  pthread_mutex_lock(&prepared_of(e)->summary_mu);
  const struct prepared_summary_cache cache = prepared_of(e)->summary;
  pthread_mutex_unlock(&prepared_of(e)->summary_mu);
  if (!cache.expensive) return count_all(e, out);
  const uint64_t since_ms = (engine_mono_ns(e) - cache.counted_ns) / 1000000;
  *out = cache.summary;
  if (out->count) out->oldest_ms += since_ms;
  if (out->unconfirmed) out->oldest_unconfirmed_ms += since_ms;
  return DW_OK;
}

void prepared_summary_refresh(dw_engine *e) {
  const struct prepared_summary_cache *last = &prepared_of(e)->summary;
  struct prepared_summary_cache c = {.counted_ns = engine_mono_ns(e), .counted_at = engine_applied_point(e)};
  const bool unchanged = c.counted_at.lsn == last->counted_at.lsn && c.counted_at.epoch == last->counted_at.epoch;
  if (unchanged || c.counted_ns < last->next_ns) return;
  const uint64_t before_ns = thread_cpu_ns();
  if (count_all(e, &c.summary) == DW_OK) {
    const uint64_t cost_ns = thread_cpu_ns() - before_ns;
    c.expensive = c.summary.count + c.summary.unconfirmed > CHEAP_RECORDS || cost_ns > CHEAP_CPU_NS;
    c.next_ns = c.counted_ns + cost_ns * PAUSE_FACTOR;
  } else {
    c = (struct prepared_summary_cache){0}; /* callers then count, and meet the error themselves */
  }
  pthread_mutex_lock(&prepared_of(e)->summary_mu);
  prepared_of(e)->summary = c;
  pthread_mutex_unlock(&prepared_of(e)->summary_mu);
}
