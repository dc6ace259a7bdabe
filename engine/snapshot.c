/* Snapshots: one point of the store for reads by any threads. */
#include <stdlib.h>

#include "engine/internal.h"
#include "engine/sweep.h"
#include "wal/base/status.h"

struct dw_snapshot {
  struct held held; /* first */
  struct snap_point at;
};

/* ---- a point of the store ------------------------------------------------------------------ */

static int take(struct snap_point *p) {
  struct store *store = p->ref->store;
  struct wal_pos pos;
  int rc = store->ops->snap_create(store, &p->snap);
  if (rc) return rc;
  rc = p->snap->ops->snap_marker(p->snap, &pos);
  struct delay_part part = {0};
  if (rc == DW_OK && p->e->opt.apply_delay_ms) rc = delay_part_of_snapshot(p->snap, pos.lsn, &part);
  if (rc) p->snap->ops->snap_destroy(p->snap);
  p->point = (dw_point){pos.epoch, part.lsn ? part.lsn : pos.lsn};
  return rc;
}

int snap_point_take(dw_engine *e, const dw_read_options *ro, struct snap_point *out) {
  int rc = read_consistent(e, ro);
  if (rc) return rc;
  struct snap_point p = {.ref = store_ref_get(e), .now_ms = block_time_judge(e), .e = e};
  if ((rc = take(&p)))
    store_ref_put(p.ref);
  else
    *out = p;
  return rc;
}

void snap_point_drop(struct snap_point *p) {
  if (!p->ref) return;
  p->snap->ops->snap_destroy(p->snap);
  store_ref_put(p->ref);
  *p = (struct snap_point){0};
}

int snap_point_get(const struct snap_point *p, const struct read_key *k, size_t klen, struct store_copy *copy) {
  struct read_plain plain = {.store = p->ref->store, .see = store_copy_value, .arg = copy, .now_ms = p->now_ms};
  sweep_read(p->e, k->internal, klen + 1);
  return p->snap->ops->snap_look(p->snap, k->internal, klen + 1, read_see_plain, &plain);
}

int snap_point_adopt(const struct snap_point *p, struct held_list *in, struct store_iter *it, dw_iter **out) {
  atomic_fetch_add_explicit(&p->ref->refs, 1, memory_order_relaxed);
  return iter_adopt(in, p->ref, it, &p->point, p->now_ms, out);
}

/* ---- life ---------------------------------------------------------------------------------- */

static void give_back(struct held *held) {
  snap_point_drop(&((dw_snapshot *)held)->at);
}

static int create(dw_engine *e, const dw_read_options *ro, dw_snapshot **out) {
  dw_snapshot *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  int rc = snap_point_take(e, ro, &s->at);
  if (rc) {
    free(s);
    return rc;
  }
  held_begin(&s->held, e->holders, give_back);
  *out = s;
  return DW_OK;
}

int dw_snapshot_create(dw_engine *e, const dw_read_options *ro, dw_snapshot **out) {
  VISIT;
  if (!e || !out) return dw_fail(DW_INVALID, "dw_snapshot_create: no engine, or nowhere to put the snapshot");
  const unsigned call = engine_call_begin(e);
  int rc = create(e, ro, out);
  engine_call_end(e, call);
  return rc;
}

void dw_snapshot_destroy(dw_snapshot *s) {
  VISIT;
  if (!s || held_inherited(&s->held)) return;
  held_let_go(&s->held);
  free(s);
}

dw_lsn dw_snapshot_lsn(const dw_snapshot *s) {
  return s ? s->at.point.lsn : 0;
}

dw_point dw_snapshot_point(const dw_snapshot *s) {
  return s ? s->at.point : (dw_point){0};
}

/* ---- reads --------------------------------------------------------------------------------- */

static int over(void) {
  return dw_fail(DW_CLOSED, "the snapshot has ended: its engine was closed, or is that of the parent process");
}

int dw_snapshot_get(dw_snapshot *s, const void *key, size_t klen, dw_value *out) {
  VISIT;
  struct read_key k;
  struct store_copy copy = {0};
  if (!s || !out) return dw_fail(DW_INVALID, "dw_snapshot_get: no snapshot, or nowhere to put the value");
  int rc = read_key(&k, NS_USER, key, klen);
  if (rc) return rc;
  rc = held_use(&s->held) ? DW_OK : over();
  if (rc == DW_OK) {
    rc = snap_point_get(&s->at, &k, klen, &copy);
    held_rest(&s->held);
  }
  read_key_free(&k);
  if (rc == DW_OK) read_give(out, &copy);
  return rc;
}

int dw_snapshot_iter(dw_snapshot *s, const dw_range *range, dw_iter **out) {
  VISIT;
  return engine_snapshot_iter(s, NS_USER, range, false, out);
}

int engine_snapshot_iter(dw_snapshot *s, uint8_t ns, const dw_range *range, bool stored, dw_iter **out) {
  struct store_iter *it;
  dw_range r;
  if (!s || !out) return dw_fail(DW_INVALID, "dw_snapshot_iter: no snapshot, or nowhere to put the iterator");
  int rc = range_check(range, &r);
  if (rc) return rc;
  if (!held_use(&s->held)) return over();
  struct snap_point at = s->at;
  if (stored) at.now_ms = 0;
  rc = at.snap->ops->snap_iter(at.snap, ns, &r, &it);
  if (rc == DW_OK) rc = snap_point_adopt(&at, s->held.in, it, out);
  held_rest(&s->held);
  return rc;
}
