/* The apply leader's step: blocks up to commit_lsn become one store write, with the marker in it.
 *
 * The same code serves a primary's commits, a follower's stream and replay after a crash: it reads blocks through a
 * cursor that stands at the applied boundary (from the log's tail cache in memory when they are fresh, from segment
 * files otherwise), checks their grammar, and hands bodies and marker to the store in one atomic write. So after any
 * crash the store's marker says exactly where to go on.
 *
 * Replay at open has two threads that do the same: read, decompress and check the next batch, make a file for the store
 * of it, wait until the batch before is in the store, and put this one behind it.
 */
#include "engine/apply/apply.h"

#include <assert.h>
#include <stdlib.h>

#include "engine/apply/apply_batch.h"
#include "engine/apply/apply_listeners.h"
#include "engine/commit/pipeline.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/lifecycle/store_reopen.h"
#include "engine/maintenance/disk_space.h"
#include "engine/read/key_count.h"
#include "engine/role/epochs.h"
#include "engine/conditional/wait_table.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

/* The cursor must stand at the applied boundary again: after a failed store write its blocks were consumed. */
static int cursor_reset(dw_engine *e) {
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  return wal_cursor_open(e->wal, &e->applied, &e->apply_cursor);
}

/* What a step did; filled without mu by the apply leader. */
struct apply_result {
  int rc;
  bool again;      /* the store refused, or memory ran out: retried later */
  bool repairable; /* damage in an old segment, and peers to repair it from: waits for the scrub job */
                   /* neither: the log could not be read, fatal */
  struct apply_batch batch;
  struct apply_batch_storage apply_batch_storage;
};

/* Room for the batch's epochs, before the store has them. */
static int reserve_epochs(dw_engine *e, const struct apply_batch *b) {
  if (b->epochs_n == 0) return DW_OK;
  pthread_mutex_lock(&e->mu);
  int rc = epochs_reserve(&e->epochs, b->epochs_n);
  pthread_mutex_unlock(&e->mu);
  return rc;
}

static void apply_once(dw_engine *e, dw_lsn limit, const struct delay *delay, size_t max_bytes, uint64_t start,
                       struct apply_result *out) {
  out->rc = DW_OK;
  out->again = out->repairable = false;
  out->batch = (struct apply_batch){.apply_batch_storage = &out->apply_batch_storage,
                                    .blocks = out->apply_batch_storage.blocks,
                                    .scratch = out->apply_batch_storage.scratch,
                                    .cap = STACK_BLOCKS,
                                    .bodies = out->apply_batch_storage.bodies,
                                    .bodies_cap = STACK_BODIES};
  if (!e->apply_cursor) out->rc = cursor_reset(e);
  if (out->rc == DW_OK)
    out->rc = apply_batch_collect(e->wal, &e->apply_cursor, &out->batch, &e->applied, limit, delay, max_bytes,
                                  e->store->store);
  /* After a power cut the log has to have the rest of what the store has a part of. */
  if (out->rc == DW_OK && out->batch.part.lsn) out->rc = wal_sync(e->wal, NULL);
  if (out->rc == DW_OK) out->rc = reserve_epochs(e, &out->batch);
  if (out->rc == DW_OK && out->batch.n) {
    apply_batch_time(&out->batch, e->stored_time);
    /* A follower's batches may be large, and nobody waits for them. */
    if (is_primary(e)) disk_begin_at(e, DISK_APPLY, start);
    if (out->batch.newer.users) atomic_fetch_add(&e->users_changes, 1);
    out->rc = apply_batch_write(e->store->store, &out->batch);
    if (out->batch.newer.users) atomic_fetch_add(&e->users_changes, 1);
    disk_end(e, DISK_APPLY);
    out->again = out->rc != DW_OK;
    if (out->rc == DW_OK && delay_lags(delay)) delay_publish_applied(e, &out->batch.end, &out->batch.part);
    if (out->rc == DW_OK && is_primary(e)) sweep_applied(e, out->batch.bodies, out->batch.bodies_n);
    if (out->rc == DW_OK && engine_features(e) | out->batch.newer.features) /* only collections are waited for */
      wait_table_tell(waiting_readers(e), out->batch.bodies, out->batch.bodies_n);
    if (out->rc == DW_OK) apply_listeners_tell(e, &out->batch);
  }
  if (out->rc == DW_OK) return;
  if (out->rc == DW_NO_MEMORY) out->again = true;
  out->repairable = (out->rc == DW_CORRUPT || out->rc == DW_IO) && !out->again && e->source &&
                    (e->source->count || engine_has_peers(e)) && e->threads && wal_met_damage_is_old(e->wal);
  /* Keep this thread's message: closing the cursor may overwrite it. */
  const struct dw_message why = dw_error_keep();
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  dw_fail_again(out->rc, &why);
}

