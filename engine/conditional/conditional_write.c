/* Evaluates a group of writes (conditional_write.h). The holder of the log role does it, without the engine's mutex. */
#include "engine/conditional/conditional_write.h"

#include <string.h>

#include "engine/commit/log_step.h"
#include "engine/conditional/conditional_write_state.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/conditional/key_waits_internal.h"
#include "engine/core/store_ref.h"
#include "engine/store/store.h"
#include "wal/base/status.h"

#define TRACKED_OPS 4096u /* of a long write with more operations, only the keys are tracked */

/* ---- deciding one write ---------------------------------------------------------------------------- */

static bool any_locks(const struct conditional_writes *x) {
  return x->locks.in_use || long_writes_exist(&x->long_writes);
}

/* Returns true if `bytes` more would not fit in the group's block (log_step.c). A decide function can make a write
 * larger than it was in the queue. */
static bool group_full(const struct request_list *kept, size_t bytes) {
  return kept->count && (kept->bytes + bytes > GROUP_MAX_BYTES || kept->count >= GROUP_MAX_COUNT);
}

/* Combines the request's own operations with the decided ones. Appends the result to `bodies`, at offset r->made_at. */
static int make_body(dw_engine *e, struct write_view *v, struct write_request *r) {
  struct conditional_writes *x = e->conditional_writes;
  const dw_batch *out = &x->out;
  const uint8_t *own = NULL;
  size_t own_n = 0;
  int rc = v->drop || !r->ops ? DW_OK : request_own_body(e, r, &own, &own_n);
  if (rc == DW_OK && own_n + out->body.len > DW_MAX_BATCH_BYTES)
    rc = dw_fail(DW_INVALID, "nothing was done: the commit would exceed %u bytes, the size limit of a batch",
                 DW_MAX_BATCH_BYTES);
  if (rc == DW_OK && r->ext_bytes && out->ext_bytes)
    rc = dw_fail(DW_INVALID, "nothing was done: the batch and its conditional part both carry commit metadata (an "
                             "extension), but only one may");
  v->next_group = rc == DW_OK && group_full(v->kept, own_n + out->body.len);
  if (v->next_group) return DW_OK;
  const size_t from = x->bodies.len, ext = r->ext_bytes;
  if (rc == DW_OK && ext) rc = buf_append(&x->bodies, r->body, ext);
  if (rc == DW_OK && out->ext_bytes) rc = buf_append(&x->bodies, out->body.data, out->ext_bytes);
  if (rc == DW_OK && own_n) rc = buf_append(&x->bodies, own, own_n);
  if (rc == DW_OK && out->ops)
    rc = buf_append(&x->bodies, out->body.data + out->ext_bytes, out->body.len - out->ext_bytes);
  if (rc) {
    x->bodies.len = from;
    return rc;
  }
  wal_block_unref(r->built);
  r->built = v->budget.state == BUDGET_ADOPTED
                 ? long_write_take_block(v, (struct slice){x->bodies.data + from, x->bodies.len - from})
                 : NULL;
  r->made = true;
  r->made_at = from;
  r->body_bytes = (uint32_t)(x->bodies.len - from);
  r->ext_bytes = (uint32_t)ext + out->ext_bytes;
  r->ops = (own_n ? r->ops : 0) + out->ops;
  if (out->kind != BATCH_PLAIN) r->kind = out->kind;
  r->decided_features = out->features;
  return DW_OK;
}

/* Gives the write the rules of the keys that it will log. It may then need a block of its own, in the next group. */
static int apply_rules(dw_engine *e, struct write_view *v, struct write_request *r) {
  const uint8_t *own = NULL;
  size_t own_n = 0;
  bool changed = false;
  int rc = v->drop ? DW_OK : write_view_batch(v, &own, &own_n);
  if (rc == DW_OK)
    rc = e->write_rules.after_decide(e, r, own, own_n, &e->conditional_writes->out, v->locking.policy_limit, &changed);
  if (rc == DW_OK && changed) v->next_group = !log_fits_woken(v->turn, v->kept->count, v->last_kept, r);
  return rc;
}

static int own_operations(struct write_view *v, struct slice *own) {
  *own = (struct slice){0};
  return v->drop ? DW_OK : write_view_batch(v, &own->data, &own->n);
}

