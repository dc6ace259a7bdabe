/* One order of keys out of several: the store's own iterator, and runs of operations that the store does not have yet.
 *
 * The iterator stands at a key. Of each run it knows how many keys are less than that one (`pos`), so the candidates
 * for the next step are run[pos], the key itself passed over, and for a step back run[pos - 1]. The store's iterator
 * stands on one side: at the first key that is not less, or, after steps back, at the last one that is less.
 *
 *            ... b   d | f   h ...      the iterator is at f
 *   run                ^pos
 *   store        ^before ^not before    either
 *
 * Where several have a key the newest says what it is; where that deleted it, the search goes on.
 */
#include "engine/store/over.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

#define ADDED_LOOKS 1000u

struct over {
  struct store_iter base;
  struct store_iter *under;
  bool before; /* on which side `under` stands */
  bool valid;
  bool in_run; /* the key is `op`'s, else `under`'s */
  struct wal_op op;
  uint64_t head;      /* its */
  struct wal_op near; /* see nearest() */
  uint64_t near_head;
  bool found, found_ahead, found_any;
  uint8_t ns;
  uint32_t common; /* to all runs: see run_head */
  unsigned count;
  struct lane {
    struct run *run;
    uint32_t low, pos, high; /* low to high: those of the namespace and range */
    uint32_t seen;           /* operation seen - 1 has `head`; 0: none */
    uint64_t head;
  } at[];
};

static const struct store_ops over_ops;

static struct over *over_of(struct store_iter *it) {
  return (struct over *)it;
}

/* ---- the two sides ------------------------------------------------------------------------- */

static bool under_valid(const struct over *o) {
  return o->under->ops->iter_valid(o->under);
}

/* Of the operation's key against the one at which `under` stands. */
static int compare_under(const struct over *o, const struct wal_op *op) {
  size_t n;
  const char *key = o->under->ops->iter_key(o->under, &n);
  return key_cmp(op->key + 1, op->klen - 1, key, n);
}

/* Is there a next operation in a run? Its head is known then. Most runs do not move with most steps. */
static bool candidate(const struct over *o, struct lane *l, bool ahead, uint32_t *which) {
  if (l->pos == (ahead ? l->high : l->low)) return false;
  *which = ahead ? l->pos : l->pos - 1;
  if (l->seen == *which + 1) return true;
  l->head = run_head(l->run, *which, o->common);
  l->seen = *which + 1;
  return true;
}

/* The nearest key in the runs, ahead or behind, as its newest operation. While only `under` moves it stays the same. */
static bool nearest(struct over *o, bool ahead, struct wal_op *best) {
  if (!o->found || o->found_ahead != ahead) {
    const struct lane *from = NULL;
    uint32_t from_which = 0;
    for (unsigned i = 0; i < o->count; i++) { /* later ones are newer */
      struct lane *l = &o->at[i];
      uint32_t which;
      if (!candidate(o, l, ahead, &which)) continue;
      int c = from ? (l->head > from->head) - (l->head < from->head) : 0;
      if (from && !c) {
        const struct wal_op a = run_op(l->run, which), b = run_op(from->run, from_which);
        c = op_key_cmp(&a, &b);
      }
      if (ahead ? c > 0 : c < 0) continue;
      from = l;
      from_which = which;
    }
    o->found = true;
    o->found_ahead = ahead;
    o->found_any = from;
    if (from) {
      o->near = run_op(from->run, from_which);
      o->near_head = from->head;
    }
  }
  *best = o->near;
  return o->found_any;
}

/* Moves all that have the key past it: onto its other side. */
static void pass(struct over *o, const struct wal_op *key, uint64_t head, bool ahead) {
  for (unsigned i = 0; i < o->count; i++) {
    struct lane *l = &o->at[i];
    uint32_t which;
    if (!candidate(o, l, ahead, &which) || l->head != head) continue;
    const struct wal_op op = run_op(l->run, which);
    if (op_key_cmp(&op, key) != 0) continue;
    if (ahead)
      l->pos++;
    else
      l->pos--;
    if (ahead && l->pos < l->high) run_foresee(l->run, l->pos);
  }
  o->found = false;
}

