/* See write_trigger.h. */
#include "engine/conditional/write_trigger.h"

#include <string.h>

#include "engine/conditional/long_write_internal.h"
#include "wal/base/minmax.h"

/* Long triggers run one at a time, so a write with few records moves only if reading them is very slow. */
#define TRIGGER_BUDGET_NS 20000000u

struct write_trigger *engine_write_trigger(const dw_engine *e) {
  return &e->conditional_writes->trigger;
}

static bool has_key(const dw_engine *e, const void *key, size_t klen) {
  const struct write_trigger *t = engine_write_trigger(e);
  return t->in_use && t->ops->has_key(e, key, klen);
}

bool write_view_has_trigger(struct write_view *v, const void *key, size_t klen) {
  if (!v->worker) return has_key(v->e, key, klen);
  const bool has = long_write_begin_reading(v) && has_key(v->e, key, klen);
  long_write_end_reading(v);
  return has;
}

bool write_view_has_element_trigger(struct write_view *v, const void *key, size_t klen) {
  const struct write_trigger *t = engine_write_trigger(v->e);
  const bool has = (!v->worker || long_write_begin_reading(v)) && t->in_use && t->ops->has_elements(v->e, key, klen);
  if (v->worker) long_write_end_reading(v);
  return has;
}

bool write_view_may_refund(struct write_view *v, const void *key, size_t klen, dw_lsn reserved) {
  const bool has = (!v->worker || long_write_begin_reading(v)) && has_key(v->e, key, klen);
  const bool may = !has || engine_write_trigger(v->e)->ops->may_refund(v, key, klen, reserved);
  if (v->worker) long_write_end_reading(v);
  return may;
}

int write_view_check_increment(struct write_view *v, const void *key, size_t klen, bool is_fraction) {
  const bool has = (!v->worker || long_write_begin_reading(v)) && has_key(v->e, key, klen);
  const int rc = has ? engine_write_trigger(v->e)->ops->check_increment(v, key, klen, is_fraction) : DW_OK;
  if (v->worker) long_write_end_reading(v);
  return rc;
}

int write_view_check_past_deadline(struct write_view *v, const void *key, size_t klen, uint64_t deadline_ms) {
  const bool has = (!v->worker || long_write_begin_reading(v)) && has_key(v->e, key, klen);
  const int rc = has ? engine_write_trigger(v->e)->ops->check_past_deadline(v, key, klen, deadline_ms) : DW_OK;
  if (v->worker) long_write_end_reading(v);
  return rc;
}

int write_view_check_missing_key(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  if (!write_view_has_trigger(v, key, klen) || write_view_check_waiting(v, key, klen)) return DW_NOT_FOUND;
  int rc = write_view_get_expired(v, ns, key, klen, write_view_ignore_value, NULL);
  if (rc != DW_NOT_FOUND || v->worker) return rc;
  /* A worker skips the module's records, so reading them must not tie the write to the leader. */
  const bool may_move = v->budget.state == BUDGET_RUNNING;
  rc = engine_write_trigger(v->e)->ops->check_swept_key(v, ns, key, klen);
  if (may_move) v->budget.state = BUDGET_RUNNING;
  return rc;
}

int write_view_check_waiting(struct write_view *v, const void *key, size_t klen) {
  const bool has = (!v->worker || long_write_begin_reading(v)) && has_key(v->e, key, klen);
  const int rc = has ? engine_write_trigger(v->e)->ops->check_waiting(v, key, klen) : DW_OK;
  if (v->worker) long_write_end_reading(v);
  return rc;
}

int write_view_check_reservation(struct write_view *v, const void *key, size_t klen, dw_lsn reserved, bool refunds) {
  if (!has_key(v->e, key, klen)) return DW_OK;
  return engine_write_trigger(v->e)->ops->check_reservation(v, key, klen, reserved, refunds);
}

int write_view_check_expiry(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  return has_key(v->e, key, klen) ? engine_write_trigger(v->e)->ops->check_expiry(v, ns, key, klen) : DW_OK;
}

static int add_note(struct write_view *v, struct operation_note note) {
  if (!v->worker && !v->e->conditional_writes->trigger.in_use) return DW_OK;
  return buf_append(v->worker ? &v->worker->increments : &v->e->conditional_writes->increments, &note, sizeof note);
}

int write_view_note_increment(struct write_view *v, uint32_t op, int64_t delta) {
  return add_note(v, (struct operation_note){.op = op, .delta = delta});
}

int write_view_note_ttl_change(struct write_view *v, uint32_t op) {
  return add_note(v, (struct operation_note){.op = op, .kind = NOTE_TTL_CHANGE});
}

int write_view_note_miss(struct write_view *v, uint32_t op) {
  return add_note(v, (struct operation_note){.op = op, .kind = NOTE_AFTER_MISS});
}

/* ---- running --------------------------------------------------------------------------------------- */

static bool is_swept(const struct wal_commit *decided) {
  return decided->op_count && decided->ext_bytes && decided->ext[0] == EXT_SWEPT;
}