static void publish_format(dw_engine *e, uint32_t features) {
  const uint64_t tag = store_value_tag(e->store->store);
  atomic_store_explicit(&e->value_tag, tag, memory_order_relaxed);
  atomic_store_explicit(&e->features, features, memory_order_release);
  atomic_store_explicit(&e->format, features ? WAL_BLOCK_FEATURED : tag ? BATCH_NEWER_BLOCK : 1, memory_order_release);
}

/* Takes the result over into the engine's state. mu held. */
static void apply_took(dw_engine *e, const struct apply_batch *b) {
  assert(b->end.lsn >= e->applied.lsn);
  assert(b->end.lsn <= e->gate.commit); /* only the holder of the apply role lowers the commit LSN */
  /* First: a thread that saw the upgrade's LSN applied with the old format would start a second upgrade. */
  if (b->newer.tag) publish_format(e, engine_features(e) | b->newer.features);
  if (b->newer.rules || (b->newer.users && write_rules_in_use(&e->write_rules)))
    write_rules_invalidate(&e->write_rules);
  e->applied = b->end;
  delay_batch_applied(e, b->commit_time, b->part.lsn ? &b->part : NULL);
  applied_show(e);
  wal_applied(e->wal, b->end.lsn);
  e->unapplied_bytes -= b->stored_bytes < e->unapplied_bytes ? b->stored_bytes : e->unapplied_bytes;
  for (size_t i = 0; i < b->epochs_n; i++) epochs_add(&e->epochs, &b->epochs[i]);
  if (b->upto) e->stored_time = b->upto;
  if (b->newer.flushes) key_count_expire(e);
}

void format_shown(dw_engine *e) {
  if ((engine_features(e) | e->store->store->features) & e->write_rules.feature)
    write_rules_invalidate(&e->write_rules);
  publish_format(e, e->store->store->features);
}

void apply_works(dw_engine *e) {
  if (e->trouble.store_error_rc) reopen_works(e);
  e->trouble.store_error_rc = DW_OK;
  if (!e->trouble.failed_rc) e->trouble.failed[0] = '\0';
}

void apply_refused(dw_engine *e, int rc) {
  bool first = !e->trouble.store_error_rc, passes = rc == DW_NO_SPACE || rc == DW_NO_MEMORY;
  e->trouble.store_error_rc = rc;
  if (!e->trouble.failed_rc) dw_error_copy(e->trouble.failed, sizeof e->trouble.failed);
  if (!first || rc == DW_CLOSED)
    return; /* closed: the process exits, and nobody has to know that this goes no further */
  reopen_refused(e);
  engine_log(e, DW_LOG_ERROR, "applying commits to the store stopped before LSN %llu; will retry%s: %s",
             (unsigned long long)e->applied.lsn + 1, passes ? "" : " and reopen the store if necessary",
             e->trouble.failed);
}

void apply_newer_release(dw_engine *e) {
  e->trouble.log_newer = true;
  dw_error_copy(e->trouble.failed, sizeof e->trouble.failed);
  engine_log(e, DW_LOG_ERROR,
             "this node needs a newer release to apply the log from LSN %llu. No data is lost, and reads continue: %s",
             (unsigned long long)e->applied.lsn + 1, e->trouble.failed);
}