static int check_locks(dw_engine *e, struct write_view *v) {
  const dw_batch *out = &e->conditional_writes->out;
  struct slice own;
  int rc = own_operations(v, &own);
  if (rc == DW_OK) rc = write_view_await_operations(v, own);
  if (rc || !out->ops || v->budget.state == BUDGET_ADOPTED) return rc;
  return write_view_await_operations(v,
                                     (struct slice){out->body.data + out->ext_bytes, out->body.len - out->ext_bytes});
}

/* The trigger and the write rules see the write as if it were committed now, so that they cannot refuse it later. */
static int decide_locking(dw_engine *e, struct write_view *v, struct write_request *r) {
  const struct lock_owner *owner = e->conditional_writes->locks.owner;
  const struct write_trigger *trigger = engine_write_trigger(e);
  dw_batch *out = &e->conditional_writes->out;
  struct slice own;
  if (v->repeats || v->wait || r->ext_bytes)
    return dw_fail(DW_INVALID,
                   "nothing was prepared: a prepared transaction cannot block or have an idempotency token");
  int rc = own_operations(v, &own);
  if (rc == DW_OK) rc = owner->take(v, own, out);
  if (rc == DW_OK && trigger->in_use && !trigger->internal) rc = write_trigger_run(e, v, r);
  if (rc == DW_OK && write_rules_in_use(&e->write_rules)) rc = apply_rules(e, v, r);
  if (rc || v->next_group) return rc;
  v->drop = true;
  rc = owner->store(v, r->user, r->policy.minimum, out);
  return rc ? rc : make_body(e, v, r);
}

/* Runs the decide function. After DW_OK, the request must be logged unless it has set *ends. */
static int decide(dw_engine *e, struct write_view *v, struct write_request *r, bool *ends) {
  struct conditional_writes *x = e->conditional_writes;
  dw_batch_clear(&x->out);
  x->out.tag = write_view_tag(v);
  x->increments.len = 0;
  if (v->woken_by && long_writes_hold_back(v)) {
    *ends = true;
    return DW_OK;
  }
  int rc = x->trigger.in_use ? x->trigger.ops->begin(v) : DW_OK;
  if (rc == DW_OK && x->locks.in_use) rc = x->locks.owner->load(v);
  if (rc == DW_OK && r->decide) rc = r->decide(r->plan, v, &x->out);
  if (restricts_keys(e) && rc == DW_OK && !v->waits_for && !v->repeats) rc = key_restrictions_check_write(v);
  if (v->locking.takes) return rc || v->waits_for ? rc : decide_locking(e, v, r);
  if (any_locks(x) && rc == DW_OK && !v->waits_for && !v->repeats && !v->locking.releases) rc = check_locks(e, v);
  if (x->trigger.in_use && !x->trigger.internal && rc == DW_OK && !v->waits_for && !v->repeats)
    rc = write_trigger_run(e, v, r);
  if (v->waits_for || rc) return rc;
  if (v->repeats || !(x->out.ops || (r->ops && !v->drop))) {
    *ends = true;
    return DW_OK;
  }
  if (write_rules_in_use(&e->write_rules) || r->policy.minimum.mode) rc = apply_rules(e, v, r);
  if (rc || v->next_group) return rc;
  if (!x->out.ops && !x->out.ext_bytes && !v->drop) return DW_OK; /* log the request unchanged */
  if (x->out.kind != BATCH_PLAIN && write_view_format(v) < BATCH_NEWER_BLOCK) return write_view_require_format_2(v);
  return make_body(e, v, r);
}

/* ---- evaluating a group ---------------------------------------------------------------------------- */

/* An earlier primary may have left locks. */
static bool may_have_locks(const dw_engine *e) {
  const struct key_locks *l = &e->conditional_writes->locks;
  return l->in_use || (log_may_have_locks(e) && l->epoch != e->tenure.epoch);
}

bool conditional_writes_active(const dw_engine *e, const struct request_list *group) {
  return e->conditional_writes->on || group->deciding || long_writes_exist(&e->conditional_writes->long_writes) ||
         e->conditional_writes->trigger.in_use || may_have_locks(e) || may_have_trigger(e, e->applied.lsn) ||
         restricts_keys(e) || atomic_load_explicit(&e->conditional_writes->asked, memory_order_relaxed);
}

static void answer_later(struct write_request *r, int rc, dw_lsn repeats, dw_lsn after) {
  r->decided = true;
  r->verdict = rc;
  /* A rejected write only waits for the earlier write. It must not carry that LSN, or it would get that write's
   * result. */
  r->lsn = rc ? 0 : repeats;
  r->after = after > repeats ? after : repeats;
  r->error[0] = '\0';
  if (rc) request_keep_error(r);
}