static void under_step(struct over *o, bool ahead) {
  if (ahead)
    o->under->ops->iter_next(o->under);
  else
    o->under->ops->iter_prev(o->under);
}

/* `under` has found no more keys because there are none, not because it met an error. */
static bool under_ended(struct over *o) {
  return o->under->ops->iter_status(o->under) == DW_OK;
}

/* ---- finding a key ------------------------------------------------------------------------- */

/* The first key from here on: no run's pos and not `under` is beyond it. */
static void settle_ahead(struct over *o) {
  for (;;) {
    struct wal_op op;
    bool in_runs = nearest(o, true, &op), in_store = under_valid(o);
    o->valid = (in_runs || in_store) && (in_store || under_ended(o));
    if (!o->valid) return;
    int c = !in_store ? -1 : !in_runs ? 1 : compare_under(o, &op);
    o->in_run = c <= 0;
    o->op = op;
    o->head = o->near_head;
    if (c > 0 || op.type == OP_PUT) return;
    pass(o, &op, o->head, true);
    if (c == 0) under_step(o, true);
  }
}

/* The last key before here. */
static void settle_behind(struct over *o) {
  for (;;) {
    if (!o->before) {
      if (under_valid(o))
        under_step(o, false);
      else if (under_ended(o))
        o->under->ops->iter_last(o->under);
      o->before = true;
    }
    struct wal_op op;
    bool in_runs = nearest(o, false, &op), in_store = under_valid(o);
    o->valid = (in_runs || in_store) && (in_store || under_ended(o));
    if (!o->valid) return;
    int c = !in_store ? 1 : !in_runs ? -1 : compare_under(o, &op);
    o->in_run = c >= 0;
    o->op = op;
    o->head = o->near_head;
    if (c <= 0) o->before = false; /* it stands at the key itself */
    if (c < 0) return;
    pass(o, &op, o->head, false);
    if (op.type == OP_PUT) return;
  }
}

/* ---- store_ops ----------------------------------------------------------------------------- */

static void over_seek(struct store_iter *it, const void *key, size_t klen) {
  struct over *o = over_of(it);
  o->under->ops->iter_seek(o->under, key, klen);
  for (unsigned i = 0; i < o->count; i++) {
    const uint32_t pos = run_before(o->at[i].run, o->ns, key, klen);
    o->at[i].pos = pos < o->at[i].low ? o->at[i].low : pos > o->at[i].high ? o->at[i].high : pos;
    if (o->at[i].pos < o->at[i].high) run_foresee(o->at[i].run, o->at[i].pos);
  }
  o->found = o->before = false;
  settle_ahead(o);
}

static void over_first(struct store_iter *it) {
  struct over *o = over_of(it);
  o->under->ops->iter_first(o->under);
  for (unsigned i = 0; i < o->count; i++) o->at[i].pos = o->at[i].low;
  o->found = o->before = false;
  settle_ahead(o);
}

static void over_last(struct store_iter *it) {
  struct over *o = over_of(it);
  o->under->ops->iter_last(o->under);
  for (unsigned i = 0; i < o->count; i++) o->at[i].pos = o->at[i].high;
  o->found = false;
  o->before = true;
  settle_behind(o);
}

static void over_next(struct store_iter *it) {
  struct over *o = over_of(it);
  if (!o->valid) return;
  if (!o->in_run) {
    under_step(o, true);
  } else {
    if (o->before) { /* all of the store's keys behind that one are beyond ours, or ours */
      if (under_valid(o))
        under_step(o, true);
      else
        o->under->ops->iter_first(o->under);
      o->before = false;
    }
    if (under_valid(o) && compare_under(o, &o->op) == 0) under_step(o, true);
    pass(o, &o->op, o->head, true);
  }
  settle_ahead(o);
}

static void over_prev(struct store_iter *it) {
  if (over_of(it)->valid) settle_behind(over_of(it));
}

static bool over_valid(const struct store_iter *it) {
  return ((const struct over *)it)->valid;
}

static const char *over_key(const struct store_iter *it, size_t *n) {
  const struct over *o = (const struct over *)it;
  assert(o->valid);
  if (!o->in_run) return o->under->ops->iter_key(o->under, n);
  *n = o->op.klen - 1;
  return (const char *)o->op.key + 1;
}

