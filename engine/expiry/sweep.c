/* The sweep's background job and the write that deletes keys. See sweep.h. */
#include "engine/expiry/sweep.h"

#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/collections/peek.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/pipeline.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define AGAIN_NS 1000000000ull /* after an error */
#define NO_PROGRESS_NS 100000000u
#define BEHIND_STEPS                                                                                                   \
  8u /* the step size multiplier while writers are throttled; they get one or two groups per step                      \
      */

int sweep_open(dw_engine *e) {
  if (!(e->sweep = calloc(1, sizeof *e->sweep))) return dw_fail_nomem(sizeof *e->sweep);
  e->sweep->engine = e;
  pthread_mutex_init(&e->sweep->mu, NULL);
  return e->opt.max_bytes ? sweep_evict_open(e) : DW_OK;
}

void sweep_close(dw_engine *e) {
  struct sweep *s = e->sweep;
  if (!s) return;
  pthread_mutex_destroy(&s->mu);
  buf_free(&s->candidates);
  buf_free(&s->due_walk.from);
  buf_free(&s->eviction_walk.from);
  free(s->due);
  free(s->eviction);
  free(s->used);
  free(s);
}

void sweep_status(dw_engine *e, dw_status *out) {
  out->expired_keys = atomic_load(&e->sweep->expired);
  out->evicted_keys = atomic_load(&e->sweep->evicted);
  out->measured_bytes = atomic_load(&e->sweep->measured_size);
}

/* Returns the stored size of the key and the value. `sizes` is true if r->bytes must count a collection's elements. */
static uint64_t take_value(struct sweep_record *r, uint64_t tag, const void *val, size_t n, bool sizes) {
  struct value_head head;
  struct collection_summary c;
  const size_t skip = value_head_get(tag, val, n, &head);
  const bool collection = sizes && head.type && collection_peek(&head, (const uint8_t *)val + skip, n - skip, &c);
  r->bytes = r->klen + (collection ? c.bytes : n - skip);
  r->renamed = collection && c.renamed;
  r->staged = collection && c.staged;
  r->deadline_ms = head.deadline_ms;
  r->first_field_ms = head.first_field_ms;
  r->expiry_ms = value_expiry_ms(&head);
  return r->klen + n - skip;
}

void sweep_applied(dw_engine *e, const struct store_body *bodies, size_t n) {
  struct sweep *s = e->sweep;
  const uint64_t tag = store_value_tag(e->store->store);
  uint64_t element_work = 0, element_bytes = 0; /* a collection's elements are logged just before its key */
  struct wal_op op;
  bool locked = false;
  if (!tag && !s->eviction) return;
  for (size_t i = 0; i < n; i++)
    for (size_t at = 0; body_next_op(bodies[i].data, bodies[i].n, &at, &op) == DW_OK;) {
      if (op.type == OP_PUT && op.key[0] == NS_ELEMENTS) {
        element_bytes += op.klen + op.vlen;
        element_work += 1 + (op.klen + op.vlen) / 1024;
      }
      if (op.type != OP_PUT || !(s->eviction || value_tagged(tag, op.val, op.vlen)) || !ns_is_database(op.key[0]))
        continue;
      struct sweep_record r = {.ns = op.key[0], .key = (const char *)op.key + 1, .klen = op.klen - 1};
      const uint64_t stored = take_value(&r, tag, op.val, op.vlen, s->eviction != NULL);
      if (s->eviction) sweep_evict_put(e, &r, stored + element_bytes);
      element_bytes = 0;
      if (!sweep_due_ms(&r)) continue;
      if (!locked) pthread_mutex_lock(&s->mu);
      locked = true;
      sweep_expired_add(s, &r);
    }
  if (locked) pthread_mutex_unlock(&s->mu);
  if (element_work) atomic_fetch_add(&s->orphans.put, element_work);
}

/* ---- finding ----------------------------------------------------------------------------------------- */

/* A key to delete. These are stored consecutively in sweep.candidates. */
struct candidates {
  struct sweep_record record; /* `key` is set on each access, because the buffer may move */
  bool should_delete;
  char key[];
};

static size_t candidate_bytes(size_t klen) {
  return sizeof(struct candidates) + (klen + 7) / 8 * 8;
}

static struct candidates *next_candidate(struct sweep *s, size_t *at) {
  if (*at == s->candidates.len) return NULL;
  struct candidates *d = (struct candidates *)(s->candidates.data + *at);
  *at += candidate_bytes(d->record.klen);
  d->record.key = d->key;
  return d;
}

