/* See commit_gate_run.h. */
#include "engine/commit/commit_gate_run.h"

#include <assert.h>

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/role/lease_end.h"

/* Followers have caught up when an acknowledgement takes less than half of the timeout. */
static uint64_t catch_up_ns(const dw_engine *e) {
  return e->tuned.ack_timeout_ms * 500000ull;
}

void commit_reset(dw_engine *e, dw_lsn commit) {
  gate_free(&e->gate);
  gate_init(&e->gate, commit, catch_up_ns(e));
}

void commit_update_timeout(dw_engine *e) {
  e->gate.catch_up_ns = catch_up_ns(e);
}

void commit_log_reached(dw_engine *e, dw_lsn written, dw_lsn durable, uint64_t now_ns) {
  gate_local(&e->gate, written, durable, now_ns);
}

void commit_log_truncated(dw_engine *e, dw_lsn lsn) {
  assert(lsn >= e->applied.lsn);
  e->gate.written = e->gate.durable = lsn;
  if (e->gate.commit > lsn) e->gate.commit = lsn;
}

void commit_follow(dw_engine *e) {
  dw_lsn to = e->known_commit < e->gate.written ? e->known_commit : e->gate.written;
  if (to > e->gate.commit) {
    bool awaited = e->gate.commit < e->awaited_applied_lsn;
    e->gate.commit = to;
    stir(e);
    if (e->rops) e->rops->commit_moved(e->rctx, awaited);
  }
}

void commit_take_tail(dw_engine *e, struct commit_gate *tail, bool answered) {
  gate_take(&e->gate, tail, engine_now_ns(e) + e->tuned.ack_timeout_ms * 1000000ull, answered);
  quorum_release_forced(e);
  gate_advance(&e->gate, engine_now_ns(e));
}

void commit_force_membership(dw_engine *e, dw_lsn lsn, uint16_t default_acks, uint16_t most_acks) {
  gate_force(&e->gate, lsn, default_acks, most_acks);
}

struct sleeper engine_take_acks(dw_engine *e, const struct ack_marks *marks) {
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  gate_marks(&e->gate, marks);
  pipeline_advance(e);
  pipeline_complete(e, &done);
  const struct sleeper sleeper = pipeline_call(e);
  pipeline_moved(e);
  engine_unlock(e);
  pipeline_wake(&done);
  return sleeper;
}

void engine_acks(dw_engine *e, const struct ack_marks *marks) {
  engine_wake(engine_take_acks(e, marks));
}

/* Returns the lowest LSN for which a writer in sync mode is still waiting. An OK would tell that writer that
 * followers have the write. */
static dw_lsn awaited_in_sync(const dw_engine *e) {
  dw_lsn first = UINT64_MAX;
  for (const struct write_request *r = e->writers.pending.head; r; r = r->next) {
    const dw_lsn lsn = r->lsn ? r->lsn : r->after;
    if (r->need.mode == DW_SYNC && lsn < first) first = lsn;
  }
  return first;
}

void commit_release_in_doubt(dw_engine *e, uint64_t now_ns) {
  const dw_mode mode = live_commit_defaults(&e->tuned).mode;
  if (mode == DW_SYNC || !gate_waits_by_default(&e->gate)) return;
  /* A primary without a lease commits only what followers acknowledge. */
  if (!is_primary(e) || e->tenure.fenced || e->tenure.restrict_acks || lease_writes_over(e)) return;
  const uint64_t commits = gate_let_go(&e->gate, mode, awaited_in_sync(e), now_ns);
  if (!commits) return;
  engine_log(e, DW_LOG_WARN,
             "the replication mode is no longer sync: committing %llu in-doubt writes after LSN %llu without the "
             "follower acknowledgements that they were waiting for",
             (unsigned long long)commits, (unsigned long long)e->gate.commit);
  pipeline_advance(e);
}
