/* What no writer does in its own thread: jobs for the crew (thread_pool.h), so an engine at rest has no threads.
 *
 *   log     logs groups whose first request is asynchronous
 *   apply   applies commits when no blocking writer does, which is always the case on a follower. It hands a large
 *           backlog to a low-priority thread (far_behind.h), and logs small groups that it can apply at once
 *   tick    time-outs of asynchronous requests, semi-sync deadlines, samples for lag
 *   maint   background sync of OS-durable writes, next segments, room on the disk (disk_space.c), the store's health,
 *           reservations whose time is over (reservations_expire.c), commits whose delay is (delay_run.c)
 *   scrub   checks old segments, repairs damaged ones (scrub_run.c); counts keys (key_count.c)
 *   sweep   deletes what has expired, or has no room (sweep.h)
 *
 * The first two stay for a moment where they have found work, for more of it. The others look and go, and say when they
 * have to come again: soon while something happens, else much later, or not before somebody stirs the engine.
 *
 * Without threads (engine_config.threads = false) engine_step does one piece of any of it, in the caller's thread.
 */
#include "engine/core/background.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "engine/apply/apply.h"
#include "engine/clock/clock_file.h"
#include "engine/commit/commit_gate_run.h"
#include "engine/commit/submit/drain.h"
#include "engine/commit/log_step.h"
#include "engine/commit/pipeline.h"
#include "engine/commit/write.h"
#include "engine/commit/submit/write_burst.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/lifecycle/applied_lsn_file.h"
#include "engine/lifecycle/store_reopen.h"
#include "engine/maintenance/disk_space.h"
#include "engine/maintenance/forecast.h"
#include "engine/maintenance/scrub_run.h"
#include "engine/read/key_count.h"
#include "engine/role/known_nodes_run.h"
#include "engine/role/lease_end.h"
#include "engine/role/parting.h"
#include "engine/role/role.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define TICK_BUSY_NS 20000000u
#define TICK_IDLE_NS 100000000u
#define MAINT_NS APPLIED_LSN_FILE_NS
#define STAND_BY_NS 250000000u  /* for more to log or to apply */
#define REST_NS 5000000000u     /* between two looks where nothing happens */
#define GIVE_WAY_NS 1000000000u /* ... but the log holds what has to go as soon as others fill the disk */
#define STORE_POLL_NS 250000000u
#define LAG_SAMPLE_NS 100000000u
#define LONG_LAG_SAMPLE_NS 10000000000ull /* under steady writes, a lag can be measured up to 85 minutes */
#define BACKLOG_NICE 10 /* a tenth of the processor beside a thread that does not give way, if it wants all of it */

/* Wakes the writers that were answered, outside mu. */
static void flush_done(dw_engine *e, struct request_list *done) {
  if (!done->head) return;
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(done);
  pthread_mutex_lock(&e->mu);
}

/* ---- standing by for work ----------------------------------------------------------------------- */

/* mu held. Who is there looks again, too. */
static void call(dw_engine *e, struct standby *s) {
  if (s->there) {
    pthread_cond_signal(&s->cond);
  } else if (e->background.manned) {
    s->there = true;
    thread_pool_schedule(&s->job);
  }
}

void background_log(dw_engine *e) {
  call(e, &e->background.log);
}

void background_apply(dw_engine *e) {
  call(e, &e->background.apply);
}

static pthread_cond_t *call_soon(dw_engine *e, struct standby *s) {
  if (s->there) return &s->cond;
  call(e, s);
  return NULL;
}

pthread_cond_t *background_apply_soon(dw_engine *e) {
  return call_soon(e, &e->background.apply);
}

/* mu held. */
static bool log_job_has_work(const dw_engine *e) {
  return pipeline_can_log(e) && e->writers.queue.head->fn;
}

/* A small group that waits for neither a sync nor a follower can be applied as soon as it is appended. If the apply job
 * has nothing else to do, it logs that group itself, which saves a thread switch. mu held. */
static bool apply_job_may_log(const dw_engine *e) {
  const struct writers *w = &e->writers;
  if (e->apply_busy || e->applied.lsn < e->gate.written || w->pending.head || w->lingering.head || w->answers.head ||
      w->delivering || w->queue.count >= BURST_MAX_COUNT || w->queue.bytes >= BURST_MAX_BYTES)
    return false;
  for (const struct write_request *r = w->queue.head; r; r = r->next)
    if (r->need.mode != DW_ASYNC || r->need.durability != DW_DURABILITY_OS) return false;
  return true;
}

