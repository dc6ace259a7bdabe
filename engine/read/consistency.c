/* May a read be answered with what is applied here, or has it to wait?
 *
 * A consistency level is a condition on what this node has applied; once it holds, what is read afterwards is at
 * least that fresh, because applying only goes forward:
 *   EVENTUAL  none
 *   BOUNDED   staleness (replication's probes; on a primary how long a commit has been unapplied) <= max_staleness_ms
 *   SESSION   applied >= min_lsn
 *   STRONG    applied >= the primary's commit_lsn, asked for after the read began
 *   SETTLED   primary: applied >= that, and >= the last write that was answered in doubt before the read began
 *
 * Whether it holds already is seen without `mu`: what moves is published in atomics, each after what makes it true.
 * Only who has to wait takes the lock.
 *
 * A primary that was restarted does not know what of the tail that waits for followers had been committed before,
 * answered OK and read. Until that is decided, a read that must miss nothing waits for all of it, here and, through the
 * answers to probes, on followers.
 */
#include "engine/read/consistency.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

/* What a read waits for. */
struct read_goal {
  dw_lsn lsn;            /* applied at least this */
  uint64_t staleness_ns; /* UINT64_MAX: any */
  bool settled;          /* lsn is above commit_lsn: what is there has been answered in doubt */
};

/* mu held. */
static uint64_t staleness_now(dw_engine *e, uint64_t now) {
  if (is_primary(e) && !engine_lease_holds(e)) return UINT64_MAX;
  if (is_primary(e)) {
    if (e->tenure.fenced || e->applied.lsn < e->tenure.recovered_lsn) return UINT64_MAX;
    return e->applied.lsn >= e->gate.commit ? 0 : now - e->behind_since_ns;
  }
  return follower_staleness(e, now);
}

static int stale(dw_engine *e, const struct read_goal *goal, uint64_t staleness) {
  if (e->tenure.fenced) {
    role_refuse_fenced(e, "this primary is fenced, fresher data is elsewhere");
    return dw_fail_prefix(DW_STALE, "stale");
  }
  if (goal->staleness_ns != UINT64_MAX) {
    if (staleness == UINT64_MAX)
      return dw_fail(DW_STALE, "staleness_ms=unknown bound_ms=%llu",
                     (unsigned long long)(goal->staleness_ns / 1000000u));
    return dw_fail(DW_STALE, "staleness_ms=%llu bound_ms=%llu", (unsigned long long)(staleness / 1000000u),
                   (unsigned long long)(goal->staleness_ns / 1000000u));
  }
  if (goal->lsn == UINT64_MAX) return dw_fail(DW_STALE, "this node has no lease as primary just now");
  if (goal->settled)
    return dw_fail(DW_STALE, "writes up to LSN %llu are in doubt, applied is LSN %llu", (unsigned long long)goal->lsn,
                   (unsigned long long)e->applied.lsn);
  return dw_fail(DW_STALE, "applied_lsn=%llu wanted_lsn=%llu%s", (unsigned long long)shown_lsn(e),
                 (unsigned long long)goal->lsn, delay_lags(&e->delay.machine) ? ": this node lags on purpose" : "");
}

/* Waits until the goal holds or the deadline has passed. */
static dw_lsn primary_goal(dw_engine *e, bool settled);
static int wait_for(dw_engine *e, struct read_goal *goal, uint64_t deadline) {
  int rc = DW_OK;
  pthread_mutex_lock(&e->mu);
  for (;;) {
    uint64_t now = engine_now_ns(e);
    uint64_t staleness = goal->staleness_ns == UINT64_MAX ? 0 : staleness_now(e, now);
    if (goal->lsn == UINT64_MAX && is_primary(e))
      goal->lsn = primary_goal(e, goal->settled); /* the lease has come meanwhile */
    if (shown_lsn(e) >= goal->lsn && staleness <= goal->staleness_ns) break;
    if (now >= deadline || e->stopping || e->tenure.fenced ||
        !e->threads) { /* without threads nothing moves while we wait */
      rc = stale(e, goal, staleness);
      break;
    }
    pipeline_wait_moved(e, deadline);
  }
  pthread_mutex_unlock(&e->mu);
  return rc;
}

