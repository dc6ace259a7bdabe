/* Optimistic transactions. All reads see one snapshot, and the commit succeeds only if no other write has changed what
 * was read.
 *
 *   begin      only allocates memory. It takes no lock and logs nothing, so an abandoned transaction blocks no writer
 *   get, iter  the first read takes a snapshot (snapshot.c). Own writes are overlaid on it (txn_write_set.h)
 *   operate    changes a private copy of a collection (txn_collections.h), and notes the operation for the commit
 *   commit     submits the batch with the read set (txn_read_set.h) as a condition (conditional_write.h)
 *
 * Transactions are therefore serializable in log order. A read-only transaction is serialized at its snapshot and needs
 * no validation. The snapshot is released when the transaction is destroyed or the engine is closed. */
#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/core/live_options.h"
#include "engine/read/iterator.h"
#include "engine/read/open_handles.h"
#include "engine/read/read.h"
#include "engine/read/snapshot.h"
#include "engine/role/withhold.h"
#include "engine/store/over.h"
#include "engine/txn/batch_plan.h"
#include "engine/txn/plan_steps.h"
#include "engine/txn/txn_collections.h"
#include "engine/txn/txn_read_set.h"
#include "engine/txn/txn_write_set.h"
#include "wal/base/status.h"

struct dw_txn {
  struct open_handle open_handle; /* must be first */
  dw_engine *e;
  dw_read_options how;
  bool ended;
  struct snap_point at; /* `at` and `reads` are set by the first read */
  struct txn_reads *reads;
  struct txn_writes writes;
  struct txn_collections collections;
  dw_batch batch;
};

/* ---- creating and destroying --------------------------------------------------------------- */

static void release(struct open_handle *open_handle) {
  snap_point_drop(&((dw_txn *)open_handle)->at);
}

int dw_txn_begin(dw_engine *e, const dw_read_options *ro, dw_txn **out) {
  CANCEL_GUARD;
  if (!e || !out) return dw_fail(DW_INVALID, "dw_txn_begin: the engine and the output pointer must not be NULL");
  int rc = engine_ours(e);
  if (rc) return rc;
  dw_txn *t = calloc(1, sizeof *t);
  if (!t) return dw_fail_nomem(sizeof *t);
  t->e = e;
  if (ro) t->how = *ro;
  t->batch.tag = engine_value_tag(e);
  handle_register(&t->open_handle, engine_holders(e), release);
  *out = t;
  return DW_OK;
}

void dw_txn_destroy(dw_txn *t) {
  CANCEL_GUARD;
  if (!t || handle_inherited(&t->open_handle)) return;
  txn_collections_free(&t->collections);
  handle_unregister(&t->open_handle);
  read_set_unref(t->reads);
  txn_writes_free(&t->writes);
  plan_free(t->batch.plan);
  buf_free(&t->batch.body);
  free(t);
}

dw_batch *dw_txn_batch(dw_txn *t) {
  return t ? &t->batch : NULL;
}

/* After DW_OK, the engine stays open until handle_leave_exclusive. */
static int use(dw_txn *t) {
  if (t->ended)
    return dw_fail(DW_INVALID,
                   "the transaction has already been committed, or its commit was rejected, or an operation failed "
                   "halfway; begin a new transaction");
  if (handle_enter(&t->open_handle)) return DW_OK;
  return dw_fail(
      DW_CLOSED,
      "the transaction is no longer valid: its engine was closed, or was opened by the parent of this forked process");
}

/* ---- reads --------------------------------------------------------------------------------- */

static int take_point(dw_txn *t) {
  if (t->at.ref) return DW_OK;
  const unsigned call = engine_call_begin(t->e);
  conditional_writes_track(t->e);
  int rc = snap_point_take(t->e, &t->how, &t->at);
  engine_call_end(t->e, call);
  if (rc) return rc;
  if ((t->reads = read_set_create(&t->at.point))) return DW_OK;
  snap_point_drop(&t->at);
  return DW_NO_MEMORY;
}

static int get(dw_txn *t, const struct read_key *k, size_t klen, struct store_copy *copy) {
  struct wal_op own;
  int rc;
  if (txn_collections_answer_get(&t->collections, (struct slice){k->internal + 1, klen}, &rc)) return rc;
  rc = t->batch.ops ? txn_writes_find(&t->writes, &t->batch, k->internal, klen + 1, &own) : DW_NOT_FOUND;
  if (rc == DW_OK && own.type != OP_PUT) return DW_NOT_FOUND;
  if (rc == DW_OK) {
    const size_t head = value_head_bytes(t->batch.tag, own.val, own.vlen);
    return store_copy_value(copy, (const char *)own.val + head, own.vlen - head);
  }
  if (rc == DW_NOT_FOUND) rc = take_point(t);
  if (rc) return rc;
  read_set_add_key(t->reads, k->internal, klen + 1);
  return snap_point_get(&t->at, k, klen, copy);
}