static int add_candidate(struct sweep *s, const struct sweep_record *r) {
  const int rc = buf_reserve(&s->candidates, candidate_bytes(r->klen));
  if (rc) return rc;
  struct candidates *d = (struct candidates *)(s->candidates.data + s->candidates.len);
  d->record = *r;
  d->should_delete = false;
  memcpy(d->key, r->key, r->klen);
  s->candidates.len += candidate_bytes(r->klen);
  return DW_OK;
}

int sweep_walk(struct sweep *s, struct store *store, struct sweep_walk *w, dw_range range,
               bool (*should_delete)(void *arg, const struct sweep_record *), void *arg) {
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
    const uint64_t work = 1 + take_value(&r, store_value_tag(store), val, n, s->eviction_turn) / 1024;
    s->work += work;
    if (!should_delete(arg, &r)) continue;
    s->useful += work;
    if (!s->eviction_turn && !deadline_passed(r.deadline_ms, s->now_ms)) rc = sweep_fields_prepare(s, &r);
    if (rc == DW_OK) rc = add_candidate(s, &r);
  }
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

/* ---- deleting ---------------------------------------------------------------------------------------- */

static int delete_candidates(struct sweep *s, struct write_view *v, bool expired, dw_batch *out) {
  size_t at = 0;
  for (struct candidates *d; (d = next_candidate(s, &at));) {
    if (d->record.expired_fields || deadline_passed(d->record.deadline_ms, s->now_ms) != expired) continue;
    int rc = write_view_check_unchanged(v, d->record.ns, d->key, d->record.klen, &s->point);
    if (rc == DW_OK && expired) rc = write_view_check_expiry(v, d->record.ns, d->key, d->record.klen);
    d->should_delete = rc == DW_OK && !write_view_is_locked(v, d->record.ns, d->key, d->record.klen);
    if (d->should_delete) rc = batch_delete_in(out, d->record.ns, d->key, d->record.klen);
    if (rc && rc != DW_CONFLICT) return rc;
  }
  return DW_OK;
}

static int remove_fields(struct sweep *s, struct write_view *v, dw_batch *out) {
  size_t at = 0;
  int rc = DW_OK;
  for (struct candidates *d; rc == DW_OK && (d = next_candidate(s, &at));)
    if (d->record.expired_fields) rc = sweep_fields_remove(s, &d->record, v, out, &d->should_delete);
  return rc;
}

/* swept.h describes the order of the deletes and the extension. */
static int decide(void *arg, struct write_view *v, dw_batch *out) {
  int rc = remove_fields(arg, v, out);
  if (rc == DW_OK) rc = delete_candidates(arg, v, true, out);
  const uint32_t expired = out->ops;
  if (rc == DW_OK) rc = delete_candidates(arg, v, false, out);
  if (rc || !out->ops || write_view_format(v) < BATCH_NEWER_BLOCK) return rc;
  uint8_t evicted[5];
  return batch_extend(out, EXT_SWEPT, evicted, out->ops > expired ? varint32_put(evicted, out->ops - expired) : 0);
}

/* Accounts for a finished write. Keys that were not deleted go back into the expiry map, because the conflicting
 * write may never commit. */
static void finish_step(dw_engine *e, int rc) {
  struct sweep *s = e->sweep;
  uint64_t expired = 0, evicted = 0, hashes = 0;
  size_t at = 0;
  if (s->orphans_turn) sweep_orphans_finish(e, rc);
  pthread_mutex_lock(&s->mu);
  for (struct candidates *d; (d = next_candidate(s, &at));) {
    if (rc == DW_OK && d->should_delete) {
      ++*(d->record.expired_fields ? &hashes : deadline_passed(d->record.deadline_ms, s->now_ms) ? &expired : &evicted);
      if (s->eviction_turn) eviction_evicted(s->eviction, d->record.bytes);
    } else if (sweep_due_ms(&d->record)) {
      sweep_expired_add(s, &d->record);
    }
  }
  pthread_mutex_unlock(&s->mu);
  atomic_fetch_add(&s->expired, expired);
  atomic_fetch_add(&s->evicted, evicted);
  if (s->eviction && s->eviction->phase != EVICTION_MEASURING) atomic_store(&s->measured_size, s->eviction->bytes);
  if (rc || (s->candidates.len && !expired && !evicted && !hashes))
    s->again_ns = engine_now_ns(e) + (rc ? AGAIN_NS : NO_PROGRESS_NS);
  buf_free(&s->candidates);
}