pthread_cond_t *background_log_soon(dw_engine *e) {
  if (!log_job_has_work(e)) return NULL;
  return call_soon(e, apply_job_may_log(e) ? &e->background.apply : &e->background.log);
}

/* Nothing to do. False: nor has there been for a while, so `there` has ended. mu held; dropped and retaken. */
static bool stand_by(dw_engine *e, struct standby *s, bool *waited) {
  if (*waited)
    s->there = false;
  else
    *waited = !env_cond_wait(e->env, &s->cond, &e->mu, engine_now_ns(e) + STAND_BY_NS);
  return s->there;
}

static void log_run(void *arg) {
  dw_engine *e = arg;
  struct request_list done;
  request_list_init(&done);
  bool waited = false;
  pthread_mutex_lock(&e->mu);
  while (!e->closing) {
    if (log_job_has_work(e)) {
      log_step(e, false, &done);
      if (pipeline_can_apply(e) || pipeline_can_log(e)) pipeline_kick(e);
      flush_done(e, &done);
      waited = false;
    } else if (!stand_by(e, &e->background.log, &waited)) {
      break;
    }
  }
  pthread_mutex_unlock(&e->mu);
}

/* Not where a newer epoch is promised: who is promoted, or follows anew, is waited for. What a delayed follower has not
 * applied is no backlog. mu held. */
static bool gives_way(dw_engine *e) {
  if (e->opt.apply_delay_ms) return false;
  if (is_primary(e) || e->node.promised_epoch > e->tenure.epoch) return false;
  uint64_t distance = e->known_commit > e->applied.lsn ? e->known_commit - e->applied.lsn : 0;
  return far_behind(&e->far_behind, e->unapplied_bytes, distance, engine_now_ns(e));
}

/* Of this thread alone, and for good. */
static void lower_priority(void) {
  id_t self = (id_t)gettid(); /* Linux: a thread is a "process" with a priority of its own */
  errno = 0;
  int now = getpriority(PRIO_PROCESS, self);
  if (!errno) (void)setpriority(PRIO_PROCESS, self, now + BACKLOG_NICE); /* a courtesy: without it goes as well */
}

/* Applies a backlog; see far_behind.h. */
static void *backlog_thread(void *arg) {
  dw_engine *e = arg;
  struct request_list done;
  request_list_init(&done);
  store_thread_uncounted();
  lower_priority();
  pthread_mutex_lock(&e->mu);
  while (!e->closing && pipeline_can_apply(e) && gives_way(e)) {
    apply_step(e, &done);
    flush_done(e, &done);
  }
  pthread_mutex_unlock(&e->mu);
  return NULL;
}

/* The apply job stands aside. False: there is no thread to do it. mu held; dropped and retaken. */
static bool apply_backlog(dw_engine *e) {
  pthread_t t;
  pthread_mutex_unlock(&e->mu);
  bool made = thread_start(&t, backlog_thread, e, "dw-backlog") == DW_OK;
  if (made) pthread_join(t, NULL);
  pthread_mutex_lock(&e->mu);
  return made;
}

/* What there is to do, if there is anything. mu held; dropped and retaken. */
static bool apply_some(dw_engine *e, struct request_list *done) {
  if (reopen_due(e)) {
    reopen_step(e);
  } else if (pipeline_can_apply(e)) {
    if (gives_way(e) && apply_backlog(e)) return true;
    if (!pipeline_can_apply(e)) return true;
    apply_step(e, done);
    if (pipeline_can_log(e)) pipeline_kick(e);
    flush_done(e, done);
    pipeline_deliver(e);
  } else if (e->writers.answers.head && !e->writers.delivering) {
    pipeline_deliver(e);
  } else if (log_job_has_work(e) && apply_job_may_log(e)) {
    log_step(e, false, done);
    if (pipeline_can_log(e)) pipeline_kick(e);
    flush_done(e, done);
  } else {
    if (log_job_has_work(e)) background_log(e); /* the queue has changed since background_log_soon chose this job */
    return false;
  }
  return true;
}