void apply_step(dw_engine *e, struct request_list *done) {
  assert(!e->apply_busy);
  e->apply_busy = true;
  dw_lsn limit = e->gate.commit;
  uint64_t start = engine_now_ns(e);
  /* Far behind nobody waits; and after an error it should not cost so much to try again. */
  bool in_bulk = e->far_behind.behind && !is_primary(e) && !e->trouble.store_error_rc;
  size_t max_bytes = in_bulk ? e->memory.replay : APPLY_MAX_BYTES;
  const struct delay delay = e->delay.machine;
  pthread_mutex_unlock(&e->mu);

  struct apply_result result;
  apply_once(e, limit, &delay, max_bytes, start, &result);
  if (result.again) (void)disk_space_refused(e, result.rc, false);
  apply_batch_drop_blocks(&result.batch);

  pthread_mutex_lock(&e->mu);
  e->apply_busy = false;
  /* Cleared after the attempt. If it were cleared before, an attempt that takes longer than the retry interval would
   * find the next retry already due, and its thread would never get to check a deadline. */
  e->trouble.store_retry = false;
  if (result.rc == DW_OK && result.batch.n) {
    apply_took(e, &result.batch);
    if (e->applied.lsn >= limit) e->behind_since_ns = start;
    e->latency_stats.now_ns = engine_now_ns(e);
    if (e->latency_stats.on) latency_add(&e->latency_stats.applies, start, e->latency_stats.now_ns, 1);
    recent_acks_add(&e->recent_acks, &result.batch.asked, e->latency_stats.now_ns);
    apply_works(e);
    pipeline_applied(e, done);
    if (e->rops) e->rops->applied_moved(e->rctx);
  } else if (result.rc && result.again) {
    /* A full disk, no memory or a background error of the store: committed writes wait, new ones are refused before
     * they are logged, the health tick tries again. */
    apply_refused(e, result.rc);
  } else if (result.rc == DW_UNSUPPORTED && !is_primary(e)) {
    apply_newer_release(e);
  } else if (result.repairable) {
    dw_error_copy(e->trouble.failed, sizeof e->trouble.failed);
    engine_log(e, DW_LOG_ERROR, "the log is damaged at LSN %llu; no commits are applied until it is repaired: %s",
               (unsigned long long)e->applied.lsn + 1, e->trouble.failed);
    e->trouble.log_damaged = true;
    background_scrub(e);
  } else if (result.rc) {
    engine_stop(e, result.rc, done);
  }
  if (result.rc == DW_OK && result.batch.stopped) delay_stopped_at(&e->delay.machine, &result.batch.next);
  pipeline_moved(e); /* readers, and whoever waits for the role */
  free(result.batch.epochs);
}

void apply_role_take(dw_engine *e) {
  while (e->apply_busy) pipeline_wait_moved(e, UINT64_MAX);
  e->apply_busy = true;
}

void apply_role_release(dw_engine *e) {
  e->apply_busy = false;
  pipeline_kick(e);
  pipeline_moved(e);
}

int apply_to_new_store(dw_engine *e, struct store *to, struct wal_pos *at, const struct wal_pos *end) {
  struct wal_cursor *c;
  int rc = wal_cursor_open(e->wal, at, &c);
  if (rc) return rc;
  const struct delay_part *part = &e->delay.part; /* of the next block: it is shown, too */
  const struct delay up_to_part = {.delay_ns = part->lsn != 0, .hold = {DW_HOLD_LSN, true, part->lsn}};
  const dw_lsn limit = part->lsn ? part->end.lsn : end->lsn;
  while (rc == DW_OK && c && at->lsn < limit) {
    struct apply_batch b = {0};
    rc = apply_batch_collect(e->wal, &c, &b, at, limit, &up_to_part, e->memory.replay, to);
    if (rc == DW_OK && !b.n) break;
    b.upto = e->stored_time; /* of all that is applied */
    if (rc == DW_OK) rc = apply_batch_write(to, &b);
    if (rc == DW_OK) *at = b.end;
    if (rc == DW_OK && atomic_load(&e->stop_asking))
      rc = dw_fail(DW_CLOSED,
                   "log replay was cancelled because a checkpoint is being installed or the engine is closing");
    apply_batch_free(&b);
  }
  if (rc == DW_OK && !hash128_eq(&at->chain, &end->chain))
    rc = dw_fail(DW_CORRUPT,
                 "replaying the log into the reopened store ended at LSN %llu and did not restore the position that "
                 "was applied before the reopen, LSN %llu",
                 (unsigned long long)at->lsn, (unsigned long long)end->lsn);
  const struct dw_message why = dw_error_keep();
  wal_cursor_close(c);
  return dw_fail_again(rc, &why);
}

/* ---- replay at open -------------------------------------------------------------------------- */

