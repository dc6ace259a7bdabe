/* Starts a higher epoch on a running primary whose data directory was restored from an older copy.
 *
 * The primary finds this out when a follower reports an epoch of the current term that this node began but has no
 * record of. Epoch numbers within a term are random, so the follower's epoch may be the higher one, and no node goes
 * back to a lower epoch. The primary therefore begins an epoch above it, and keeps serving: it takes the log role
 * between two groups, then appends and syncs the epoch record as it does at open. It does the same if an
 * operator declares the copy. */
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/role/epochs.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

/* A peer's unverified claim must not use up the term. This many epoch numbers are kept for later opens. */
#define TERM_RESERVED_EPOCHS (1u << 20)

static int check_above(const dw_engine *e, uint64_t above) {
  if (!is_primary(e) || e->tenure.fenced || e->trouble.failed_rc)
    return dw_fail(DW_INVALID, "cannot begin a new epoch: this node is not a primary, or it is fenced or has failed");
  if (epoch_term(above) != epoch_term(e->tenure.epoch) || (above & UINT32_MAX) > UINT32_MAX - TERM_RESERVED_EPOCHS)
    return dw_fail(DW_INVALID,
                   "this primary (epoch %llu) cannot move past epoch %llu, which a follower reported: that epoch "
                   "belongs to another "
                   "term (promotion), or leaves too few epoch numbers in this term",
                   (ull)e->tenure.epoch, (ull)above);
  return DW_OK;
}

/* Begins an epoch above `last`. Requires the log role; mu must not be held. */
static int begin_after(dw_engine *e, uint64_t last, dw_history_gap gap, dw_lsn commit) {
  uint32_t draw = 0;
  int rc = e->env->ops->random(e->env, &draw, sizeof draw);
  uint64_t epoch = epoch_next_opening(last, draw);
  if (rc == DW_OK) rc = role_save(e, epoch, false);
  return rc ? rc : epoch_start(e, epoch, EPOCH_OPENED, gap, commit);
}

static int begin_above(dw_engine *e, uint64_t above, dw_history_gap gap, bool declared) {
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  int rc = check_above(e, above);
  if (rc == DW_OK && !e->threads && e->writers.log_busy)
    rc = dw_fail(DW_LOCKED, "another engine operation is in progress; try again");
  if (rc == DW_OK && e->tenure.epoch <= above) {
    log_role_take(e);
    rc = check_above(e, above); /* the state may have changed during the wait */
    const dw_lsn commit = e->gate.commit;
    const uint64_t taken = epochs_last_taken(e);
    const bool begins = rc == DW_OK && e->tenure.epoch <= above;
    engine_unlock(e);
    if (begins) rc = begin_after(e, above > taken ? above : taken, gap, commit);
    engine_lock(e);
    if (begins && rc) role_not_begun(e, rc, &done);
    if (begins && rc == DW_OK && e->rops) e->rops->log_grew(e->rctx, true);
    if (begins && rc == DW_OK && !declared)
      engine_log(e, DW_LOG_WARN,
                 "starting epoch %llu: a follower has epoch %llu, which this node began but has no record of. This "
                 "data directory is an older copy and lacks the writes made since it was copied",
                 (ull)e->tenure.epoch, (ull)above);
    log_role_release(e);
  }
  engine_unlock(e);
  pipeline_wake(&done);
  return rc;
}

int engine_begin_above(dw_engine *e, uint64_t above) {
  const uint64_t gap_epoch = history_gap_epoch(e);
  const int rc = begin_above(e, above, DW_GAP_COPY, false);
  if (rc == DW_OK && history_gap_epoch(e) != gap_epoch) engine_check_copy(e);
  return rc;
}

static int begin_next(dw_engine *e, dw_history_gap gap) {
  engine_lock(e);
  const uint64_t epoch = e->tenure.epoch;
  engine_unlock(e);
  return begin_above(e, epoch, gap, true);
}

int engine_begin_after_gap(dw_engine *e) {
  return begin_next(e, DW_GAP_COPY);
}

int engine_begin_without_gap(dw_engine *e) {
  return begin_next(e, DW_GAP_NONE);
}