static void apply_run(void *arg) {
  dw_engine *e = arg;
  struct request_list done;
  request_list_init(&done);
  bool waited = false;
  pthread_mutex_lock(&e->mu);
  while (!e->closing) {
    if (apply_some(e, &done))
      waited = false;
    else if (!stand_by(e, &e->background.apply, &waited))
      break;
  }
  pthread_mutex_unlock(&e->mu);
}

/* ---- looking now and then ----------------------------------------------------------------------- */

void background_stir(dw_engine *e) {
  const unsigned rested = atomic_exchange(&e->background.rests, 0);
  if (rested & BACKGROUND_TICK) thread_pool_schedule(&e->background.tick);
  if (rested & BACKGROUND_MAINT) thread_pool_schedule(&e->background.maint);
}

void background_scrub(dw_engine *e) {
  if (e->background.scrub.run) thread_pool_schedule(&e->background.scrub);
}

/* When a job is to look again. Only the second look that finds nothing is the last one for a while: what begins without
 * mu may have missed the first. */
static uint64_t next_look(dw_engine *e, unsigned who, bool quiet, uint64_t soon, uint64_t late) {
  if (!quiet) atomic_fetch_and(&e->background.rests, ~who);
  return quiet && atomic_fetch_or(&e->background.rests, who) & who ? late : soon;
}

/* Nobody else does: whoever called the disk waits for it. mu held. */
static void say_hang(dw_engine *e) {
  char why[160] = "";
  bool hangs = disk_hangs_now(e, why, sizeof why);
  if (hangs && !e->trouble.disk_hung) engine_log(e, DW_LOG_ERROR, "%s", why);
  if (!hangs && e->trouble.disk_hung) engine_log(e, DW_LOG_WARN, "the disk is responding again");
  e->trouble.disk_hung = hangs;
}

static enum commit_activity log_activity(const dw_engine *e) {
  if (!e->writers.log_busy) return COMMIT_IDLE;
  if (disk_call_runs(&e->disk, DISK_APPEND)) return COMMIT_APPENDING;
  return disk_call_runs(&e->disk, DISK_SYNC) ? COMMIT_SYNCING : COMMIT_EVALUATING;
}

static enum commit_activity queue_activity(dw_engine *e) {
  const struct write_request *first = e->writers.queue.head;
  if (!first) return COMMIT_IDLE;
  if (e->tenure.paused_until_ns) return COMMIT_PAUSED;
  if (e->writers.held_back) return COMMIT_AWAITING_EVICTION;
  return e->writers.lingering.head || e->tenure.followers_due_ns ? COMMIT_AWAITING_FOLLOWERS : COMMIT_QUEUED;
}

struct commit_stall background_check_stall(dw_engine *e) {
  const struct writers *w = &e->writers;
  struct stage_sample now[COMMIT_STAGES] = {0};
  if (is_primary(e) && !e->tenure.fenced && !e->trouble.failed_rc) {
    now[STAGE_LOG] = (struct stage_sample){log_activity(e), w->group};
    if (e->applied.lsn < e->gate.commit) now[STAGE_APPLY] = (struct stage_sample){COMMIT_APPLYING, e->applied.lsn};
    if (w->delivering) now[STAGE_CALLBACKS] = (struct stage_sample){COMMIT_CALLING_BACK, w->deliveries};
    if (e->gate.count)
      now[STAGE_GATE] = (struct stage_sample){
          e->awaited_lsn > e->gate.commit ? COMMIT_AWAITING_FOLLOWERS : COMMIT_SYNCING, e->gate.commit};
    now[STAGE_QUEUE] = (struct stage_sample){queue_activity(e), w->group};
  }
  return commit_watchdog_check(&e->trouble.commit_watchdog, now, engine_now_ns(e));
}

/* Requires mu. */
static void log_stall(dw_engine *e) {
  const struct commit_stall stall = background_check_stall(e);
  if (stall.doing == e->trouble.stall_logged) return;
  e->trouble.stall_logged = stall.doing;
  if (stall.doing)
    engine_log(e, DW_LOG_WARN, "%s", commit_stall_text(&stall).text);
  else
    engine_log(e, DW_LOG_INFO, "writes are no longer stalled");
}

