/* See delay_run.h. While the log has unapplied commits, the maintenance job checks the clock every 50 ms, and wakes
 * the applier when the block at which it stopped is due. So even a busy follower applies few, large batches.
 *
 * The log needs no special retention, because what the store has not persisted is never trimmed (retention.h).
 *
 * A thread that changes the hold or DIR/DELAY holds the apply role, so nothing is applied between checking the
 * applied position and setting the hold. */
#include "engine/apply/delay_run.h"

#include <stdio.h>

#include "engine/apply/apply.h"
#include "engine/clock/cluster_time.h"
#include "engine/commit/pipeline.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/lifecycle/applied_lsn_file.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

#define MS 1000000u

typedef unsigned long long ull;

static bool lags(const dw_engine *e) {
  return e->opt.apply_delay_ms && !is_primary(e);
}

/* Requires mu, except at open. */
static void read_clocks(dw_engine *e) {
  const uint64_t mono = engine_now_ns(e);
  const uint64_t log_ns = cluster_time_of_primary(e, mono);
  delay_tick(&e->delay.machine, log_ns, e->env->ops->wall_ns(e->env), mono);
}

static void show_time(dw_engine *e) {
  atomic_store_explicit(&e->delay.shown_ms, e->delay.machine.shown_ns / MS, memory_order_relaxed);
}

/* Resets the state machine for a new store. A store records its time only approximately. */
static void take_store(dw_engine *e) {
  const uint64_t most = e->stored_time || !e->applied.lsn ? e->stored_time : cluster_time_last(e);
  const uint64_t least = e->stored_time > STORE_TIME_AHEAD_NS ? e->stored_time - STORE_TIME_AHEAD_NS : 0;
  delay_replaced(&e->delay.machine, e->applied.lsn, least, most);
  show_time(e);
}

void delay_publish_applied(dw_engine *e, const struct wal_pos *applied, const struct delay_part *part) {
  const struct wal_pos at = {part->lsn ? part->lsn : applied->lsn, applied->epoch, applied->chain};
  (void)applied_lsn_file_write(e->env, e->lock,
                               &at); /* on failure readers find an earlier position, which is also valid */
  e->delay.note_is_old = false;
}

/* Writes DIR/DELAY, or removes it if `wanted` is false. Requires the apply role; mu must not be held. */
static int save_delay_file(dw_engine *e, bool wanted, const dw_hold *hold) {
  const struct delay_file note = {e->opt.apply_delay_ms, *hold};
  disk_begin(e, DISK_APPLY);
  const int rc = delay_file_save(e->env, e->dir, wanted ? &note : NULL);
  disk_end(e, DISK_APPLY);
  if (rc == DW_OK) e->delay.noted = wanted;
  return rc;
}

/* ---- opening ---------------------------------------------------------------------------------- */

static int refuse_held(const dw_engine *e, const char *how) {
  return dw_fail(DW_INVALID,
                 "%s is a delayed follower that is held at %s, and opening it %s would apply its whole log. Open it as "
                 "a follower with --apply-delay, or release the hold (dabbawal hold %s --release). Nothing was changed",
                 e->dir, delay_hold_text(&e->delay.machine.hold).text, how, e->dir);
}

int delay_open(dw_engine *e, bool noted) {
  struct delay *d = &e->delay.machine;
  struct delay_file note = {0};
  const int rc = noted ? delay_file_load(e->env, e->dir, &note) : DW_OK;
  if (rc) return rc;
  *d = (struct delay){.delay_ns = e->opt.apply_delay_ms * MS, .hold = note.hold, .lifted = is_primary(e)};
  if (d->hold.kind && !d->delay_ns) return refuse_held(e, "without a delay");
  /* with peers, the epoch history decides the role later */
  if (d->hold.kind && d->lifted && !e->opt.peers) return refuse_held(e, "as a primary");
  if (noted && !d->delay_ns)
    engine_log(e, DW_LOG_WARN,
               "this node was a delayed follower but now has no apply delay, so all committed writes are applied");
  e->delay.noted = noted;
  return noted && d->delay_ns && note.delay_ms != e->opt.apply_delay_ms ? save_delay_file(e, true, &d->hold) : DW_OK;
}

/* Returns the time of the block that ends with the store's last commit, or 0 if that block is missing or unreadable. */
static uint64_t time_of_applied(dw_engine *e) {
  struct wal_pos before;
  struct wal_cursor *c;
  struct wal_block *b;
  uint64_t time = 0;
  if (!e->applied.lsn || wal_boundary_at_most(e->wal, e->applied.epoch, e->applied.lsn - 1, &before) ||
      wal_cursor_open(e->wal, &before, &c))
    return 0;
  if (wal_cursor_next(c, e->applied.lsn, &b) == DW_OK) {
    time = b->h.wall_ns;
    wal_block_unref(b);
  }
  wal_cursor_close(c);
  return time;
}

