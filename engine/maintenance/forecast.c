/* See forecast.h. */
#include "engine/maintenance/forecast.h"

#include "engine/core/internal.h"
#include "engine/maintenance/disk_space_internal.h"

/* ---- the disk ------------------------------------------------------------------------------- */

void outlook_see_disk(dw_engine *e, uint64_t free_for_log) {
  struct disk_room *r = e->room;
  if (r->in.free == UINT64_MAX || !r->in.total) return;
  r->left = free_for_log + r->share.absent;
  disk_trend_see(&r->trend, r->left, r->in.total, r->looked_ns);
}

void engine_disk_outlook(dw_engine *e, struct disk_outlook *out) {
  const struct disk_room *r = e->room;
  *out = (struct disk_outlook){0};
  pthread_mutex_lock(&e->mu);
  if (r->in.free != UINT64_MAX && r->in.total) {
    const struct trouble *t = &e->trouble;
    const bool store_full = t->store_error_rc == DW_NO_SPACE, full = r->log_refused || store_full;
    *out = (struct disk_outlook){.total_bytes = r->in.total,
                                 .free_bytes = r->in.free,
                                 .left_bytes = full ? 0 : r->left,
                                 .store_bytes = r->in.store_bytes,
                                 .replay_bytes = r->share.log,
                                 .connected_bytes = r->share.connected,
                                 .absent_bytes = r->share.absent,
                                 .full = full,
                                 .only_store_full = store_full && !t->failed_rc && !t->log_damaged && !t->log_newer,
                                 .forecast = disk_trend_foresee(&r->trend)};
  }
  pthread_mutex_unlock(&e->mu);
}

/* ---- writes in doubt -------------------------------------------------------------------------- */

/* mu held. */
static struct doubt_outlook look_at_doubt(dw_engine *e, uint64_t now_ns) {
  const dw_lsn answered = e->tenure.doubt_lsn, found = e->tenure.recovered_lsn, commit = e->gate.commit;
  const dw_lsn last = !is_primary(e) ? 0 : answered > found ? answered : found;
  const uint64_t ns = doubt_watch(&e->doubt_watch, e->tenure.epoch, commit, last, now_ns);
  if (last <= commit) return (struct doubt_outlook){0};
  return (struct doubt_outlook){
      .first_lsn = commit + 1, .last_lsn = last, .for_ms = ns / 1000000, .since_open = found > commit};
}

void outlook_tick(dw_engine *e, uint64_t now_ns) {
  (void)look_at_doubt(e, now_ns);
}

void engine_doubt_outlook(dw_engine *e, struct doubt_outlook *out) {
  pthread_mutex_lock(&e->mu);
  *out = look_at_doubt(e, engine_now_ns(e));
  pthread_mutex_unlock(&e->mu);
}

/* ---- the applier -------------------------------------------------------------------------- */

bool engine_applier_look(dw_engine *e, struct applier_look *out) {
  if (!e->threads) return false;
  pthread_mutex_lock(&e->mu);
  *out = (struct applier_look){.commit_lsn = e->gate.commit,
                               .applied_lsn = e->applied.lsn,
                               .store_waits = e->trouble.health.write_stopped || e->trouble.health.delayed_write_rate ||
                                              e->trouble.store_error_rc};
  pthread_mutex_unlock(&e->mu);
  return true;
}