static void record(dw_engine *e, struct write_request *r, dw_lsn lsn, bool wakes) {
  const uint8_t *body = r->made ? e->conditional_writes->bodies.data + r->made_at + r->ext_bytes : NULL;
  size_t n = r->body_bytes - r->ext_bytes;
  struct conditional_writes *x = e->conditional_writes;
  if (body || request_own_body(e, r, &body, &n) == DW_OK) {
    if (r->long_write && r->ops > TRACKED_OPS)
      tracking_add_keys(x, lsn, body, n);
    else
      tracking_add_body(x->logged, lsn, body, n);
    if (wakes) wait_table_note(&x->writes, body, n);
  } else { /* no memory to decompress it; lookups wait until it is applied */
    recent_writes_clear(x->logged, lsn);
    wait_table_note_all(&x->writes);
  }
}

/* Returns true if only the trigger uses `logged`. A write that it ignores then needs no deciding or tracking. */
static inline bool only_trigger(const dw_engine *e, const struct conditional_group *t) {
  const struct conditional_writes *x = e->conditional_writes;
  return x->trigger.in_use && x->trigger.loaded && !any_locks(x) && !t->locked.head && x->on && !t->later.head &&
         t->now_ns >= x->all_keys_until_ns && !restricts_keys(e);
}

static inline bool is_ignored(const dw_engine *e, const struct write_request *r) {
  return !r->decide && !r->behind_lock && r->body &&
         e->conditional_writes->trigger.ops->ignores(e, r->body + r->ext_bytes, r->body_bytes - r->ext_bytes, r->ops);
}

static bool pass_group(dw_engine *e, struct conditional_group *t) {
  if (!only_trigger(e, t)) return false;
  for (const struct write_request *r = t->group->head; r; r = r->next)
    if (!is_ignored(e, r)) return false;
  e->conditional_writes->partial = true;
  e->conditional_writes->end += t->group->count;
  return t->is_unchanged = true;
}

/* Fetches the keys of this request and the next ones into the CPU's cache. Returns the number of requests. */
static size_t prefetch_keys(dw_engine *e, const struct write_request *r) {
  uint64_t hashes[RECENT_PREFETCH_KEYS];
  size_t n = 0, requests = 0;
  for (; r && requests < RECENT_PREFETCH_KEYS; r = r->next, requests++)
    if (r->key_hash) hashes[n++] = r->key_hash, store_fetch(r->plan);
  if (n < 2 || !(n = recent_writes_prefetch(e->conditional_writes->logged, hashes, n))) return requests;
  unsigned ticket;
  struct store *store = store_enter(e, &ticket);
  if (store->ops->ahead) store->ops->ahead(store, hashes, n);
  store_leave(e, ticket);
  return requests;
}

/* Writes that have been woken come before the rest of the group. */
static struct write_request *next_request(dw_engine *e, struct conditional_group *t, bool any_waiting,
                                          struct key_wait **woken) {
  *woken = NULL;
  struct write_request *r = any_waiting && !t->later.head ? key_waits_next(e, woken) : NULL;
  return r ? r : request_list_pop(t->group);
}

/* rc is the result of the request's decide function. Returns the request's result. */
static int settle_wait(const struct write_view *v, struct write_request *r, struct key_wait *woken, int rc) {
  const bool postponed = v->waits_for || v->next_group;
  const enum wait_outcome outcome = postponed ? WAIT_POSTPONED : rc == DW_OK && v->wait ? WAIT_GOES_ON : WAIT_ENDS;
  if (!woken && outcome != WAIT_GOES_ON) return rc;
  const int error = key_waits_decided(v->e, woken ? woken : v->wait, woken != NULL, outcome, r);
  return error ? error : rc;
}

/* A router sends the write again after these refusals (router_may_retry), so its later writes must not be logged. A
 * long write passes on the error of a staged part, which can be any of them. */
static bool may_be_repeated(int rc) {
  return rc == DW_READ_ONLY || rc == DW_FENCED || rc == DW_NOT_ENOUGH_FOLLOWERS || rc == DW_STALE || rc == DW_TIMEOUT ||
         rc == DW_CLOSED || rc == DW_IO;
}