/* Returns the applied LSN that the previous run published (applied_lsn_file.h), or 0 if it does not belong to this
 * log. */
static dw_lsn shown_before(dw_engine *e) {
  struct wal_pos noted, ours;
  if (!applied_lsn_file_read(e->env, e->dir, &noted) || noted.lsn <= e->applied.lsn) return 0;
  const bool found = wal_boundary_at_most(e->wal, noted.epoch, noted.lsn, &ours) == DW_OK;
  return found && hash128_eq(&ours.chain, &noted.chain) ? noted.lsn : 0;
}

int delay_before_replay(dw_engine *e, dw_lsn *commit) {
  struct delay *d = &e->delay.machine;
  const struct delay_part *part = &e->delay.part;
  d->lifted = is_primary(e);
  if (d->lifted && d->hold.kind) return refuse_held(e, "as a primary");
  const int rc = delay_part_load(e->store->store, e->applied.lsn, &e->delay.part);
  if (part->end.lsn > *commit) *commit = part->end.lsn;
  if (rc || !d->delay_ns) return rc;
  take_store(e);
  delay_applied(d, part->lsn, part->lsn ? part->time : time_of_applied(e));
  show_time(e);
  d->shown_before = shown_before(e);
  read_clocks(e);
  return DW_OK;
}

int delay_after_open(dw_engine *e) {
  const struct delay *d = &e->delay.machine;
  if (delay_lags(d))
    engine_log(e, d->hold.kind ? DW_LOG_WARN : DW_LOG_INFO,
               "this node is a delayed follower: it applies commits %.10g s after their commit time%s%s; its failover "
               "priority is %u",
               (double)d->delay_ns / 1e9, d->hold.kind ? ", and it is held at " : "",
               d->hold.kind ? delay_hold_text(&d->hold).text : "", engine_priority(e));
  if (delay_lags(d) && shown_lsn(e) >= d->shown_before) delay_publish_applied(e, &e->applied, &e->delay.part);
  return e->delay.noted == delay_lags(d) ? DW_OK : save_delay_file(e, delay_lags(d), &d->hold);
}

/* ---- running ---------------------------------------------------------------------------------- */

/* Rewrites the state files after a demotion, a failed promotion or a checkpoint. Requires mu, and releases it
 * meanwhile. */
REQUIRES_MU static void rewrite_state_files(dw_engine *e) {
  const dw_hold hold = e->delay.machine.hold;
  apply_role_take(e);
  engine_unlock(e);
  delay_publish_applied(e, &e->applied, &e->delay.part);
  const int rc = e->delay.noted ? DW_OK : save_delay_file(e, true, &hold);
  if (rc && !e->delay.note_failed)
    engine_log(e, DW_LOG_WARN, "cannot write the DELAY file that marks this node as a delayed follower; will retry: %s",
               dw_last_error());
  e->delay.note_failed = rc != DW_OK;
  engine_lock(e);
  apply_role_release(e);
}

void delay_step(dw_engine *e) {
  const struct delay *d = &e->delay.machine;
  if (!lags(e)) return;
  engine_lock(e);
  if (!e->apply_busy && (!e->delay.noted || e->delay.note_is_old) && delay_lags(d)) rewrite_state_files(e);
  read_clocks(e);
  if (pipeline_can_apply(e)) background_apply(e);
  if (!e->delay.reached_logged && delay_hold_reached(d, e->gate.commit)) {
    e->delay.reached_logged = true;
    engine_log(e, DW_LOG_WARN,
               "this delayed follower has reached its hold at %s and stopped applying after LSN %llu. Its log grows "
               "until the hold is released",
               delay_hold_text(&d->hold).text, (ull)d->shown_lsn);
  }
  engine_unlock(e);
}

void delay_batch_applied(dw_engine *e, uint64_t time, const struct delay_part *part) {
  if (part)
    e->delay.part = *part;
  else if (e->delay.part.lsn && e->delay.part.lsn <= e->applied.lsn)
    e->delay.part = (struct delay_part){0};
  if (!e->opt.apply_delay_ms) return;
  delay_applied(&e->delay.machine, shown_lsn(e), time);
  show_time(e);
}