static const char *over_value(const struct store_iter *it, size_t *n) {
  const struct over *o = (const struct over *)it;
  assert(o->valid);
  if (!o->in_run) return o->under->ops->iter_value(o->under, n);
  *n = o->op.vlen;
  return (const char *)o->op.val;
}

static int over_status(const struct store_iter *it) {
  const struct over *o = (const struct over *)it;
  return o->under->ops->iter_status(o->under);
}

/* Has a run that is newer than run i the key? */
static bool outdated(const struct over *o, unsigned i, const struct wal_op *op) {
  while (++i < o->count) {
    const struct run *r = o->at[i].run;
    const uint32_t at = run_before(r, o->ns, op->key + 1, op->klen - 1);
    if (at == o->at[i].high) continue;
    const struct wal_op found = run_op(r, at);
    if (op_key_cmp(&found, op) == 0) return true;
  }
  return false;
}

/* By how many the operations change the number of keys, as some of them tell. */
static int64_t keys_added(struct over *o) {
  int64_t added = 0;
  uint32_t all = 0;
  for (unsigned i = 0; i < o->count; i++) all += o->at[i].high - o->at[i].low;
  const uint32_t step = all / ADDED_LOOKS + 1;
  for (unsigned i = 0; i < o->count; i++) {
    bool positioned = false;
    for (uint32_t at = o->at[i].low; at < o->at[i].high; at += step) {
      const struct wal_op op = run_op(o->at[i].run, at);
      if (outdated(o, i, &op)) continue;
      /* A seek steps over all deleted keys that follow, so it must not be repeated among them. */
      if (!positioned || (under_valid(o) && compare_under(o, &op) > 0))
        o->under->ops->iter_seek(o->under, op.key + 1, op.klen - 1);
      positioned = true;
      const bool there = under_valid(o) && compare_under(o, &op) == 0;
      added += (op.type == OP_PUT) - there;
    }
  }
  return added * step;
}

static struct store_iter *over_settled(struct store_iter *it, int64_t *added) {
  struct over *o = over_of(it);
  *added = keys_added(o);
  o->valid = false;
  return o->under;
}

static void over_destroy(struct store_iter *it) {
  if (!it) return;
  struct over *o = over_of(it);
  for (unsigned i = 0; i < o->count; i++) run_unref(o->at[i].run);
  o->under->ops->iter_destroy(o->under);
  free(o);
}

/* How many are of lower namespaces? */
static uint32_t below(const struct run *r, unsigned ns) {
  return ns > UINT8_MAX ? r->count : run_before(r, (uint8_t)ns, NULL, 0);
}

int store_over_create(struct store_iter *under, uint8_t ns, const dw_range *range, struct run *const *runs, unsigned n,
                      struct store_iter **out) {
  struct over *o = calloc(1, sizeof *o + n * sizeof o->at[0]);
  if (!o) {
    under->ops->iter_destroy(under);
    return dw_fail_nomem(sizeof *o);
  }
  o->base.ops = &over_ops;
  o->under = under;
  o->ns = ns;
  o->count = n;
  o->common = runs_common(runs, n);
  for (unsigned i = 0; i < n; i++) {
    struct run *r = o->at[i].run = run_ref(runs[i]);
    o->at[i].low = o->at[i].pos = range && range->from ? run_before(r, ns, range->from, range->from_len) : below(r, ns);
    o->at[i].high = range && range->to ? run_before(r, ns, range->to, range->to_len) : below(r, ns + 1u);
  }
  *out = &o->base;
  return DW_OK;
}

static const struct store_ops over_ops = {.name = "overlay",
                                          .iter_destroy = over_destroy,
                                          .iter_seek = over_seek,
                                          .iter_first = over_first,
                                          .iter_last = over_last,
                                          .iter_next = over_next,
                                          .iter_prev = over_prev,
                                          .iter_valid = over_valid,
                                          .iter_key = over_key,
                                          .iter_value = over_value,
                                          .iter_status = over_status,
                                          .iter_settled = over_settled};