static void background_tick(dw_engine *e, struct request_list *done) {
  uint64_t now = engine_now_ns(e);
  say_hang(e);
  commit_log_reached(e, 0, 0, now);
  pipeline_advance(e);
  pipeline_complete(e, done);
  write_time_outs(e, now, done);
  commit_release_in_doubt(e, now);
  if (e->stopping) pipeline_fail_all(e, DW_CLOSED, "the engine is closing", done);
  forecast_tick(e, now);
  role_expire_pause(e, now);
  log_stall(e);
  struct lag_sample *last = &e->lag[(e->next_lag + LAG_SAMPLES - 1) % LAG_SAMPLES];
  if (now - last->at_ns >= LAG_SAMPLE_NS && e->gate.commit != last->commit) {
    e->lag[e->next_lag] = (struct lag_sample){now, e->gate.commit};
    e->next_lag = (e->next_lag + 1) % LAG_SAMPLES;
    if (now - e->long_lag[(e->next_long_lag + LAG_SAMPLES - 1) % LAG_SAMPLES].at_ns >= LONG_LAG_SAMPLE_NS) {
      e->long_lag[e->next_long_lag] = (struct lag_sample){now, e->gate.commit};
      e->next_long_lag = (e->next_long_lag + 1) % LAG_SAMPLES;
    }
  }
  pipeline_kick(e);
}

/* Has time anything to end here? mu held. */
static bool tick_quiet(const dw_engine *e) {
  const struct lag_sample *last = &e->lag[(e->next_lag + LAG_SAMPLES - 1) % LAG_SAMPLES];
  return !e->writers.log_busy && !e->apply_busy && !e->log_users.maint_busy && !e->tenure.paused_until_ns &&
         !e->stopping && !e->trouble.disk_hung && !e->gate.degraded_pairs && last->commit == e->gate.commit &&
         !disk_call_in_progress(&e->disk) && commit_watchdog_idle(&e->trouble.commit_watchdog);
}

static void tick_run(void *arg) {
  dw_engine *e = arg;
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  background_tick(e, &done);
  flush_done(e, &done);
  pipeline_deliver_once(e); /* where the apply job is held up by the store */
  const bool busy = e->gate.count || e->writers.queue.head || e->writers.pending.head || e->writers.lingering.head ||
                    e->writers.answers.head || e->writers.lock_waits.list.head;
  const uint64_t soon = engine_now_ns(e) + (busy ? TICK_BUSY_NS : TICK_IDLE_NS);
  const uint64_t next = next_look(e, BACKGROUND_TICK, !busy && tick_quiet(e), soon, UINT64_MAX);
  pthread_mutex_unlock(&e->mu);
  thread_pool_schedule_at(&e->background.tick, e->env, next);
}

/* fdatasync of what OS-durable writes left to the kernel. */
static void sync_if_due(dw_engine *e) {
  uint64_t now = engine_now_ns(e);
  if (now - e->background.last_sync_ns < e->tuned.sync_interval_ms * 1000000ull) return;
  disk_call_begin(&e->disk, DISK_BACKGROUND_SYNC, now); /* stirs nobody: at rest there is nothing to sync */
  int rc = wal_sync(e->wal, NULL);
  disk_end(e, DISK_BACKGROUND_SYNC);
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  e->background.last_sync_ns = now;
  commit_sync_finished(e, rc, &done);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
}

/* After a background error of the store: does it take writes? Nobody would learn that it does not before the next one,
 * and until then this node looks well and gives no follower a checkpoint. So one is tried that changes nothing: the
 * marker once more, by whoever holds the apply role, us. Where commits wait to be applied the applier finds out by
 * itself. mu held; dropped and retaken. */
static void try_store(dw_engine *e, struct store *store, const struct store_health *health) {
  if (health->background_errors <= e->trouble.errors_outlived || health->write_stopped || !e->wal || e->apply_busy ||
      e->trouble.failed_rc || (e->applied.lsn < e->gate.commit && delay_lets_apply(&e->delay.machine)))
    return;
  apply_role_take(e);
  pthread_mutex_unlock(&e->mu);
  struct wal_pos at;
  int rc = store->ops->marker(store, false, &at);
  if (rc == DW_OK) rc = store->ops->write(store, NULL, 0, NULL, 0, &at);
  rc = disk_space_refused(e, rc, false);
  pthread_mutex_lock(&e->mu);
  if (rc == DW_OK) {
    e->trouble.errors_outlived = health->background_errors;
    apply_works(e);
  } else {
    apply_refused(e, rc);
  }
  apply_role_release(e);
}

