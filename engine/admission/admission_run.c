/* See admission_run.h. */
#include "engine/admission/admission_run.h"

#include "dabbawal_policy.h"
#include "engine/commit/pipeline.h"
#include "engine/core/cancel_guard.h"
#include "engine/core/internal.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define OVERLOADED_NS 1000000000ull
#define IDLE_NS 5000000000ull /* an idle engine's last measurement is out of date after this */

_Thread_local struct write_source write_source_of_thread;

void engine_set_overload_target(dw_engine *e, uint32_t ms) {
  engine_lock(e);
  e->admission.target_ns = (uint64_t)ms * 1000000;
  e->has_overload_target = ms != 0;
  engine_unlock(e);
}

int dw_overload_target_set(dw_engine *e, uint32_t ms) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_overload_target_set", "the engine");
  if (ms > DW_MAX_OVERLOAD_TARGET_MS)
    return dw_fail(DW_INVALID, "the overload target is %u ms, but must be at most %u ms", ms,
                   DW_MAX_OVERLOAD_TARGET_MS);
  const int rc = engine_ours(e);
  if (rc == DW_OK) engine_set_overload_target(e, ms);
  return rc;
}

uint64_t engine_write_timeout_ns(dw_engine *e, const dw_write_options *wo) {
  return (uint64_t)(wo->timeout_ms ? wo->timeout_ms : e->tuned.ack_timeout_ms) * 1000000;
}

enum write_priority admission_priority(const dw_engine *e, enum write_priority priority) {
  const bool on = atomic_load_explicit(&e->has_overload_target, memory_order_relaxed) ||
                  atomic_load_explicit(&e->write_rules.has_priorities, memory_order_relaxed);
  return on ? priority : PRIORITY_EXEMPT;
}

/* A cluster that has chosen to go on without its followers, or has lost them, is not slowed for their sake. */
static dw_lsn quorum_lsn(const dw_engine *e) {
  const struct commit_gate *g = &e->gate;
  const uint32_t acks = engine_default_acks(e);
  const bool has_quorum = live_commit_defaults(&e->tuned).mode != DW_ASYNC && acks && acks <= g->marks.known &&
                          acks <= g->marks.connected && !g->degraded_pairs;
  return has_quorum ? g->marks.mark[LEVEL_RECEIVED][acks - 1] : g->written;
}

static bool allows_now(dw_engine *e, enum write_priority priority) {
  const struct store_health *h = &e->trouble.health;
  admission_observe(&e->admission, &(struct admission_inputs){.now_ns = engine_now_ns(e),
                                                              .level0_files = h->unmerged_files,
                                                              .compaction_backlog_bytes = h->merge_backlog_bytes,
                                                              .store_has_stopped_writes = h->write_stopped,
                                                              .written_lsn = e->gate.written,
                                                              .quorum_lsn = quorum_lsn(e)});
  return admission_allows(&e->admission, priority);
}

int admission_enter(dw_engine *e, struct write_request *r) {
  struct admission *a = &e->admission;
  const struct write_source *source = &write_source_of_thread;
  if (!allows_now(e, r->priority) && !source->has_waited) {
    a->overloaded_until_ns = a->now_ns + OVERLOADED_NS;
    return dw_fail(DW_OVERLOADED, "retry-after-ms=%u nothing was written: the primary is overloaded; try again later",
                   admission_refuse(a, r->priority));
  }
  r->admitted_cost = admission_cost(r->body_bytes ? r->body_bytes : source->expected_bytes);
  r->admitted_ns = a->now_ns;
  admission_started(a, r->priority, r->admitted_cost);
  return DW_OK;
}

bool engine_admits_bulk(dw_engine *e) {
  engine_lock(e);
  const bool admits = allows_now(e, PRIORITY_BULK);
  engine_unlock(e);
  return admits;
}

bool engine_admits(dw_engine *e, enum write_priority priority) {
  engine_lock(e);
  const bool admits = allows_now(e, priority);
  if (!admits) e->admission.overloaded_until_ns = e->admission.now_ns + OVERLOADED_NS;
  engine_unlock(e);
  return admits;
}

void admission_delay(dw_engine *e, const struct write_request *r) {
  const struct admission *a = &e->admission;
  if (pipeline_in_callback() || !e->threads) return;
  const uint64_t until = r->queued_ns + least(admission_target_ns(a), r->timeout_ns / 2);
  while (!allows_now(e, r->priority) && !e->stopping && engine_now_ns(e) < until) pipeline_wait_moved(e, until);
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
