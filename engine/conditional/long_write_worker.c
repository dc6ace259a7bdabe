/* What a long write does on its worker (long_write.h): it locks keys, waits for the store, and stages commits. */
#include "engine/admission/admission_run.h"
#include "engine/commit/log_step.h"
#include "engine/commit/pipeline.h"
#include "engine/conditional/long_write_internal.h"
#include "engine/core/c_locale.h"
#include "engine/format/features.h"
#include "wal/base/minmax.h"

#define POLL_NS 5000000u
#define BUFFERED_OP_BYTES 64ull /* the least that an operation takes of the write buffer */
#define OWN_BLOCK_BYTES (256u << 10)

/* ---- locks ----------------------------------------------------------------------------------------- */

bool long_write_begin_reading(struct write_view *v) {
  struct long_writes *l = &v->e->conditional_writes->long_writes;
  pthread_mutex_lock(&l->mu);
  v->worker->needs_restart |= !l->state_is_loaded;
  return l->state_is_loaded;
}

void long_write_end_reading(struct write_view *v) {
  pthread_mutex_unlock(&v->e->conditional_writes->long_writes.mu);
}

static void restart_after(struct long_write *w, dw_token holder, uint64_t wanted_hash) {
  w->needs_restart = true;
  w->awaited = holder;
  w->wanted_hash = wanted_hash;
}

/* Returns the LSN up to which the store must have the log before the locked data is read. */
static dw_lsn last_write(const struct conditional_writes *x, const struct key_lock *lock, const uint8_t *logged_key) {
  if (lock->flags & LOCK_RANGE) return x->end;
  const struct recent_write *c = recent_writes_find(x->logged, logged_key, lock->key.n + 1);
  return c ? c->lsn : recent_writes_floor(x->logged);
}

/* Requires `long_writes.mu`. Sets *busy if a younger write holds the lock. A prepared transaction commits without
 * regard to locks, so the keys that it writes may not even be read. */
static int try_lock(struct conditional_writes *x, struct long_write *w, struct key_lock lock, bool *busy) {
  if (lock.flags & LOCK_RANGE) lock.key = lock.end = (struct slice){0};
  const dw_token *prepared = lock_table_conflict(&x->locks.table, &lock);
  if (prepared) restart_after(w, *prepared, 0);
  if (prepared || lock_set_covers(&w->locks, &lock)) return DW_OK;
  const struct long_write *other = long_write_holding(&x->long_writes, w, &lock);
  if (!other) return lock_set_add(&w->locks, &lock);
  *busy = other->age > w->age;
  if (!*busy) restart_after(w, long_write_token(LONG_WAIT_FOR_LOCK, other->age), key_lock_hash(&lock));
  return DW_OK;
}

/* Waits a moment, unless *lsn is applied. Lowers *lsn if its append has failed. `lsn` is NULL during a wait for a lock.
 * *until_ns is 0 in the first call. */
static int await_progress(struct write_view *v, dw_lsn *lsn, uint64_t *until_ns, const char *what) {
  dw_engine *e = v->e;
  const uint64_t now_ns = engine_now_ns(e);
  if (!*until_ns) *until_ns = now_ns + v->worker->options.timeout_ms * 1000000ull;
  if (now_ns > *until_ns) return dw_fail(DW_TIMEOUT, "nothing was written: timed out waiting for %s", what);
  engine_lock(e);
  if (lsn && !e->writers.log_busy) *lsn = least(*lsn, e->gate.written);
  if (!lsn && v->worker->request && v->worker->request->stream) v->worker->request->stream->was_delayed = true;
  if (!lsn || e->applied.lsn < *lsn) pipeline_wait_moved(e, now_ns + POLL_NS);
  engine_unlock(e);
  return write_view_step(v);
}

static int await_applied(struct write_view *v, dw_lsn lsn) {
  int rc = DW_OK;
  for (uint64_t until_ns = 0; rc == DW_OK && v->e->applied_lsn < lsn;)
    rc = await_progress(v, &lsn, &until_ns, "an earlier write that this one depends on");
  return rc;
}

