/* See admission_run.h. */
#include "engine/admission/admission_run.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define OVERLOADED_NS 1000000000ull
#define IDLE_NS 5000000000ull /* an idle engine's last measurement is out of date after this */

_Thread_local enum write_priority write_priority_of_thread;
_Thread_local bool write_has_waited;

void engine_set_overload_target(dw_engine *e, uint32_t ms) {
  pthread_mutex_lock(&e->mu);
  e->admission.target_ns = (uint64_t)ms * 1000000;
  e->client_priority = ms ? PRIORITY_NORMAL : PRIORITY_EXEMPT;
  pthread_mutex_unlock(&e->mu);
}

enum write_priority engine_client_priority(const dw_engine *e) {
  return atomic_load_explicit(&e->client_priority, memory_order_relaxed);
}

/* Uses the same range in which the store paces its writers. */
static double compaction_debt(const struct store_health *h) {
  const double files = ((double)h->unmerged_files - PACING_FILES_FROM) / (PACING_FILES_TO - PACING_FILES_FROM);
  const double bytes = ((double)h->merge_backlog_bytes - (double)PACING_BACKLOG_FROM) /
                       (double)(PACING_BACKLOG_TO - PACING_BACKLOG_FROM);
  const double debt = files > bytes ? files : bytes;
  return h->write_stopped || debt > 1 ? 1 : debt < 0 ? 0 : debt;
}

int admission_enter(dw_engine *e, struct write_request *r) {
  struct admission *a = &e->admission;
  a->debt = compaction_debt(&e->trouble.health);
  if (write_has_waited) {
    r->priority = PRIORITY_BULK;
  } else if (!admission_allows(a, r->priority)) {
    a->overloaded_until_ns = engine_now_ns(e) + OVERLOADED_NS;
    return dw_fail(DW_OVERLOADED, "retry-after-ms=%u nothing was written: the primary is overloaded; try again later",
                   admission_refuse(a, r->priority));
  }
  r->admitted_cost = admission_cost(r->body_bytes);
  r->admitted_ns = engine_now_ns(e);
  admission_started(a, r->priority, r->admitted_cost);
  return DW_OK;
}

bool engine_admits_bulk(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  const bool admits = admission_allows(&e->admission, PRIORITY_BULK);
  pthread_mutex_unlock(&e->mu);
  return admits;
}

void admission_delay(dw_engine *e, const struct write_request *r) {
  const struct admission *a = &e->admission;
  if (pipeline_in_callback() || !e->threads) return;
  const uint64_t until = r->queued_ns + least(admission_target_ns(a), r->timeout_ns / 2);
  while (!admission_allows(a, r->priority) && !e->stopping && engine_now_ns(e) < until) pipeline_wait_moved(e, until);
}

void admission_leave(dw_engine *e, struct write_request *r) {
  admission_finished(&e->admission, r->priority, r->admitted_cost, r->admitted_ns, engine_now_ns(e));
  r->admitted_cost = 0;
}

bool engine_overloaded(dw_engine *e) {
  const uint64_t until = e->admission.overloaded_until_ns;
  return until && engine_now_ns(e) < until;
}

double admission_saturation(dw_engine *e) {
  const struct admission *a = &e->admission;
  if (!a->total && engine_now_ns(e) > a->began_ns + IDLE_NS) return 0;
  return (double)a->latency_ns / (double)admission_target_ns(a);
}