int dw_txn_get(dw_txn *t, const void *key, size_t klen, dw_value *out) {
  CANCEL_GUARD;
  struct read_key k;
  struct store_copy copy = {0};
  if (!t || !out) return dw_fail(DW_INVALID, "dw_txn_get: the transaction and the output pointer must not be NULL");
  int rc = read_key(&k, NS_USER, key, klen);
  if (rc) return rc;
  if ((rc = use(t)) == DW_OK) {
    rc = get(t, &k, klen, &copy);
    handle_leave_exclusive(&t->open_handle);
  }
  read_key_free(&k);
  if (rc == DW_OK) read_give(out, &copy);
  return read_result(rc);
}

static int iterate(dw_txn *t, const dw_range *range, dw_iter **out) {
  struct store_iter *it;
  int rc = take_point(t);
  if (rc == DW_OK && t->batch.ops) rc = txn_writes_sort(&t->writes, &t->batch);
  if (rc == DW_OK) rc = withhold_check(t->at.e);
  if (rc == DW_OK) rc = t->at.snap->ops->snap_iter(t->at.snap, NS_USER, range, &it);
  if (rc == DW_OK && t->batch.ops) rc = store_over_create(it, NS_USER, range, t->writes.run, t->writes.n, &it);
  if (rc == DW_OK) rc = read_set_wrap_iter(t->reads, range, it, &it);
  return rc ? rc : snap_point_adopt(&t->at, NS_USER, t->open_handle.in, it, out);
}

int dw_txn_iter(dw_txn *t, const dw_range *range, dw_iter **out) {
  CANCEL_GUARD;
  dw_range r;
  if (!t || !out) return dw_fail(DW_INVALID, "dw_txn_iter: the transaction and the output pointer must not be NULL");
  int rc = range_check(range, &r);
  if (rc == DW_OK) rc = use(t);
  if (rc) return rc;
  rc = iterate(t, &r, out);
  handle_leave_exclusive(&t->open_handle);
  return rc;
}

/* ---- writes -------------------------------------------------------------------------------- */

static int refuse_write(const dw_txn *t, const char *call) {
  if (!t) return dw_fail_null(call, "the transaction");
  return dw_fail(DW_INVALID, "%s: the transaction has ended", call);
}

int dw_txn_put(dw_txn *t, const void *key, size_t klen, const void *val, size_t vlen) {
  if (!t || t->ended) return refuse_write(t, "dw_txn_put");
  return dw_batch_put(&t->batch, key, klen, val, vlen);
}

int dw_txn_delete(dw_txn *t, const void *key, size_t klen) {
  if (!t || t->ended) return refuse_write(t, "dw_txn_delete");
  return dw_batch_delete(&t->batch, key, klen);
}

/* ---- collections and expiry times ---------------------------------------------------------- */

static int operate(dw_txn *t, struct execution *x) {
  struct txn_collections *c = &t->collections;
  int rc = take_point(t);
  if (rc == DW_OK && !c->snapshot) {
    *c = (struct txn_collections){.reads = t->reads, .writes = &t->writes, .batch = &t->batch};
    rc = snap_point_lend(&t->at, t->open_handle.in, &c->snapshot);
  }
  if (rc) return rc;
  x->now_ms = dw_now_ms(t->e);
  rc = txn_collections_execute(c, x);
  t->ended = rc && x->changed;
  return rc;
}

int dw_txn_operate(dw_txn *t, const dw_operation *op, dw_result *result) {
  CANCEL_GUARD;
  struct execution x = {op, .discards = !result};
  int rc = t ? operation_check("dw_txn_operate", op) : dw_fail_null("dw_txn_operate", "the transaction");
  if (t && rc == DW_OK && (rc = use(t)) == DW_OK) {
    rc = operate(t, &x);
    handle_leave_exclusive(&t->open_handle);
  }
  execution_finish(&x, rc == DW_OK, result);
  return rc;
}

/* ---- committing ---------------------------------------------------------------------------- */

/* Checks the plan, freezes the read set and attaches it to the batch. */
static int close_reads(dw_txn *t) {
  plan_result_publish(&(struct plan_result){.failed = UINT32_MAX}); /* a batch without a plan publishes no result */
  if (!t->reads) return DW_OK;
  struct plan *p = plan_of(&t->batch);
  if (!p) return DW_NO_MEMORY;
  const int rc = steps_check_token(p);
  if (rc) return rc;
  if (!p->reads) p->reads = read_set_ref(t->reads);
  read_set_close(t->reads, true);
  return DW_OK;
}

static bool writes(const dw_txn *t) {
  return t->batch.ops || t->batch.plan;
}