void engine_primary_answered(dw_engine *e, uint64_t wall_ns, uint64_t round_trip_ns) {
  if (!e->opt.apply_delay_ms) return;
  engine_lock(e);
  const uint64_t mono = engine_now_ns(e);
  if (mono > round_trip_ns) e->delay.heard_ns = mono - round_trip_ns;
  delay_heard(&e->delay.machine, wall_ns, mono);
  engine_unlock(e);
}

uint64_t engine_primary_heard(dw_engine *e) {
  engine_lock(e);
  const uint64_t heard_ns = e->delay.heard_ns;
  engine_unlock(e);
  return heard_ns ? heard_ns : UINT64_MAX;
}

/* Refuses even when all commits are applied, because key expiry is delayed as well. */
int delay_refuse_read(const dw_engine *e, dw_consistency level) {
  if (!lags(e) || (level != DW_BOUNDED && level != DW_STRONG)) return DW_OK;
  return dw_fail(DW_STALE,
                 "this node is a delayed follower (%.10g s behind) and does not serve %s reads; use another node",
                 (double)e->opt.apply_delay_ms / 1e3, level == DW_BOUNDED ? "bounded" : "strong");
}

void delay_status(dw_engine *e, dw_status *s, size_t size) {
  const struct delay *d = &e->delay.machine;
  engine_lock(e);
  if (e->rops && e->rops->delayed) e->rops->delayed(e->rctx, s);
  if (lags(e)) {
    const uint64_t mono = engine_now_ns(e), heard = e->delay.heard_ns;
    read_clocks(e);
    s->apply_delay_ms = e->opt.apply_delay_ms;
    s->applied_time_ms = d->shown_ns / MS;
    if (size >= offsetof(dw_status, applied_time_ns) + sizeof s->applied_time_ns) s->applied_time_ns = d->shown_ns;
    s->delay_short_ms = delay_short_ns(d) / MS;
    s->primary_heard_ms = !heard ? UINT64_MAX : mono > heard ? (mono - heard) / MS : 0;
    s->hold = d->hold;
    s->hold_reached = delay_hold_reached(d, e->gate.commit);
  }
  engine_unlock(e);
}

/* ---- holding ---------------------------------------------------------------------------------- */

/* mu held. */
REQUIRES_MU static int may_hold(const dw_engine *e) {
  if (is_primary(e) || e->delay.machine.lifted)
    return dw_fail(DW_INVALID, "this node is, or is becoming, the primary; only a delayed follower can be held");
  if (!e->opt.apply_delay_ms)
    return dw_fail(DW_INVALID, "this follower has no apply delay; only a follower with --apply-delay can be held");
  if (e->delay.installing)
    return dw_fail(DW_STALE,
                   "too late to set a hold: this node is installing a checkpoint of the primary's current data");
  return e->stopping ? dw_fail(DW_CLOSED, "the engine is closing") : DW_OK;
}

static bool stops_no_later(const struct delay *d, const dw_hold *hold) {
  if (!hold->kind) return false;
  if (!d->hold.kind || (hold->kind == DW_HOLD_LSN && hold->at == d->shown_lsn)) return true;
  return hold->kind == d->hold.kind && hold->at <= d->hold.at;
}

/* `saved` is the result of writing DIR/DELAY. If that failed, a hold that stops no later than the current one still
 * takes effect, because the unwanted commit may be applied soon. Requires mu. */
REQUIRES_MU static int take_hold(dw_engine *e, const dw_hold *hold, int saved) {
  struct delay *d = &e->delay.machine;
  if (saved && !stops_no_later(d, hold))
    return dw_fail_prefix(saved, "cannot save the hold, so it is unchanged, although a restart may load the new one");
  if (hold->kind)
    engine_log(e, DW_LOG_WARN, "hold set: this delayed follower will stop applying at %s%s; it has applied LSN %llu",
               delay_hold_text(hold).text,
               hold->at_once ? ", and applies the commits up to that point without the delay" : "", (ull)d->shown_lsn);
  else if (d->hold.kind)
    engine_log(e, DW_LOG_WARN, "the hold at %s is released; this delayed follower resumes applying commits",
               delay_hold_text(&d->hold).text);
  d->hold = *hold;
  e->delay.reached_logged = false;
  if (!saved) return DW_OK;
  e->delay.noted = false; /* delay_step tries again */
  return dw_fail_prefix(saved, "the hold is in effect, but it could not be saved and would not survive a restart");
}