/* `logged_key` is NULL for a key that is only written. */
static int take_lock(struct write_view *v, const struct key_lock *lock, const uint8_t *logged_key) {
  struct conditional_writes *x = v->e->conditional_writes;
  uint64_t until_ns = 0;
  dw_lsn needed = 0;
  int rc = DW_OK;
  if (v->worker->commits_prepared && ns_is_database(lock->ns)) return write_view_step(v);
  for (bool busy = true; rc == DW_OK && busy;) {
    busy = false;
    if (long_write_begin_reading(v)) rc = try_lock(x, v->worker, *lock, &busy);
    if (logged_key) needed = greatest(v->worker->awaited_lsn, last_write(x, lock, logged_key));
    long_write_end_reading(v);
    if (rc == DW_OK)
      rc = busy ? await_progress(v, NULL, &until_ns, "a long command or script that is using one of the keys")
                : write_view_step(v);
  }
  return rc ? rc : await_applied(v, needed);
}

int long_write_lock(struct write_view *v, const struct key_lock *lock, const uint8_t *logged_key) {
  return lock_set_covers(&v->worker->locks, lock) ? DW_OK : take_lock(v, lock, logged_key);
}

int long_write_await_log(struct write_view *v) {
  (void)long_write_begin_reading(v);
  const dw_lsn end = v->e->conditional_writes->end;
  long_write_end_reading(v);
  return await_applied(v, end);
}

/* The leader then has no operation to check. */
static int lock_written_keys(struct write_view *v, const struct buf *body, size_t at) {
  struct wal_op op;
  int rc = DW_OK;
  while (rc == DW_OK && body_next_op(body->data, body->len, &at, &op) == DW_OK) {
    if (!ns_is_database(op.key[0])) continue;
    const struct key_lock lock = key_lock_of_op(&op);
    rc = take_lock(v, &lock, NULL);
  }
  return rc;
}

/* ---- time ------------------------------------------------------------------------------------------ */

uint64_t long_write_expiry_ms(const struct write_view *v) {
  return write_view_now_ms(v) + v->worker->allowed_ms;
}

void long_write_note_deadline(struct write_view *v, uint64_t deadline_ms) {
  struct long_write *w = v->worker;
  if (deadline_passed(deadline_ms, long_write_expiry_ms(v)))
    w->last_hidden_ms = greatest(w->last_hidden_ms, deadline_ms);
  else
    w->first_deadline_ms = earlier_expiry(w->first_deadline_ms, deadline_ms);
}

/* It may return earlier. */
static int pause_until(struct write_view *v, uint64_t until_ns) {
  engine_lock(v->e);
  pipeline_wait_moved(v->e, least(until_ns, engine_now_ns(v->e) + POLL_NS));
  engine_unlock(v->e);
  return write_view_step(v);
}

/* The wall clock may run slightly slower than the monotonic one. */
static int await_hidden_keys(struct write_view *v) {
  const uint64_t began_ms = write_view_now_ms(v), hidden_ms = v->worker->last_hidden_ms;
  if (hidden_ms < began_ms) return DW_OK;
  const uint64_t until_ns = v->turn->now_ns + (hidden_ms - began_ms + 2) * 1001000u;
  int rc = DW_OK;
  while (rc == DW_OK && engine_now_ns(v->e) < until_ns) rc = pause_until(v, until_ns);
  return rc;
}

/* ---- running --------------------------------------------------------------------------------------- */

/* Compression would take most of the leader's time. If this fails, the leader builds the block. */
static void build_block(dw_engine *e, struct long_write *w) {
  const dw_batch *out = &w->out;
  const struct write_request r = {.body = out->body.data,
                                  .body_bytes = (uint32_t)out->body.len,
                                  .ext_bytes = out->ext_bytes,
                                  .ops = out->ops,
                                  .kind = out->kind,
                                  .user = w->user};
  if (r.body_bytes < OWN_BLOCK_BYTES || w->prepares || w->trigger_state || log_build(e, &r, 1, &w->block))
    w->block = NULL;
}

