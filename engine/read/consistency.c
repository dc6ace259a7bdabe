/* Decides whether a read can be served from this node's applied data, or must wait.
 *
 * Each consistency level is a condition on what this node has applied. Applying only moves forward, so once the
 * condition holds, every later read is at least that fresh:
 *   EVENTUAL  no condition
 *   BOUNDED   staleness <= max_staleness_ms. A follower measures it with probes; on a primary it is how long a commit
 *             has been waiting to be applied
 *   SESSION   applied >= min_lsn
 *   STRONG    applied >= the primary's commit_lsn, obtained after the read began
 *   SETTLED   primary only: as STRONG, and applied >= the last write reported as in doubt before the read began
 * A min_lsn or max_staleness_ms that is not 0 also applies at the other levels.
 *
 * The fast path does not take `mu`: each LSN is published in an atomic after the state that it describes. Only readers
 * that must wait take the lock.
 *
 * A restarted primary does not know which writes in its unacknowledged log tail were already committed, acknowledged
 * and read. Until that is resolved, strong reads wait for the whole tail. Probe replies make followers wait for it
 * too. */
#include "engine/read/consistency.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

/* What a read waits for. */
struct read_goal {
  dw_lsn lsn;            /* the minimum applied LSN of a strong or settled read; UINT64_MAX without a lease */
  dw_lsn min_lsn;        /* the minimum applied LSN that the caller has given */
  uint64_t staleness_ns; /* UINT64_MAX if there is no bound */
  bool settled;          /* also wait for writes that were reported as in doubt */
};

/* mu held. */
REQUIRES_MU static uint64_t staleness_now(dw_engine *e, uint64_t now) {
  if (is_primary(e) && !engine_lease_holds(e)) return UINT64_MAX;
  if (is_primary(e)) {
    if (e->tenure.fenced || e->applied.lsn < e->tenure.recovered_lsn) return UINT64_MAX;
    return e->applied.lsn >= e->gate.commit ? 0 : now - e->behind_since_ns;
  }
  return follower_staleness(e, now);
}

REQUIRES_MU static int stale(dw_engine *e, const struct read_goal *goal, uint64_t staleness) {
  if (e->tenure.fenced) {
    role_refuse_fenced(e, "this primary is fenced, so another node may have newer data");
    return dw_fail_prefix(DW_STALE, "stale");
  }
  if (staleness > goal->staleness_ns) {
    if (staleness == UINT64_MAX)
      return dw_fail(DW_STALE, "staleness_ms=unknown bound_ms=%llu",
                     (unsigned long long)(goal->staleness_ns / 1000000u));
    return dw_fail(DW_STALE, "staleness_ms=%llu bound_ms=%llu", (unsigned long long)(staleness / 1000000u),
                   (unsigned long long)(goal->staleness_ns / 1000000u));
  }
  if (goal->lsn == UINT64_MAX)
    return dw_fail(DW_STALE,
                   "this primary does not currently hold its lease, so it cannot guarantee an up-to-date read");
  if (goal->settled && goal->lsn > goal->min_lsn)
    return dw_fail(DW_STALE,
                   "cannot serve a settled read (one that waits for in-doubt writes): writes up to LSN %llu are still "
                   "in doubt, and this node has applied up to LSN %llu",
                   (unsigned long long)goal->lsn, (unsigned long long)e->applied.lsn);
  return dw_fail(DW_STALE, "applied_lsn=%llu wanted_lsn=%llu%s", (unsigned long long)shown_lsn(e),
                 (unsigned long long)(goal->lsn > goal->min_lsn ? goal->lsn : goal->min_lsn),
                 delay_lags(&e->delay.machine) ? ": this follower is configured to delay applying writes" : "");
}

static dw_lsn primary_goal(dw_engine *e, bool settled);

/* Waits until the goal holds or the deadline has passed. */
static int wait_for(dw_engine *e, struct read_goal *goal, uint64_t deadline) {
  int rc = DW_OK;
  engine_lock(e);
  for (;;) {
    uint64_t now = engine_now_ns(e);
    uint64_t staleness = goal->staleness_ns == UINT64_MAX ? 0 : staleness_now(e, now);
    if (goal->lsn == UINT64_MAX && is_primary(e))
      goal->lsn = primary_goal(e, goal->settled); /* the lease may have been acquired meanwhile */
    if (shown_lsn(e) >= goal->lsn && shown_lsn(e) >= goal->min_lsn && staleness <= goal->staleness_ns) break;
    if (now >= deadline || e->stopping || e->tenure.fenced ||
        !e->threads) { /* without threads, waiting cannot make progress */
      rc = stale(e, goal, staleness);
      break;
    }
    pipeline_wait_moved(e, deadline);
  }
  engine_unlock(e);
  return rc;
}

static bool applied_reaches(dw_engine *e, dw_lsn lsn) {
  return atomic_load_explicit(&e->applied_lsn, memory_order_acquire) >= lsn;
}

/* Returns a primary's ever_committed without taking mu. Returns UINT64_MAX if another node may be committing: this
 * node is fenced, has no lease, or was demoted after the reader checked its role. Call it before loading the applied
 * LSN, so that the comparison is valid as of this call. */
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

/* A staleness bound raises the weaker levels to DW_BOUNDED. The stronger levels meet every bound. */
static dw_consistency level_of(const dw_read_options *ro) {
  const bool weak = ro->consistency == DW_EVENTUAL || ro->consistency == DW_SESSION;
  return weak && ro->max_staleness_ms ? DW_BOUNDED : ro->consistency;
}

bool read_holds_now(dw_engine *e, const dw_read_options *ro) {
  if (!ro) return true;
  if (!applied_reaches(e, ro->min_lsn)) return false;
  switch (level_of(ro)) {
  case DW_EVENTUAL:
  case DW_SESSION: return true;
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
  if (delay_refuse_read(e, level_of(ro))) return DW_STALE;
  uint64_t start = engine_now_ns(e), wait_ns = (uint64_t)ro->wait_ms * 1000000u;
  struct read_goal goal = {.min_lsn = ro->min_lsn, .staleness_ns = UINT64_MAX};
  switch (level_of(ro)) {
  case DW_EVENTUAL:
  case DW_SESSION: break;
  case DW_BOUNDED: goal.staleness_ns = bound_ns(ro); break;
  case DW_STRONG:
  case DW_SETTLED:
    goal.settled = ro->consistency == DW_SETTLED;
    if (!ro->wait_ms) wait_ns = (uint64_t)e->tuned.ack_timeout_ms * 1000000u;
    if (is_primary(e)) {
      goal.lsn = primary_goal(e, goal.settled);
      break;
    }
    if (goal.settled)
      return dw_fail(
          DW_STALE,
          "only the primary can serve a settled read, because a follower does not know which writes are in doubt");
    engine_lock(e);
    const struct replication_ops *rops = e->rops;
    void *rctx = e->rctx;
    engine_unlock(e);
    if (!rops)
      return dw_fail(
          DW_STALE,
          "cannot serve a strong read: this follower has no connection to the primary to ask for its commit LSN");
    int rc = rops->strong_point(rctx, (uint32_t)(wait_ns / 1000000u), &goal.lsn);
    if (rc) return rc;
    break;
  default: return dw_fail(DW_INVALID, "invalid consistency level %d in the read options", (int)ro->consistency);
  }
  return wait_for(e, &goal, start + wait_ns);
}