static bool applied_reaches(dw_engine *e, dw_lsn lsn) {
  return atomic_load_explicit(&e->applied_lsn, memory_order_acquire) >= lsn;
}

/* Primary: ever_committed without mu; UINT64_MAX where others commit now (fenced, no lease, or no primary any more,
 * which a reader that has seen us as primary finds here). Loaded before what is applied: so what comes of the
 * comparison was true when the first of the two was loaded. */
static dw_lsn strong_lsn(dw_engine *e) {
  dw_lsn commit = atomic_load_explicit(&e->commit_lsn, memory_order_acquire);
  dw_lsn recovered = atomic_load_explicit(&e->tenure.recovered_lsn, memory_order_acquire);
  if (!engine_lease_holds(e)) return UINT64_MAX;
  return commit > recovered ? commit : recovered;
}

static dw_lsn primary_goal(dw_engine *e, bool settled) {
  dw_lsn strong = strong_lsn(e), doubt = settled ? atomic_load_explicit(&e->tenure.doubt_lsn, memory_order_acquire) : 0;
  return doubt > strong ? doubt : strong;
}

bool engine_strong_now(dw_engine *e) {
  return applied_reaches(e, strong_lsn(e));
}

static uint64_t bound_ns(const dw_read_options *ro) {
  return ro->max_staleness_ms > UINT64_MAX / 2000000u ? UINT64_MAX / 2 : ro->max_staleness_ms * 1000000u;
}

/* Does it hold already, as far as can be told without waiting? */
bool read_holds_now(dw_engine *e, const dw_read_options *ro) {
  if (!ro || ro->consistency == DW_EVENTUAL) return true;
  switch (ro->consistency) {
  case DW_SESSION: return applied_reaches(e, ro->min_lsn);
  case DW_BOUNDED:
    if (e->opt.apply_delay_ms && !is_primary(e)) return false;
    return is_primary(e) ? engine_strong_now(e) : follower_staleness(e, engine_now_ns(e)) <= bound_ns(ro);
  case DW_STRONG:
  case DW_SETTLED: return is_primary(e) && applied_reaches(e, primary_goal(e, ro->consistency == DW_SETTLED));
  default: return false;
  }
}

int read_consistent(dw_engine *e, const dw_read_options *ro) {
  if (engine_ours(e)) return DW_INVALID;
  if (read_holds(e, ro)) return DW_OK;
  if (delay_refuse_read(e, ro->consistency)) return DW_STALE;
  uint64_t start = engine_now_ns(e), wait_ns = (uint64_t)ro->wait_ms * 1000000u;
  struct read_goal goal = {0, UINT64_MAX, false};
  switch (ro->consistency) {
  case DW_SESSION: goal.lsn = ro->min_lsn; break;
  case DW_BOUNDED: goal.staleness_ns = bound_ns(ro); break;
  case DW_STRONG:
  case DW_SETTLED:
    goal.settled = ro->consistency == DW_SETTLED;
    if (!ro->wait_ms) wait_ns = (uint64_t)e->tuned.ack_timeout_ms * 1000000u;
    if (is_primary(e)) {
      goal.lsn = primary_goal(e, goal.settled);
      break;
    }
    if (goal.settled) return dw_fail(DW_STALE, "this node is a follower: what is in doubt its primary knows alone");
    pthread_mutex_lock(&e->mu);
    const struct replication_ops *rops = e->rops;
    void *rctx = e->rctx;
    pthread_mutex_unlock(&e->mu);
    if (!rops) return dw_fail(DW_STALE, "no link to the primary to ask for its commit_lsn");
    int rc = rops->strong_point(rctx, (uint32_t)(wait_ns / 1000000u), &goal.lsn);
    if (rc) return rc;
    break;
  default: return dw_fail(DW_INVALID, "read option consistency is %d", (int)ro->consistency);
  }
  return wait_for(e, &goal, start + wait_ns);
}