static void decide_group(dw_engine *e, struct conditional_group *t) {
  struct conditional_writes *x = e->conditional_writes;
  struct request_list kept;
  struct write_request *r;
  if (atomic_exchange(&x->asked, false)) {
    x->used_ns = t->now_ns;
    x->all_keys_until_ns = t->now_ns + TRACKING_IDLE_NS;
    if (x->partial) x->on = false;
  }
  const int known = tracking_sync_with_log(e, t);
  struct dw_message why;
  if (known) why = dw_error_keep();
  dw_lsn lsn = t->written;
  request_list_init(&kept);
  request_list_init(&t->decided);
  request_list_init(&t->later);
  request_list_init(&t->locked);
  x->bodies.len = 0;
  struct key_wait *woken;
  struct write_request *last_kept = NULL;
  bool any_waiting = x->on && wait_table_in_use(&x->writes);
  if (!any_waiting && pass_group(e, t)) return;
  for (size_t prefetched = 0; (r = next_request(e, t, any_waiting, &woken)); prefetched -= prefetched != 0) {
    if (r->key_hash && !prefetched && !woken && x->on) prefetched = prefetch_keys(e, r);
    if (!any_waiting && only_trigger(e, t) && is_ignored(e, r) && !group_full(&kept, r->body_bytes)) {
      x->partial = true;
      lsn++;
      last_kept = r;
      request_list_push(&kept, r);
      continue;
    }
    struct write_view v = {
        .e = e, .turn = t, .out = &x->out, .kept = &kept, .last_kept = last_kept, .request = r, .lsn = lsn + 1};
    bool ends = false;
    int rc = DW_OK;
    if (woken) {
      v.woken_by = &woken->keys[woken->woken_by - 1];
      rc = log_admit_woken(e, &woken->options, r);
      v.next_group = rc == DW_OK && !log_fits_woken(t, kept.count, last_kept, r);
    } else if (t->later.head || group_full(&kept, r->body_bytes)) {
      request_list_push(&t->later, r);
      continue;
    }
    if (!woken) rc = request_check_stream(r);
    if (rc == DW_OK && (r->behind_lock || (t->locked.head && lock_waits_follow(e, &t->locked, r)))) {
      request_list_push(&t->locked, r);
      continue;
    }
    if ((r->decide || x->trigger.in_use || any_locks(x) || restricts_keys(e) ||
         (known && may_have_trigger(e, t->applied.lsn))) &&
        rc == DW_OK && !v.next_group) {
      if (r->decide) x->used_ns = t->now_ns;
      rc = known ? dw_fail_prefix(dw_fail_again(known, &why), "nothing was done") : decide(e, &v, r, &ends);
      recent_writes_destroy(v.own_writes);
    }
    if (woken || v.wait) {
      rc = settle_wait(&v, r, woken, rc);
      any_waiting = true;
    }
    if (v.waits_for || v.next_group) {
      t->waits_for = v.waits_for;
      request_list_push(&t->later, r);
    } else if (v.locking.waits) {
      if (long_write_has_result(r)) long_write_discard(e, r); /* the holder may be waiting for its locks */
      r->lock_holder = x->locks.awaited;
      request_list_push(&t->locked, r);
    } else if (rc || ends) {
      if (!woken && may_be_repeated(rc)) request_stop_stream(r);
      answer_later(r, rc, v.repeats, v.unsettled ? lsn : 0);
      request_list_push(&t->decided, r);
    } else {
      lsn++;
      if (x->on && !v.untracked) record(e, r, lsn, any_waiting && !v.wait);
      if (r->long_write) long_write_release(e, r->long_write);
      t->changes_locks |= v.locking.takes || v.locking.releases;
      if (v.locking.takes || v.locking.releases)
        x->locks.owner->note_logged(e, x->bodies.data + r->made_at + r->ext_bytes, r->body_bytes - r->ext_bytes);
      last_kept = r;
      request_list_push(&kept, r);
    }
    if (v.ends_group) request_list_join(&t->later, t->group);
  }
  if (x->on) x->end = lsn;
  for (r = kept.head; r; r = r->next)
    if (r->made) r->body = x->bodies.data + r->made_at;
  request_list_take(t->group, &kept);
}

void conditional_writes_decide(dw_engine *e, struct conditional_group *t) {
  struct long_writes *l = &e->conditional_writes->long_writes;
  if (long_writes_exist(l)) long_writes_begin_group(l);
  decide_group(e, t);
  if (l->leader_holds_mu) long_writes_end_group(e, t);
}
