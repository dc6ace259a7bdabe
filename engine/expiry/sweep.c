/* The sweep's background job and the write that deletes keys. See sweep.h. */
#include "engine/expiry/sweep.h"

#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "wal/base/status.h"

#define AGAIN_NS 1000000000ull /* after an error */
#define NONE_WENT_NS 100000000u
#define BEHIND_STEPS                                                                                                   \
  8u /* the step size multiplier while writers are throttled; they get one or two groups per step                      \
      */

int sweep_open(dw_engine *e) {
  if (!(e->sweep = calloc(1, sizeof *e->sweep))) return dw_fail_nomem(sizeof *e->sweep);
  pthread_mutex_init(&e->sweep->mu, NULL);
  return e->opt.max_bytes ? sweep_lid_open(e) : DW_OK;
}

void sweep_close(dw_engine *e) {
  struct sweep *s = e->sweep;
  if (!s) return;
  pthread_mutex_destroy(&s->mu);
  buf_free(&s->doomed);
  buf_free(&s->due_walk.from);
  buf_free(&s->lid_walk.from);
  free(s->due);
  free(s->lid);
  free(s->used);
  free(s);
}

void sweep_status(dw_engine *e, dw_status *out) {
  out->expired_keys = atomic_load(&e->sweep->expired);
  out->evicted_keys = atomic_load(&e->sweep->evicted);
  out->measured_bytes = atomic_load(&e->sweep->lid_bytes);
}

static void take_value(struct sweep_record *r, uint64_t tag, const void *val, size_t n) {
  struct value_head head;
  r->bytes = r->klen + n - value_head_get(tag, val, n, &head);
  r->deadline_ms = head.deadline_ms;
}

void sweep_applied(dw_engine *e, const struct store_body *bodies, size_t n) {
  struct sweep *s = e->sweep;
  const uint64_t tag = store_value_tag(e->store->store);
  struct wal_op op;
  bool locked = false;
  if (!tag && !s->lid) return;
  for (size_t i = 0; i < n; i++)
    for (size_t at = 0; body_next_op(bodies[i].data, bodies[i].n, &at, &op) == DW_OK;) {
      if (op.type != OP_PUT || !(s->lid || value_tagged(tag, op.val, op.vlen)) || !ns_is_database(op.key[0])) continue;
      struct sweep_record r = {.ns = op.key[0], .key = (const char *)op.key + 1, .klen = op.klen - 1};
      take_value(&r, tag, op.val, op.vlen);
      if (s->lid) sweep_lid_put(e, &r);
      if (!r.deadline_ms) continue;
      if (!locked) pthread_mutex_lock(&s->mu);
      locked = true;
      sweep_due_note(s, &r);
    }
  if (locked) pthread_mutex_unlock(&s->mu);
}

/* ---- finding ----------------------------------------------------------------------------------------- */

/* A key to delete. These are stored consecutively in sweep.candidates. */
struct doomed {
  struct sweep_record record; /* `key` is set on each access, because the buffer may move */
  bool goes;
  char key[];
};

static size_t doomed_bytes(size_t klen) {
  return sizeof(struct doomed) + (klen + 7) / 8 * 8;
}

static struct doomed *next_doomed(struct sweep *s, size_t *at) {
  if (*at == s->doomed.len) return NULL;
  struct doomed *d = (struct doomed *)(s->doomed.data + *at);
  *at += doomed_bytes(d->record.klen);
  d->record.key = d->key;
  return d;
}

static int doom(struct sweep *s, const struct sweep_record *r) {
  const int rc = buf_reserve(&s->doomed, doomed_bytes(r->klen));
  if (rc) return rc;
  struct doomed *d = (struct doomed *)(s->doomed.data + s->doomed.len);
  d->record = *r;
  d->goes = false;
  memcpy(d->key, r->key, r->klen);
  s->doomed.len += doomed_bytes(r->klen);
  return DW_OK;
}

int sweep_walk(struct sweep *s, struct store *store, struct sweep_walk *w, dw_range range,
               bool (*goes)(void *arg, const struct sweep_record *), void *arg) {
  struct store_iter *it;
  if (w->from.len) range.from = w->from.data, range.from_len = w->from.len;
  int rc = store->ops->iter_range(store, w->ns, &range, &it);
  if (rc) return rc;
  w->from.len = 0;
  for (it->ops->iter_first(it); rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it)) {
    struct sweep_record r = {.ns = w->ns};
    size_t n;
    r.key = it->ops->iter_key(it, &r.klen);
    if (s->work >= s->budget) {
      rc = buf_append(&w->from, r.key, r.klen);
      break;
    }
    const char *val = it->ops->iter_value(it, &n);
    take_value(&r, store_value_tag(store), val, n);
    const uint64_t work = 1 + r.bytes / 1024;
    s->work += work;
    if (!goes(arg, &r)) continue;
    s->useful += work;
    rc = doom(s, &r);
  }
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

/* ---- deleting ---------------------------------------------------------------------------------------- */