/* The sweep's extension counts its deletes from the end of the commit, so there the records go first. */
static int add_records(const struct trigger_ops *ops, dw_batch *to, const struct wal_commit *decided,
                       const struct buf *from) {
  const bool first = is_swept(decided);
  struct wal_op op;
  int rc = buf_reserve(&to->body, from->len);
  if (rc) return rc;
  const size_t behind = first ? decided->body_bytes : 0;
  uint8_t *const begin = to->body.data + to->body.len - behind, *p = begin;
  memmove(begin + from->len, begin, behind);
  for (size_t at = 0, start = 0; at < from->len && body_next_op(from->data, from->len, &at, &op) == DW_OK; start = at) {
    if (!ops->owns_op(&op)) continue;
    p = (uint8_t *)memcpy(p, from->data + start, at - start) + (at - start);
    to->ops++;
    if (to->kind == BATCH_PLAIN) to->kind = BATCH_NEWER;
  }
  memmove(p, begin + from->len, behind);
  to->body.len += (size_t)(p - begin);
  return DW_OK;
}

static inline struct triggering_write describe(struct slice own, const dw_batch *decided,
                                               const struct buf *increments) {
  struct triggering_write w = {.own = {.body = own.data, .body_bytes = (uint32_t)own.n},
                               .notes = (const struct operation_note *)(void *)increments->data,
                               .notes_n = increments->len / sizeof(struct operation_note)};
  if (decided->ops)
    w.decided =
        (struct wal_commit){decided->ops, decided->body.data + decided->ext_bytes,
                            (uint32_t)decided->body.len - decided->ext_bytes, decided->body.data, decided->ext_bytes};
  return w;
}

static bool touches(const dw_engine *e, const struct triggering_write *w) {
  const struct trigger_ops *ops = engine_write_trigger(e)->ops;
  return ops->touches(e, w->own.body, w->own.body_bytes) || ops->touches(e, w->decided.body, w->decided.body_bytes);
}

static int check_token(struct write_view *v, const dw_token *token, bool uses) {
  const struct write_trigger *t = engine_write_trigger(v->e);
  struct slice own = {0};
  int rc = t->in_use ? write_view_batch(v, &own.data, &own.n) : DW_OK;
  if (rc || !t->in_use) return rc;
  const struct triggering_write w = describe(own, v->out, &v->e->conditional_writes->increments);
  const bool has_unknown_keys = !own.n && !v->out->ops && !v->has_checked_token, has_key = touches(v->e, &w);
  rc = t->ops->check_token(v, token, &v->request->need, v->attempt, has_unknown_keys || has_key);
  return rc || !uses || !has_key || v->attempt != ATTEMPT_UNKNOWN ? rc : t->ops->use_token(v, token, v->out);
}

int write_view_check_token(struct write_view *v, const dw_token *token) {
  return check_token(v, token, false);
}

int write_view_use_token(struct write_view *v, const dw_token *token) {
  return check_token(v, token, true);
}

int write_view_check_token_early(struct write_view *v, const dw_token *token, bool changes_key) {
  const struct write_trigger *t = engine_write_trigger(v->e);
  v->has_checked_token = true;
  return t->in_use ? t->ops->check_token(v, token, &v->request->need, v->attempt, changes_key) : DW_OK;
}

void write_view_set_attempt(struct write_view *v, enum token_attempt attempt) {
  v->attempt = attempt;
}

/* While the trigger runs, the view shows the state before the write. */
static int run(struct write_view *v, const struct triggering_write *w, struct buf *records) {
  const struct trigger_ops *ops = engine_write_trigger(v->e)->ops;
  const dw_batch decided = *v->out;
  recent_writes_destroy(v->own_writes);
  v->own_writes = NULL;
  v->own_writes_bytes = records->len = 0;
  *v->out = (dw_batch){.body = *records, .tag = decided.tag};
  const int rc = ops->run(v, w, v->out);
  const uint32_t features = v->out->features;
  *records = v->out->body;
  *v->out = decided;
  v->out->features |= features;
  return rc || !records->len ? rc : add_records(ops, v->out, &w->decided, records);
}

/* ---- on a worker ----------------------------------------------------------------------------------- */

static struct key_lock module_lock(const struct write_view *v) {
  return (struct key_lock){.ns = engine_write_trigger(v->e)->ops->lock_ns, .key = {(const uint8_t *)"", 1}};
}

int write_trigger_lock(struct write_view *v) {
  const struct key_lock lock = module_lock(v);
  if (!v->worker) return write_view_await_long_write(v, &lock);
  const int rc = long_write_lock(v, &lock, (const uint8_t[]){lock.ns, 0});
  return rc ? rc : long_write_await_log(v);
}

void **write_trigger_worker_state(struct write_view *v) {
  return &v->worker->trigger_state;
}

/* A worker that already has the module's lock runs one of the module's own writes. */
int write_trigger_run_on_worker(struct write_view *v) {
  struct long_write *w = v->worker;
  if (w->trigger_state || !(w->has_long_trigger || w->out.ops > TRIGGER_SHORT_RECORDS)) return DW_OK;
  const struct triggering_write write = describe(buf_slice(&w->own), &w->out, &w->increments);
  const bool is_due = long_write_begin_reading(v) && engine_write_trigger(v->e)->in_use && touches(v->e, &write);
  long_write_end_reading(v);
  struct buf records = {0};
  w->decided_bytes = w->out.body.len;
  w->decided_ops = w->out.ops;
  const int rc = is_due ? run(v, &write, &records) : DW_OK;
  buf_free(&records);
  return rc;
}