static void poll_store(dw_engine *e, bool has_log) {
  struct store_ref *ref = store_ref_get(e);
  struct store_health health = {0};
  struct wal_pos persisted = {0};
  ref->store->ops->health(ref->store, &health);
  int rc = ref->store->ops->marker(ref->store, true, &persisted);
  pthread_mutex_lock(&e->mu);
  if (health.background_errors > e->trouble.health.background_errors)
    engine_log(e, DW_LOG_ERROR, "the key-value store (RocksDB) reported a background error (%llu so far)",
               (unsigned long long)health.background_errors);
  if (health.write_stopped && !e->trouble.health.write_stopped)
    engine_log(e, DW_LOG_WARN,
               "the key-value store (RocksDB) has stalled writes until its flushes and compactions catch up; commits "
               "are waiting");
  e->trouble.health = health;
  conditional_writes_trim(e, engine_now_ns(e));
  if (rc == DW_OK) e->persisted_lsn = persisted.lsn;
  if (e->trouble.store_error_rc) { /* try again; the apply leader reports if it still fails */
    e->trouble.store_retry = true;
    pipeline_kick(e);
    pipeline_moved(e);
  }
  try_store(e, ref->store, &health);
  if (reopen_due(e)) background_apply(e);
  const struct wal_pos *keep = reopen_keeps_log(e);
  if (keep && keep->lsn <= persisted.lsn) persisted = *keep;
  disk_space_clear_crowded(e);
  pthread_mutex_unlock(&e->mu);
  if (has_log && rc == DW_OK) disk_space_step(e, ref->store, &health, &persisted);
  store_ref_put(ref);
}

/* For who opens the directory beside us; applied_lsn_file.h. A primary's commits that wait for nobody need no note:
 * they stand in the log. A delayed follower's applier writes it itself. */
static void note_applied(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  const struct wal_pos at = e->applied;
  const bool said = delay_lags(&e->delay.machine) || (is_primary(e) && e->background.noted.lsn >= e->awaited_lsn &&
                                                      e->background.noted.lsn >= e->tenure.recovered_lsn);
  pthread_mutex_unlock(&e->mu);
  if (said || hash128_eq(&at.chain, &e->background.noted.chain)) return;
  disk_begin(e, DISK_TOUCH);
  if (applied_lsn_file_write(e->env, e->lock, &at) == DW_OK) e->background.noted = at; /* else the next time */
  disk_end(e, DISK_TOUCH);
}

void background_maintain(dw_engine *e, bool has_log) {
  if (has_log) {
    sync_if_due(e);
    disk_space_prepare_segment(e);
  }
  delay_step(e);
  note_applied(e);
  clock_file_save(e, false);
  uint64_t now = engine_now_ns(e);
  if (now - e->background.last_poll_ns >= STORE_POLL_NS) {
    e->background.last_poll_ns = now;
    poll_store(e, has_log);
    parting_notice_deletions(e);
  }
  known_save(e, false);
  EACH_MODULE(m) if (m->maintain) m->maintain(e, has_log);
  lease_touch_disk(e);
}

/* Nothing has come since the last look, and nothing is left to be done soon. mu held. */
static bool maint_quiet(dw_engine *e) {
  struct background *b = &e->background;
  const bool grown = b->quiet_lsn != e->gate.written;
  b->quiet_lsn = e->gate.written;
  if (grown || e->log_users.installing || e->writers.log_busy || e->writers.queue.head ||
      e->applied.lsn < e->gate.written)
    return false;
  if (e->trouble.store_error_rc || reopen_keeps_log(e) || e->trouble.health.write_stopped ||
      e->trouble.health.delayed_write_rate)
    return false;
  if (known_unsaved(e)) return false;
  if (!e->wal || e->trouble.failed_rc) return true;
  const bool busy = disk_space_busy(e, REST_NS);
  struct wal_stat st;
  wal_stat(e->wal, &st);
  return !busy && st.durable_lsn >= st.end.lsn;
}