static void call_at(dw_engine *e, uint64_t ns) {
  engine_lock(e);
  if (e->background.manned && ns <= engine_now_ns(e))
    thread_pool_schedule(&e->background.sweep);
  else if (e->background.manned)
    thread_pool_schedule_at(&e->background.sweep, e->env, ns);
  engine_unlock(e);
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  dw_engine *e = arg;
  (void)lsn;
  finish_step(e, rc);
  atomic_store(&e->sweep->writing, false);
  call_at(e, 0);
}

/* ---- the job ----------------------------------------------------------------------------------------- */

/* Returns true if this node is the active primary. Resets the sweep in a new epoch, because earlier writes were not
 * tracked. */
static bool is_active_primary(dw_engine *e) {
  struct sweep *s = e->sweep;
  engine_lock(e);
  const bool primary = is_primary(e) && !e->tenure.fenced && !e->stopping;
  const uint64_t epoch = e->tenure.epoch;
  engine_unlock(e);
  if (!primary || s->epoch == epoch) return primary;
  s->epoch = epoch;
  sweep_orphans_reset(&s->orphans);
  sweep_forget_size(e);
  pthread_mutex_lock(&s->mu);
  s->unknown |= engine_format(e) >= BATCH_NEWER_BLOCK;
  pthread_mutex_unlock(&s->mu);
  return true;
}

static void throttle_writers(dw_engine *e, bool held) {
  engine_lock(e);
  pipeline_throttle(e, held);
  engine_unlock(e);
}

/* If `behind` is true, the write is submitted even when it is empty, because it gives the throttled writers their
 * turn. */
static void step(dw_engine *e, bool behind) {
  struct sweep *s = e->sweep;
  s->budget = behind ? BEHIND_STEPS * SWEEP_STEP_WORK : SWEEP_STEP_WORK;
  s->work = s->useful = 0;
  s->now_ms = cluster_time_expiry_ms(e);
  s->point = applied_point(e); /* tracking starts with the first write, so that write may delete nothing */
  struct store_ref *ref = store_ref_get(e);
  int rc = (s->orphans_turn    ? sweep_orphans_step
            : s->eviction_turn ? sweep_evict_step
                               : sweep_expired_step)(e, ref->store);
  store_ref_put(ref);
  if (rc == DW_OK && (s->candidates.len || s->orphans.deletes.ops || behind)) {
    const struct conditional_write write = {s->orphans_turn ? sweep_orphans_decide : decide, s};
    atomic_store(&s->writing, true);
    rc = conditional_write_first(e, &write, answered, e);
    if (rc == DW_OK) return;
    atomic_store(&s->writing, false);
  }
  finish_step(e, rc);
  call_at(e, 0);
}

void sweep_run(void *arg) {
  dw_engine *e = arg;
  struct sweep *s = e->sweep;
  if (atomic_load(&s->writing) || !is_active_primary(e)) return;
  uint64_t upkeep = UINT64_MAX;
  EACH_MODULE(m) if (m->sweep) upkeep = least(upkeep, m->sweep(e, s->epoch));
  if (upkeep != UINT64_MAX) call_at(e, upkeep);
  const uint64_t due = sweep_expired_next(e),
                 eviction = s->eviction ? eviction_next(s->eviction, atomic_load(&s->put_bytes)) : UINT64_MAX;
  const uint64_t keys = exclusive_writer_exists(e) ? UINT64_MAX : least(due, eviction), orphans = sweep_orphans_next(e);
  const uint64_t next = greatest(least(keys, orphans), s->again_ns);
  if (next == UINT64_MAX) return;
  const uint64_t now = engine_now_ns(e);
  if (next > now) {
    call_at(e, next);
    return;
  }
  s->orphans_turn = orphans <= now && (keys > now || !s->orphans_turn);
  if (s->orphans_turn) {
    step(e, false);
    return;
  }
  s->eviction_turn = eviction <= now && (due > now || !s->eviction_turn);
  const bool behind = s->eviction_turn && s->eviction && eviction_behind(s->eviction, atomic_load(&s->put_bytes));
  if (behind) throttle_writers(e, true);
  step(e, behind);
  if (behind) throttle_writers(e, false);
}

void sweep_wake(dw_engine *e) {
  if (is_primary(e) && (e->opt.max_bytes || engine_format(e) >= BATCH_NEWER_BLOCK)) call_at(e, 0);
}
