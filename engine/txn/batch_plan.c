/* See batch_plan.h. */
#include "engine/txn/batch_plan.h"

#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch.h"
#include "engine/conditional/long_write.h"
#include "engine/expiry/ttl.h"
#include "engine/read/prefetch.h"
#include "engine/txn/token_internal.h"
#include "engine/txn/txn_read_set.h"
#include "wal/base/status.h"

#define FEW_READS 16u

static void plan_clear(struct plan *p) {
  read_set_unref(p->reads);
  buf_free(&p->conditions);
  buf_free(&p->adds);
  buf_free(&p->ttls);
  buf_free(&p->steps);
}

static int plan_copy(struct plan *to, const struct plan *from) {
  *to = *from;
  to->conditions = to->adds = to->ttls = to->steps = (struct buf){0};
  if (from->reads) to->reads = read_set_ref(from->reads);
  int rc = from->conditions_n ? buf_append(&to->conditions, from->conditions.data, from->conditions.len) : DW_OK;
  if (rc == DW_OK && from->adds_n) rc = buf_append(&to->adds, from->adds.data, from->adds.len);
  if (rc == DW_OK && from->ttls.len) rc = buf_append(&to->ttls, from->ttls.data, from->ttls.len);
  if (rc == DW_OK && from->steps.len) rc = buf_append(&to->steps, from->steps.data, from->steps.len);
  return rc;
}

void plan_free(struct plan *p) {
  if (!p) return;
  plan_clear(p);
  free(p);
}

/* ---- the batch's own operations ---------------------------------------------------------------------- */

static int copy_until(struct plan_own *own, uint32_t ops, dw_batch *out) {
  const size_t from = own->at;
  struct wal_op op;
  uint32_t n = 0;
  while (own->ops + n < ops && body_next_op(own->body, own->n, &own->at, &op) == DW_OK) n++;
  int rc = own->at > from ? buf_append(&out->body, own->body + from, own->at - from) : DW_OK;
  if (rc) return rc;
  own->ops += n;
  out->ops += n;
  return DW_OK;
}

static int copy_with_ttl(struct plan_own *own, const struct plan_ttl *end, dw_batch *out) {
  struct wal_op op;
  const int rc = body_next_op(own->body, own->n, &own->at, &op);
  if (rc) return rc;
  own->ops++;
  const uint64_t ms = end->ms + (end->relative ? write_view_now_ms(own->view) : 0);
  const size_t head = value_head_bytes(out->tag, op.val, op.vlen);
  return ttl_put(own->view, out, op.key[0], op.key + 1, op.klen - 1, op.val + head, op.vlen - head,
                 ms < DW_MAX_DEADLINE_MS ? ms : DW_MAX_DEADLINE_MS);
}

int plan_copy_own(struct plan_own *own, uint32_t ops, dw_batch *out) {
  struct plan_ttl end;
  for (; own->ends_at < own->plan->ttls.len; own->ends_at += sizeof end) {
    memcpy(&end, own->plan->ttls.data + own->ends_at, sizeof end);
    if (end.op >= ops) break;
    int rc = copy_until(own, end.op, out);
    if (rc == DW_OK) rc = copy_with_ttl(own, &end, out);
    if (rc) return rc;
  }
  return copy_until(own, ops, out);
}

/* ---- the result of this thread's last write ---------------------------------------------------------- */

static _Thread_local struct plan_result last = {.failed = UINT32_MAX};

struct plan_result plan_result_last(void) {
  return last;
}

void plan_result_publish(const struct plan_result *r) {
  last = *r;
}

void plan_result_finish(struct plan_result *r, int rc, dw_lsn lsn) {
  if (rc && rc != DW_CONFLICT && !lsn) r->added_n = 0;
  plan_result_publish(r);
}

uint32_t dw_failed_condition(void) {
  return last.failed;
}

int dw_reads_changed(void) {
  return last.reads_changed;
}

uint32_t dw_added(int64_t *values, uint32_t cap) {
  const uint32_t n = last.added_n < cap ? last.added_n : cap;
  if (values && n) memcpy(values, last.added, n * sizeof *values);
  return last.added_n;
}

/* ---- writing ----------------------------------------------------------------------------------------- */

struct run {
  const struct plan *plan;
  struct plan_result result;
  struct prefetch_set *prefetched; /* NULL for an asynchronous write, whose caller must not wait for the disk */
  struct plan_result of_keys;      /* what use_keys has found */
};

static int use_keys(void *arg, struct write_view *v, dw_batch *out) {
  struct run *r = arg;
  r->of_keys = (struct plan_result){.failed = UINT32_MAX};
  const int rc = conditions_check(r->plan, v, CONDITIONS_ON_VALUES, &r->of_keys.failed);
  return rc ? rc : adds_apply(r->plan, v, out, &r->of_keys);
}

static int check_history(void *arg, struct write_view *v) {
  const struct plan *p = ((const struct run *)arg)->plan;
  const int rc = p->reads ? read_set_lock(p->reads, v) : DW_OK;
  return rc ? rc : conditions_check(p, v, CONDITIONS_ON_HISTORY, &(uint32_t){UINT32_MAX});
}

