/* A primary that finds out that its directory is an older copy, put back from a backup: a follower has an epoch that
 * this node has begun, in this very term, and does not know. The numbers of a term are drawn, so it may be the higher
 * one, and nobody goes back to a lower epoch. So one more begins above it, in a primary that goes on serving: the log
 * role is taken between two groups, the epoch's record appended and synced, as when a primary opens.
 */
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/role/epochs.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

/* Whoever speaks of an epoch without being believed must not use up the term: this much is left for openings. */
#define TERM_ROOM_LEFT (1u << 20)

static int check_above(const dw_engine *e, uint64_t above) {
  if (!is_primary(e) || e->tenure.fenced || e->trouble.failed_rc)
    return dw_fail(DW_INVALID, "this node is no primary that could begin an epoch");
  if (epoch_term(above) != epoch_term(e->tenure.epoch) || (above & UINT32_MAX) > UINT32_MAX - TERM_ROOM_LEFT)
    return dw_fail(DW_INVALID, "no opening of this primary gets beyond epoch %llu: its own is %llu", (ull)above,
                   (ull)e->tenure.epoch);
  return DW_OK;
}

/* The log role held, not mu. */
static int begin_behind(dw_engine *e, uint64_t last, dw_lsn commit) {
  uint32_t draw = 0;
  int rc = e->env->ops->random(e->env, &draw, sizeof draw);
  uint64_t epoch = epoch_next_opening(last, draw);
  if (rc == DW_OK) rc = role_save(e, epoch, false);
  return rc ? rc : epoch_start(e, epoch, EPOCH_OPENED, commit);
}

int engine_begin_above(dw_engine *e, uint64_t above) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  int rc = check_above(e, above);
  if (rc == DW_OK && !e->threads && e->writers.log_busy)
    rc = dw_fail(DW_LOCKED, "a step of the engine is under way: try again");
  if (rc == DW_OK && e->tenure.epoch <= above) {
    log_role_take(e);
    rc = check_above(e, above); /* a good while may have passed */
    const dw_lsn commit = e->gate.commit;
    const uint64_t taken = epochs_last_taken(e);
    const bool begins = rc == DW_OK && e->tenure.epoch <= above;
    pthread_mutex_unlock(&e->mu);
    if (begins) rc = begin_behind(e, above > taken ? above : taken, commit);
    pthread_mutex_lock(&e->mu);
    if (begins && rc) role_not_begun(e, rc, &done);
    if (begins && rc == DW_OK && e->rops) e->rops->log_grew(e->rctx, true);
    if (begins && rc == DW_OK)
      engine_log(
          e, DW_LOG_WARN,
          "epoch %llu begins: a follower has epoch %llu, which this node began and does not know. This directory "
          "is an older copy, what was written since is not here",
          (ull)e->tenure.epoch, (ull)above);
    log_role_release(e);
  }
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
  return rc;
}