struct replay {
  dw_engine *e;
  dw_lsn limit;
  struct delay delay;
  uint64_t batches; /* to be read at most */
  pthread_mutex_t read_mu;
  struct wal_pos from; /* read_mu; what is read ends here */
  uint64_t read;       /* read_mu; batches */
  uint64_t upto;       /* read_mu; what the store will note of times by then */

  pthread_mutex_t mu;
  pthread_cond_t moved;
  uint64_t written; /* batches */
  int rc;           /* nothing is written any more */
  char why[400];    /* messages are a thread's own */
};

/* The next batch and its number; at the end it has no blocks. */
static int replay_read(struct replay *r, struct apply_batch *b, uint64_t *number) {
  *b = (struct apply_batch){0};
  pthread_mutex_lock(&r->read_mu);
  dw_engine *e = r->e;
  int rc = DW_OK;
  if (r->read < r->batches && e->apply_cursor)
    rc = apply_batch_collect(e->wal, &e->apply_cursor, b, &r->from, r->limit, &r->delay, e->memory.replay,
                             e->store->store);
  if (b->n) r->from = b->end;
  apply_batch_time(b, r->upto);
  if (b->upto) r->upto = b->upto;
  *number = r->read++;
  pthread_mutex_unlock(&r->read_mu);
  return rc;
}

static int replay_write(dw_engine *e, const struct apply_batch *b, struct store_file *file) {
  struct store *store = e->store->store;
  assert(b->blocks[0]->h.first_lsn == e->applied.lsn + 1); /* the two threads write in log order */
  int rc = reserve_epochs(e, b);
  if (rc && file) store->ops->drop(file);
  if (rc) return rc;
  if (!file || store->ops->take(store, file, &b->end) != DW_OK) rc = apply_batch_write(store, b);
  if (rc == DW_OK) apply_took(e, b);
  return rc;
}

/* False: nothing is written any more. */
static bool replay_await_turn(struct replay *r, uint64_t number) {
  pthread_mutex_lock(&r->mu);
  while (r->written < number && !r->rc) pthread_cond_wait(&r->moved, &r->mu);
  bool ours = !r->rc;
  pthread_mutex_unlock(&r->mu);
  return ours;
}

static void replay_end_turn(struct replay *r, int rc) {
  pthread_mutex_lock(&r->mu);
  r->written++;
  r->rc = rc;
  if (rc) dw_error_copy(r->why, sizeof r->why);
  pthread_cond_broadcast(&r->moved);
  pthread_mutex_unlock(&r->mu);
}

static void *replay_thread(void *arg) {
  struct replay *r = arg;
  for (bool more = true; more;) {
    struct apply_batch batch;
    uint64_t number;
    int rc = replay_read(r, &batch, &number);
    struct store_file *file = rc == DW_OK && batch.n ? apply_batch_make(r->e->store->store, &batch) : NULL;
    more = rc == DW_OK && batch.n;
    if (replay_await_turn(r, number)) {
      if (more) rc = replay_write(r->e, &batch, file);
      if (more && rc == DW_OK) daemon_hooks_report_replay(r->e, batch.end.lsn, r->limit);
      replay_end_turn(r, rc);
    } else {
      if (file) r->e->store->store->ops->drop(file);
      more = false;
    }
    apply_batch_free(&batch);
  }
  return NULL;
}

int apply_until(dw_engine *e, dw_lsn limit, uint64_t batches) {
  int rc = e->apply_cursor ? DW_OK : cursor_reset(e);
  if (rc || e->applied.lsn >= limit) return rc;
  struct replay r = {.e = e,
                     .limit = limit,
                     .delay = e->delay.machine,
                     .batches = batches,
                     .from = e->applied,
                     .upto = e->stored_time};
  pthread_mutex_init(&r.read_mu, NULL);
  pthread_mutex_init(&r.mu, NULL);
  pthread_cond_init(&r.moved, NULL);
  daemon_hooks_report_replay(e, e->applied.lsn, limit);
  pthread_t other;
  bool two = e->threads && thread_start(&other, replay_thread, &r, "dw-replay") == DW_OK;
  replay_thread(&r);
  if (two) pthread_join(other, NULL);
  pthread_mutex_destroy(&r.read_mu);
  pthread_mutex_destroy(&r.mu);
  pthread_cond_destroy(&r.moved);
  if (r.rc == DW_OK) return DW_OK;
  /* The cursor stands behind what was not written. */
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  return dw_fail(r.rc, "%s", r.why);
}