static int change_hold(dw_engine *e, const dw_hold *asked) {
  dw_hold hold;
  engine_lock(e);
  int rc = may_hold(e);
  if (rc == DW_OK && !e->threads && e->apply_busy)
    rc = dw_fail(DW_LOCKED, "another engine operation is in progress; try again");
  if (rc) {
    engine_unlock(e);
    return rc;
  }
  e->delay.wanted++; /* otherwise an applier with a backlog never releases the role */
  apply_role_take(e);
  e->delay.wanted--;
  if ((rc = may_hold(e)) == DW_OK && (rc = delay_check_hold(&e->delay.machine, asked, &hold)) == DW_OK) {
    e->delay.holding = true;
    engine_unlock(e);
    if (e->delay.note_is_old) delay_publish_applied(e, &e->applied, &e->delay.part);
    rc = save_delay_file(e, true, &hold);
    engine_lock(e);
    e->delay.holding = false;
    rc = take_hold(e, &hold, rc);
  }
  apply_role_release(e);
  engine_unlock(e);
  return rc;
}

int dw_hold_at(dw_engine *e, const dw_hold *hold) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_hold_at", "the engine");
  int rc = engine_ours(e);
  if (rc || (rc = engine_refuse_read_only(e))) return rc;
  const unsigned call = engine_call_begin(e);
  rc = change_hold(e, hold ? hold : &(dw_hold){0});
  engine_call_end(e, call);
  return rc;
}

void delay_apply_due(dw_engine *e) {
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  while (pipeline_can_apply(e)) apply_step(e, &done);
  engine_unlock(e);
  pipeline_wake(&done);
}

/* ---- promotion and checkpoints ---- */

static int refuse_while_held(const dw_engine *e, int rc, const char *what) {
  const dw_hold *hold = &e->delay.machine.hold;
  if (e->delay.holding) return dw_fail(rc, "this delayed follower's hold is being changed, and %s", what);
  if (!hold->kind) return DW_OK;
  return dw_fail(rc, "this delayed follower is held at %s, and %s. Release the hold first (dabbawal hold --release)",
                 delay_hold_text(hold).text, what);
}

bool delay_awaits_checkpoint(const dw_engine *e) {
  const struct delay *d = &e->delay.machine;
  return e->parting.parted && e->gate.written == e->parting.parted_end.lsn && delay_lags(d) && !d->hold.kind;
}

int delay_refuse_promotion(const dw_engine *e) {
  return refuse_while_held(e, DW_INVALID, "a promotion would apply its whole log");
}

void delay_lift(dw_engine *e, bool lifted) {
  if (lifted && delay_lags(&e->delay.machine))
    engine_log(e, DW_LOG_WARN,
               "this delayed follower is being promoted, and applies LSN %llu to %llu now without the delay",
               (ull)shown_lsn(e) + 1, (ull)e->gate.written);
  e->delay.machine.lifted = lifted;
}

int delay_before_epoch(dw_engine *e) {
  return e->delay.noted ? save_delay_file(e, false, &(dw_hold){0}) : DW_OK;
}

static int refuse_install(const dw_engine *e) {
  return refuse_while_held(e, DW_UNSUPPORTED, "a checkpoint would replace its data with the primary's current data");
}

int engine_takes_checkpoint(dw_engine *e) {
  engine_lock(e);
  const int rc = refuse_install(e);
  engine_unlock(e);
  return rc;
}

int delay_install_begin(dw_engine *e) {
  const int rc = refuse_install(e);
  e->delay.installing = rc == DW_OK;
  return rc;
}

void delay_install_end(dw_engine *e, bool installed) {
  e->delay.installing = false;
  if (installed) e->delay.part = (struct delay_part){0};
  if (!installed || !e->opt.apply_delay_ms) return;
  take_store(e);
  e->delay.note_is_old = true; /* the published position may be a higher LSN of another history */
  engine_log(e, DW_LOG_WARN,
             "installing a checkpoint bypassed the apply delay: this node is now at LSN %llu and cannot be held at an "
             "earlier point. The full delay applies again from %s",
             (ull)e->applied.lsn,
             rfc3339_format((e->delay.machine.latest_ns + e->delay.machine.delay_ns) / 1000000000u * 1000000000u).text);
}

int delay_refuse_checkpoint(struct store *copy, const struct wal_pos *pos) {
  struct delay_part part;
  const int rc = delay_part_load(copy, pos->lsn, &part);
  if (rc || !part.lsn) return rc;
  return dw_fail(DW_STALE,
                 "cannot create a checkpoint: a hold stopped this node at LSN %llu, inside the block of LSN %llu to "
                 "%llu. The node must first apply that whole block",
                 (ull)part.lsn, (ull)pos->lsn + 1, (ull)part.end.lsn);
}