/* A plan with few reads has no budget, so that it never depends on a free worker unless its trigger does. */
static int use_keys_or_move(struct run *r, struct write_view *v, dw_batch *out) {
  const bool has_budget = r->plan->conditions_n + r->plan->adds_n > FEW_READS || r->plan->steps.len;
  write_view_protect(v, check_history, r);
  const int rc = write_view_begin_short(v) && has_budget ? use_keys(r, v, out) : DW_OK;
  if (write_view_end_short(v)) return write_view_run_long(v, out, use_keys, r);
  return has_budget ? rc : use_keys(r, v, out);
}

/* The caller learns of the first condition that fails, whichever kind it is. */
static int check_and_add(struct run *r, struct write_view *v, dw_batch *out) {
  const int rc = use_keys_or_move(r, v, out);
  if (rc == DW_WOULD_BLOCK) return rc;
  r->result = r->of_keys;
  const int changed = conditions_check(r->plan, v, CONDITIONS_ON_HISTORY, &r->result.failed);
  if (changed) r->result.added_n = 0;
  return changed ? changed : rc;
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct run *r = arg;
  const struct plan *p = r->plan;
  bool repeats = false;
  r->result = (struct plan_result){.failed = UINT32_MAX};
  write_view_use_prefetched(v, r->prefetched);
  int rc = p->locking ? p->locking->begin(p->locking->arg, v) : DW_OK;
  if (rc == DW_OK && p->locking && p->reads) rc = read_set_lock(p->reads, v);
  if (rc == DW_OK && p->has_token) rc = token_check(v, &p->token, &r->result, NULL, &repeats);
  if (rc || repeats) return rc;
  if (p->reads) rc = read_set_validate(p->reads, v);
  r->result.reads_changed = rc == DW_CONFLICT;
  if (rc == DW_OK) rc = check_and_add(r, v, out);
  if (rc == DW_CONFLICT && p->has_token) return token_check_conflict(v, &p->token);
  return rc || !p->has_token ? rc : token_record_write(v, &p->token, &r->result, NULL, out);
}

static bool needs_format_2(const struct plan *p) {
  return p->has_token || p->ttls.len || p->steps.len || p->locking;
}

static void prefetch_keys(dw_engine *e, struct run *r) {
  const struct plan *p = r->plan;
  const size_t keys = (size_t)p->conditions_n + p->adds_n;
  if (keys > PREFETCH_FEW_KEYS) r->prefetched = prefetch_set_create(keys, PREFETCH_BYTES);
  if (p->has_token) prefetch_now(e, &r->prefetched, NS_TOKENS, p->token.bytes, TOKEN_BYTES);
  conditions_prefetch(p, e, &r->prefetched);
  adds_prefetch(p, e, &r->prefetched);
}

static int plan_write(dw_engine *e, const dw_write_options *wo, const dw_batch *b, dw_lsn *lsn) {
  struct run r = {.plan = b->plan, .result.failed = UINT32_MAX};
  dw_lsn at = 0;
  const unsigned call = engine_call_begin(e);
  int rc = needs_format_2(b->plan) ? engine_format_ahead(e, true) : DW_OK;
  if (rc == DW_OK) prefetch_keys(e, &r);
  if (rc == DW_OK) rc = conditional_write(e, wo, b, &(struct conditional_write){decide, &r}, &at);
  engine_call_end(e, call);
  prefetch_set_free(r.prefetched);
  plan_result_finish(&r.result, rc, at);
  if (lsn) *lsn = at;
  return rc;
}

struct async_run {
  struct run run; /* must be first */
  struct plan plan;
  dw_commit_fn fn;
  void *arg;
};

static void answered(void *arg, int rc, dw_lsn lsn) {
  struct async_run *a = arg;
  plan_result_finish(&a->run.result, rc, lsn);
  a->fn(a->arg, rc, lsn);
  plan_clear(&a->plan);
  free(a);
}

static int plan_write_async(dw_engine *e, const dw_write_options *wo, const dw_batch *b, bool tries, dw_commit_fn fn,
                            void *arg) {
  if (!fn) return dw_fail(DW_INVALID, "the callback of an asynchronous write must not be NULL");
  int rc = needs_format_2(b->plan) ? engine_format_ahead(e, false) : DW_OK;
  if (rc) return rc;
  struct async_run *a = calloc(1, sizeof *a);
  if (!a) return dw_fail_nomem(sizeof *a);
  *a = (struct async_run){.fn = fn, .arg = arg};
  a->run.plan = &a->plan;
  rc = plan_copy(&a->plan, b->plan);
  if (rc == DW_OK) rc = conditional_write_async(e, wo, b, &(struct conditional_write){decide, a}, tries, answered, a);
  if (rc) {
    plan_clear(&a->plan);
    free(a);
  }
  return rc;
}

struct plan *plan_of(dw_batch *b) {
  static const struct plan_ops ops = {plan_write, plan_write_async, plan_free};
  b->plan_ops = &ops;
  if (!b->plan) b->plan = calloc(1, sizeof *b->plan);
  if (!b->plan) dw_fail_nomem(sizeof *b->plan);
  return b->plan;
}