/* ---- in the leader --------------------------------------------------------------------------------- */

int write_trigger_expect(struct write_view *v, uint64_t records) {
  if (v->worker || v->trigger_records == UINT64_MAX) return DW_OK;
  if (leader_budget_is_spent(v, TRIGGER_BUDGET_NS)) v->trigger_records = 0;
  v->trigger_records -= least(v->trigger_records, records);
  return v->trigger_records ? DW_OK : dw_fail(DW_WOULD_BLOCK, "this write must move to a worker");
}

bool write_trigger_may_wait(const struct write_view *v, uint64_t limit_ns) {
  if (v->worker || v->woken_by || v->request->long_write) return false;
  return v->turn->now_ns < v->request->queued_ns + least(limit_ns, v->request->timeout_ns / 2);
}

int write_trigger_wait(struct write_view *v) {
  const dw_token holder = long_write_token(LONG_WAIT_FOR_TRIGGER, engine_write_trigger(v->e)->wakeups);
  return write_view_await_holder(v, &holder);
}

void write_trigger_wake(struct write_view *v) {
  if (v->worker) return;
  engine_write_trigger(v->e)->wakeups++;
  engine_key_locks(v->e)->released = true;
}

int write_trigger_adopt(struct write_view *v, const struct long_write *w) {
  struct write_trigger *t = engine_write_trigger(v->e);
  const struct wal_commit added = {.op_count = w->out.ops - w->decided_ops,
                                   .body = w->out.ops ? w->out.body.data + w->decided_bytes : NULL,
                                   .body_bytes = (uint32_t)(w->out.body.len - w->decided_bytes)};
  v->own_writes_bytes = v->out->body.len - v->out->ext_bytes; /* the module reads none of these keys */
  t->internal = true;
  if (w->prepares) return DW_OK; /* the trigger has only checked it; the commit gets the records */
  if (added.op_count && v->out->kind == BATCH_PLAIN) v->out->kind = BATCH_NEWER;
  v->out->features |= w->out.features;
  return t->ops->adopt(v, w->trigger_state, &added, v->out);
}

/* Returns the next operation that the trigger depends on, as encoded, or an empty slice. */
static struct slice next_change(struct slice body, size_t *at) {
  struct wal_op op;
  for (size_t start = *at; body_next_op(body.data, body.n, at, &op) == DW_OK; start = *at)
    if (ns_is_database(op.key[0]) || op.key[0] == NS_ELEMENTS) return (struct slice){body.data + start, *at - start};
  return (struct slice){0};
}

/* The decide function has run again since the worker began, at another LSN and time. */
static bool has_same_changes(const struct write_view *v, const struct long_write *w, struct slice own) {
  const struct slice then = {w->out.body.data, w->decided_bytes};
  size_t at = v->out->ext_bytes, at_then = w->out.ext_bytes;
  for (struct slice op = {.n = 1}; op.n;) {
    op = next_change(buf_slice(&v->out->body), &at);
    if (!slice_equal(op, next_change(then, &at_then))) return false;
  }
  return own.n == w->own.len &&
         slice_equal(buf_slice(&w->increments), buf_slice(&v->e->conditional_writes->increments));
}

/* A decide function that can move does so too, because it may choose other changes in each run. */
static int move_to_worker(struct write_view *v, struct write_request *r, int rc) {
  const struct key_lock lock = module_lock(v);
  r->has_long_trigger = true;
  if (!r->wanted_hash) r->wanted_hash = key_lock_hash(&lock);
  if (!v->is_movable) return write_view_run_long(v, v->out, NULL, NULL);
  if (r->long_write) long_write_discard(v->e, r);
  r->is_long = v->next_group = true;
  return rc;
}

int write_trigger_run(dw_engine *e, struct write_view *v, struct write_request *r) {
  struct conditional_writes *x = e->conditional_writes;
  const struct long_write *done = r->long_write;
  struct slice own = {0};
  int rc = v->drop || !r->ops ? DW_OK : request_own_body(e, r, &own.data, &own.n);
  const struct triggering_write w = describe(own, &x->out, &x->increments);
  if (rc || !touches(e, &w)) return rc;
  if (done && !done->work) {
    if (long_write_restart_if_needed(v, &rc)) return rc;
    if (done->rc) return dw_fail_again(done->rc, &done->error);
    if (done->trigger_state && has_same_changes(v, done, own)) return write_trigger_adopt(v, done);
  }
  const bool may_move = e->threads && !(done && done->has_long_trigger) && !v->woken_by && !is_swept(&w.decided);
  v->trigger_records = !may_move ? UINT64_MAX : r->has_long_trigger ? 1 : TRIGGER_SHORT_RECORDS;
  rc = run(v, &w, &x->records);
  return v->trigger_records ? rc : move_to_worker(v, r, rc);
}