void long_write_work(dw_engine *e, struct long_write *w) {
  C_LOCALE_GUARD;
  struct write_view v = {.e = e,
                         .turn = &w->turn,
                         .lsn = w->turn.written + 1,
                         .out = &w->out,
                         .locking.releases = w->commits_prepared,
                         .worker = w};
  if (w->locks.hashes.count) w->rc = await_applied(&v, w->awaited_lsn); /* the leader has locked a key for it */
  if (w->rc == DW_OK && w->work) w->rc = w->work(w->arg, &v, &w->out);
  w->read_locks_bytes = w->locks.locks.len;
  if ((w->drops_own = v.drop)) buf_free(&w->own);
  if (w->rc == DW_OK) w->rc = lock_written_keys(&v, &w->own, 0);
  if (w->rc == DW_OK) w->rc = lock_written_keys(&v, &w->out.body, w->out.ext_bytes);
  if (w->rc == DW_OK) w->rc = write_trigger_run_on_worker(&v);
  if (w->rc == DW_OK) build_block(e, w);
  w->took_ms = (engine_now_ns(e) - w->turn.now_ns) / 1000000u + 1;
  const int waited = w->rc == DW_OK || w->rc == DW_CONFLICT ? await_hidden_keys(&v) : DW_OK;
  if (waited) w->rc = waited;
  if (w->rc) {
    w->error = dw_error_keep();
    engine_write_trigger(e)->ops->free_worker_state(w->trigger_state); /* it may still have an iterator of the store */
    w->trigger_state = NULL;
  }
  w->needs_restart |= v.waits_for != 0;
  recent_writes_destroy(v.own_writes);
}

/* ---- staged commits -------------------------------------------------------------------------------- */

bool write_view_on_worker(const struct write_view *v) {
  return v->worker != NULL;
}

bool write_view_worker_prepares(const struct write_view *v) {
  return v->worker->prepares;
}

/* A trigger and a prepare need all operations at once. */
bool write_view_may_stage(struct write_view *v, const void *key, size_t klen) {
  if (v->worker ? v->worker->prepares : !write_view_may_move(v) || v->locking.takes) return false;
  return v->out->tag && !write_view_has_element_trigger(v, key, klen) &&
         features_check(v->e, BLOCK_FEATURE_STAGED_RESULTS) == DW_OK;
}

struct staging {
  dw_engine *e;
  const dw_batch *batch;
  bool answered; /* the engine's mutex guards this and the following */
  int rc;
  struct dw_message error;
};

/* Only the worker reads these records before their key refers to them, and it reads them from the store. */
static int decide_staged(void *staging, struct write_view *v, dw_batch *out) {
  const dw_batch *batch = ((struct staging *)staging)->batch;
  int rc = append_slice(&out->body, buf_slice(&batch->body));
  out->ops = batch->ops;
  out->kind = batch->kind;
  write_view_skip_tracking(v);
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_COLLECTIONS);
  return rc ? rc : write_view_require_feature(v, out, BLOCK_FEATURE_STAGED_RESULTS);
}

static void staged(void *staging, int rc, dw_lsn lsn) {
  struct staging *s = staging;
  dw_engine *e = s->e;
  (void)lsn;
  engine_lock(e);
  if (rc) s->error = dw_error_keep();
  s->rc = rc;
  s->answered = true;
  pipeline_moved(e);
  engine_unlock(e);
}

/* Without this, the parts would fill the store's write buffer, which stops all writers. */
static int pace(struct write_view *v, const dw_batch *batch) {
  dw_engine *e = v->e;
  struct paced_writer *paced = &v->worker->paced;
  pacing_charge(&e->pacing, paced, greatest(batch->body.len, batch->ops * BUFFERED_OP_BYTES), engine_now_ns(e));
  int rc = DW_OK;
  while (rc == DW_OK && pacing_active(&e->pacing) && engine_now_ns(e) < paced->next_ns)
    rc = pause_until(v, paced->next_ns);
  return rc;
}

/* A blocking write could make this thread the log leader, which would run other scripts inside this one. The write has
 * a stream of its own, so that it does not wait behind one that another job has left on this thread. */
int write_view_stage(struct write_view *v, const dw_batch *batch) {
  struct staging s = {.e = v->e, .batch = batch};
  struct write_stream stream = {0};
  int rc = pace(v, batch);
  if (rc) return rc;
  write_source_of_thread.stream = &stream;
  rc = conditional_write_async(v->e, &v->worker->options, NULL, &(struct conditional_write){decide_staged, &s}, false,
                               staged, &s);
  write_source_of_thread.stream = NULL;
  if (rc) return rc;
  engine_lock(v->e);
  while (!s.answered) pipeline_wait_moved(v->e, UINT64_MAX);
  engine_unlock(v->e);
  if (!s.rc) return DW_OK;
  return s.error.in_doubt
             ? dw_fail(s.rc, "nothing was written: a part of the result was not confirmed by the disk or the followers")
             : dw_fail_again(s.rc, &s.error);
}