static uint64_t maint_next(dw_engine *e) {
  const uint64_t now = engine_now_ns(e), sync = e->background.last_sync_ns + e->tuned.sync_interval_ms * 1000000ull;
  const bool syncs = e->wal && !e->log_users.installing && !e->trouble.failed_rc, yields = disk_space_can_shrink_log(e);
  const uint64_t soon = syncs && sync < now + MAINT_NS ? sync : now + MAINT_NS;
  const uint64_t every = yields ? GIVE_WAY_NS : REST_NS, touch = lease_next_touch(e);
  uint64_t due = UINT64_MAX;
  EACH_MODULE(m) if (m->maintain_due_ns) due = least(due, m->maintain_due_ns(e));
  uint64_t late = now - now % every + every; /* all engines at once */
  if (touch < late) late = touch;
  if (due < late) late = due > soon ? due : soon;
  return next_look(e, BACKGROUND_MAINT, maint_quiet(e), soon, late);
}

static void maint_run(void *arg) {
  dw_engine *e = arg;
  pthread_mutex_lock(&e->mu);
  if (!e->log_users.installing && !e->closing) {
    e->log_users.maint_busy = true;
    bool has_log = e->wal != NULL; /* a follower without a cluster gets it from another thread */
    pthread_mutex_unlock(&e->mu);
    background_maintain(e, has_log);
    pthread_mutex_lock(&e->mu);
    e->log_users.maint_busy = false;
    pipeline_moved(e);
  }
  const uint64_t next = maint_next(e);
  uint64_t count = key_count_next(e);
  EACH_MODULE(m) if (m->scan_due_ns) count = least(count, m->scan_due_ns(e));
  pthread_mutex_unlock(&e->mu);
  thread_pool_schedule_at(&e->background.scrub, e->env, count);
  thread_pool_schedule_at(&e->background.maint, e->env, next);
  sweep_wake(e);
}

/* ---- all of them -------------------------------------------------------------------------------- */

int background_start(dw_engine *e) {
  struct background *b = &e->background;
  int rc = thread_pool_acquire(store_thread_uncounted);
  if (rc) return rc;
  b->log.job = (struct thread_pool_job){.run = log_run, .arg = e};
  b->apply.job = (struct thread_pool_job){.run = apply_run, .arg = e};
  b->tick = (struct thread_pool_job){.run = tick_run, .arg = e};
  b->maint = (struct thread_pool_job){.run = maint_run, .arg = e};
  b->scrub = (struct thread_pool_job){.run = scrub_run, .arg = e};
  b->sweep = (struct thread_pool_job){.run = sweep_run, .arg = e};
  pthread_mutex_lock(&e->mu);
  b->manned = true;
  background_log(e);
  background_apply(e);
  pthread_mutex_unlock(&e->mu);
  thread_pool_schedule(&b->scrub);
  thread_pool_schedule(&b->tick);
  thread_pool_schedule(&b->maint);
  return DW_OK;
}

void background_stop(dw_engine *e) {
  struct background *b = &e->background;
  pthread_mutex_lock(&e->mu);
  const bool manned = b->manned;
  b->manned = false;
  pthread_cond_broadcast(&b->log.cond);
  pthread_cond_broadcast(&b->apply.cond);
  pthread_mutex_unlock(&e->mu);
  if (!manned) return;
  struct thread_pool_job *jobs[] = {&b->log.job, &b->apply.job, &b->tick, &b->maint, &b->scrub, &b->sweep};
  for (size_t i = 0; i < sizeof jobs / sizeof *jobs; i++) thread_pool_cancel(jobs[i]);
  thread_pool_release();
}

void engine_tick(dw_engine *e) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  background_tick(e, &done);
  pipeline_deliver(e);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
}

bool engine_step(dw_engine *e) {
  struct request_list done;
  request_list_init(&done);
  bool did = true;
  pthread_mutex_lock(&e->mu);
  if (reopen_due(e)) {
    reopen_step(e);
  } else if (pipeline_can_log(e)) {
    log_step(e, true, &done);
  } else if (pipeline_can_apply(e)) {
    apply_step(e, &done);
  } else {
    background_tick(e, &done);
    pthread_mutex_unlock(&e->mu);
    background_maintain(e, e->wal != NULL);
    EACH_MODULE(m) if (m->scan) m->scan(e);
    sweep_run(e);
    scrub_step(e);
    pthread_mutex_lock(&e->mu);
    did = pipeline_can_log(e) || pipeline_can_apply(e);
  }
  pipeline_deliver(e);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
  return did;
}