static int commit(dw_txn *t, const dw_write_options *wo, dw_lsn *lsn) {
  dw_lsn at = 0;
  int rc = use(t);
  if (rc) return rc;
  if (writes(t) && (rc = close_reads(t)) == DW_OK) rc = dw_write(t->e, wo, &t->batch, &at);
  if (at && t->batch.plan && t->batch.plan->locking) t->batch.plan->locking->logged(t->e);
  handle_leave_exclusive(&t->open_handle);
  t->ended = rc == DW_OK || rc == DW_CONFLICT || at;
  if (!t->ended && t->reads) read_set_close(t->reads, false);
  if (lsn) *lsn = at;
  return rc;
}

int dw_txn_commit(dw_txn *t, const dw_write_options *wo, dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  return t ? commit(t, wo, lsn) : dw_fail_null("dw_txn_commit", "the transaction");
}

int txn_commit_locking(dw_txn *t, const dw_write_options *wo, const struct plan_locking *locking, dw_lsn *lsn) {
  struct plan *p = plan_of(&t->batch);
  if (!p) return DW_NO_MEMORY;
  p->locking = locking;
  const int rc = commit(t, wo, lsn);
  p->locking = NULL;
  return rc;
}

static int commit_async(dw_txn *t, const dw_write_options *wo, bool tries, dw_commit_fn fn, void *arg) {
  if (!fn) return dw_fail(DW_INVALID, "the callback of an asynchronous commit must not be NULL");
  int rc = use(t);
  if (rc) return rc;
  const bool any = writes(t);
  if (any && (rc = close_reads(t)) == DW_OK)
    rc = tries ? dw_write_try(t->e, wo, &t->batch, fn, arg) : dw_write_async(t->e, wo, &t->batch, fn, arg);
  handle_leave_exclusive(&t->open_handle);
  t->ended = rc == DW_OK;
  if (rc && t->reads) read_set_close(t->reads, false);
  if (!any) fn(arg, DW_OK, 0);
  return rc;
}

int dw_txn_commit_async(dw_txn *t, const dw_write_options *wo, dw_commit_fn fn, void *arg) {
  CANCEL_GUARD;
  return t ? commit_async(t, wo, false, fn, arg) : dw_fail_null("dw_txn_commit_async", "the transaction");
}

int dw_txn_commit_try(dw_txn *t, const dw_write_options *wo, dw_commit_fn fn, void *arg) {
  CANCEL_GUARD;
  return t ? commit_async(t, wo, true, fn, arg) : dw_fail_null("dw_txn_commit_try", "the transaction");
}

/* ---- retrying ------------------------------------------------------------------------------ */

#define PAUSE_NS 50000u /* about as long as a commit that does not wait for a disk */
#define PAUSES 8u       /* the maximum number of times that the pause doubles */

/* The first retry is immediate, because the conflicting write is already committed. Later retries use exponential
 * backoff with random jitter. */
static void pause_before(dw_engine *e, unsigned attempt) {
  uint32_t jitter = 0;
  struct env *env = engine_env(e);
  if (attempt < 2 || !engine_has_threads(e) || env->ops->random(env, &jitter, sizeof jitter)) return;
  const unsigned doubled = attempt - 2 < PAUSES ? attempt - 2 : PAUSES;
  const uint64_t until = env->ops->mono_ns(env) + jitter % ((uint64_t)PAUSE_NS << doubled);
  pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER;
  pthread_cond_t cond = PTHREAD_COND_INITIALIZER;
  pthread_mutex_lock(&mu);
  while (env->ops->mono_ns(env) < until && env_cond_wait(env, &cond, &mu, until)) {
  }
  pthread_mutex_unlock(&mu);
  pthread_cond_destroy(&cond);
  pthread_mutex_destroy(&mu);
}

static int attempt_once(dw_engine *e, const dw_write_options *wo, dw_txn_fn fn, void *arg, dw_lsn *lsn, bool *retry) {
  dw_txn *t = NULL;
  int rc = dw_txn_begin(e, NULL, &t);
  if (rc) return rc;
  rc = dw_fail_callback(fn(arg, t));
  const bool commits = rc == DW_OK;
  if (commits) rc = dw_txn_commit(t, wo, lsn);
  *retry = rc == DW_CONFLICT && (!commits || dw_reads_changed());
  dw_txn_destroy(t);
  return rc;
}

int dw_transact(dw_engine *e, const dw_write_options *wo, dw_txn_fn fn, void *arg, dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  if (!e || !fn) return dw_fail_null("dw_transact", e ? "the function" : "the engine");
  int rc = engine_ours(e);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  const uint64_t ms = wo && wo->timeout_ms ? wo->timeout_ms : engine_live_options(e)->ack_timeout_ms;
  struct env *env = engine_env(e);
  const uint64_t end = env->ops->mono_ns(env) + ms * 1000000u;
  for (unsigned attempt = 1;; attempt++) {
    bool retry = false;
    rc = attempt_once(e, wo, fn, arg, lsn, &retry);
    if (!retry || env->ops->mono_ns(env) >= end) break;
    pause_before(e, attempt);
  }
  engine_call_end(e, call);
  return rc;
}