static int decide(void *arg, struct exact_view *v, dw_batch *out) {
  struct sweep *s = arg;
  size_t at = 0;
  for (struct doomed *d; (d = next_doomed(s, &at));) {
    int rc = exact_unchanged(v, d->record.ns, d->key, d->record.klen, &s->point);
    d->goes = rc == DW_OK;
    if (d->goes) rc = batch_delete_in(out, d->record.ns, d->key, d->record.klen);
    if (rc && rc != DW_CONFLICT) return rc;
  }
  return out->ops && exact_format(v) >= BATCH_NEWER_BLOCK ? batch_extend(out, EXT_SWEPT, NULL, 0) : DW_OK;
}

/* Accounts for a finished write. Keys that were not deleted go back into the expiry map, because the conflicting
 * write may never commit. */
static void settle(dw_engine *e, int rc) {
  struct sweep *s = e->sweep;
  uint64_t expired = 0, evicted = 0;
  size_t at = 0;
  pthread_mutex_lock(&s->mu);
  for (struct doomed *d; (d = next_doomed(s, &at));) {
    if (rc == DW_OK && d->goes) {
      ++*(deadline_passed(d->record.deadline_ms, s->now_ms) ? &expired : &evicted);
      if (s->lids_turn) lid_evicted(s->lid, d->record.bytes);
    } else if (d->record.deadline_ms) {
      sweep_due_note(s, &d->record);
    }
  }
  pthread_mutex_unlock(&s->mu);
  atomic_fetch_add(&s->expired, expired);
  atomic_fetch_add(&s->evicted, evicted);
  if (s->lid && s->lid->phase != LID_MEASURES) atomic_store(&s->lid_bytes, s->lid->bytes);
  if (rc || (s->doomed.len && !expired && !evicted)) s->again_ns = engine_now_ns(e) + (rc ? AGAIN_NS : NONE_WENT_NS);
  buf_free(&s->doomed);
}

static void call_at(dw_engine *e, uint64_t ns) {
  pthread_mutex_lock(&e->mu);
  if (e->background.manned && ns <= engine_now_ns(e))
    crew_call(&e->background.sweep);
  else if (e->background.manned)
    crew_call_at(&e->background.sweep, e->env, ns);
  pthread_mutex_unlock(&e->mu);
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  dw_engine *e = arg;
  (void)lsn;
  settle(e, rc);
  atomic_store(&e->sweep->writing, false);
  call_at(e, 0);
}

/* ---- the job ----------------------------------------------------------------------------------------- */

/* Returns true if this node is the active primary. Resets the sweep in a new epoch, because earlier writes were not
 * tracked. */
static bool ours(dw_engine *e) {
  struct sweep *s = e->sweep;
  pthread_mutex_lock(&e->mu);
  const bool primary = is_primary(e) && !e->tenure.fenced && !e->stopping;
  const uint64_t epoch = e->tenure.epoch;
  pthread_mutex_unlock(&e->mu);
  if (!primary || s->epoch == epoch) return primary;
  s->epoch = epoch;
  if (s->lid) s->lid->known = false, s->lid->phase = LID_RESTS;
  pthread_mutex_lock(&s->mu);
  s->unknown |= engine_format(e) >= BATCH_NEWER_BLOCK;
  pthread_mutex_unlock(&s->mu);
  return true;
}

static void hold_back(dw_engine *e, bool held) {
  pthread_mutex_lock(&e->mu);
  pipeline_throttle(e, held);
  pthread_mutex_unlock(&e->mu);
}

/* If `behind` is true, the write is submitted even when it is empty, because it gives the throttled writers their
 * turn. */
static void step(dw_engine *e, bool behind) {
  struct sweep *s = e->sweep;
  s->budget = behind ? BEHIND_STEPS * SWEEP_STEP_WORK : SWEEP_STEP_WORK;
  s->work = s->useful = 0;
  s->now_ms = block_time_judge(e);
  s->point = applied_point(e); /* tracking starts with the first write, so that write may delete nothing */
  struct store_ref *ref = store_ref_get(e);
  int rc = s->lids_turn ? sweep_lid_step(e, ref->store) : sweep_due_step(e, ref->store);
  store_ref_put(ref);
  if (rc == DW_OK && (s->doomed.len || behind)) {
    atomic_store(&s->writing, true);
    rc = exact_write_first(e, &(struct exact_write){decide, s}, answered, e);
    if (rc == DW_OK) return;
    atomic_store(&s->writing, false);
  }
  settle(e, rc);
  call_at(e, 0);
}

void sweep_run(void *arg) {
  dw_engine *e = arg;
  struct sweep *s = e->sweep;
  if (atomic_load(&s->writing) || !ours(e)) return;
  const uint64_t due = sweep_due_next(e), lid = s->lid ? lid_next(s->lid, atomic_load(&s->put_bytes)) : UINT64_MAX;
  const uint64_t first = due < lid ? due : lid, next = first > s->again_ns ? first : s->again_ns;
  if (next == UINT64_MAX) return;
  const uint64_t now = engine_now_ns(e);
  if (next > now) {
    call_at(e, next);
    return;
  }
  s->lids_turn = lid <= now && (due > now || !s->lids_turn);
  const bool behind = s->lids_turn && s->lid && lid_behind(s->lid, atomic_load(&s->put_bytes));
  if (behind) hold_back(e, true);
  step(e, behind);
  if (behind) hold_back(e, false);
}

void sweep_call(dw_engine *e) {
  if (is_primary(e) && (e->opt.max_bytes || engine_format(e) >= BATCH_NEWER_BLOCK)) call_at(e, 0);
}
