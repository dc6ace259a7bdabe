/* Deletes the records of large collections that no key refers to any more. See orphan_policy.h.
 *
 * An id is never reused, so a collection that is an orphan in a snapshot of committed data stays one, unless a long
 * write is still building it. Its records can therefore be deleted without a condition. The owner record is deleted
 * last, so that the next primary finds whatever this one leaves. */
#include "engine/collections/peek.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write.h"
#include "engine/core/internal.h"
#include "engine/expiry/orphan_stats.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/maintenance/disk_space.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define COMMIT_BYTES (4u << 20) /* a step ends when its deletes take this much */

struct orphan_stats orphan_stats_get(dw_engine *e) {
  const struct orphans *o = &e->sweep->orphans;
  return (struct orphan_stats){atomic_load(&o->collections), atomic_load(&o->records),
                               atomic_load(&o->active) && is_primary(e)};
}

void sweep_orphans_reset(struct orphans *o) {
  o->plan = (struct orphan_plan){.min_work = SWEEP_STEP_WORK};
  o->from.id_n = 0;
  atomic_store(&o->active, false);
}

uint64_t sweep_orphans_next(dw_engine *e) {
  if (!(engine_features(e) & BLOCK_FEATURE_COLLECTIONS)) return UINT64_MAX;
  return orphan_next(&e->sweep->orphans.plan, applied_point(e).lsn);
}

/* ---- scanning ---------------------------------------------------------------------------------------- */

struct scan {
  struct orphans *o;
  struct store_snap *snap;
  uint64_t tag, budget;
  dw_lsn unfinished_bound;
  struct slice id; /* of the current owner record */
};

static bool budget_used(const struct scan *s) {
  return s->o->step.checked + s->o->step.deleted >= s->budget || s->o->deletes.body.len >= COMMIT_BYTES;
}

/* Ends the step before `key`, which is the current id or one of its records. */
static void stop_at(struct scan *s, const void *key, size_t n) {
  struct orphan_cursor *to = &s->o->to;
  to->id_n = s->id.n;
  to->n = least(n, sizeof to->key);
  memcpy(to->key, key, to->n);
}

static int see_key(void *arg, const char *val, size_t n) {
  const struct scan *s = arg;
  return orphan_value_owns(s->tag, val, n, s->id) ? DW_OK : DW_NOT_FOUND;
}

/* Continues after the previous step's deletes, because an iterator would have to step over each of them. */
static int delete_records(struct scan *s) {
  struct orphans *o = s->o;
  uint8_t end[COLLECTION_ID_BYTES];
  dw_range range = collection_record_range(s->id, end);
  struct store_iter *it;
  if (slice_equal(s->id, (struct slice){o->from.key, o->from.id_n})) {
    range.from = o->from.key;
    range.from_len = o->from.n;
  }
  int rc = s->snap->ops->snap_iter(s->snap, NS_ELEMENTS, &range, &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it)) {
    size_t klen, vlen;
    const char *key = it->ops->iter_key(it, &klen);
    if (o->deletes.ops && budget_used(s)) {
      stop_at(s, key, klen);
      break;
    }
    it->ops->iter_value(it, &vlen);
    o->step.deleted += 1 + (klen + vlen) / 1024;
    rc = batch_delete_in(&o->deletes, NS_ELEMENTS, key, klen);
  }
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

/* An owner record's value is the key as the store has it. A record of another form is from a newer release. */
static int visit_owner(struct scan *s, const char *owner, size_t n) {
  struct orphans *o = s->o;
  const size_t skip = value_head_bytes(s->tag, owner, n);
  if (!s->id.n || s->id.n > COLLECTION_ID_BYTES || n - skip < 2 || !ns_is_database((uint8_t)owner[skip])) return DW_OK;
  if (budget_used(s)) {
    stop_at(s, s->id.data, s->id.n);
    return DW_OK;
  }
  o->step.checked += ORPHAN_CHECK_WORK;
  int rc = s->snap->ops->snap_look(s->snap, owner + skip, n - skip, see_key, s);
  if (rc != DW_NOT_FOUND) return rc;
  if (collection_may_be_unfinished(s->id, s->unfinished_bound, &(dw_lsn){0})) {
    o->step.skipped = true;
    return DW_OK;
  }
  rc = delete_records(s);
  if (rc || o->to.id_n) return rc;
  o->owners_deleted++;
  return batch_delete_in(&o->deletes, NS_OWNERS, s->id.data, s->id.n);
}

static int scan_owners(struct scan *s) {
  struct orphans *o = s->o;
  const dw_range range = {.from = o->from.id_n ? o->from.key : NULL, .from_len = o->from.id_n};
  struct store_iter *it;
  int rc = s->snap->ops->snap_iter(s->snap, NS_OWNERS, &range, &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); it->ops->iter_valid(it); it->ops->iter_next(it)) {
    size_t n;
    s->id.data = (const uint8_t *)it->ops->iter_key(it, &s->id.n);
    const char *owner = it->ops->iter_value(it, &n);
    rc = visit_owner(s, owner, n);
    if (rc || o->to.id_n) break;
  }
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

int sweep_orphans_step(dw_engine *e, struct store *store) {
  struct orphans *o = &e->sweep->orphans;
  const uint64_t start_ns = engine_now_ns(e);
  struct scan s = {.o = o, .tag = store_value_tag(store), .unfinished_bound = long_writes_bound(e)};
  s.budget = orphan_begin_step(&o->plan, e->sweep->point.lsn, atomic_load(&o->put));
  engine_lock(e);
  o->step = (struct orphan_step){.disk_full = disk_space_needs_reserve(e)};
  engine_unlock(e);
  o->to.id_n = o->owners_deleted = 0;
  int rc = store->ops->snap_create(store, &s.snap);
  if (rc) return rc;
  rc = scan_owners(&s);
  s.snap->ops->snap_destroy(s.snap);
  o->step.ends_pass = !o->to.id_n;
  o->step.took_ns = engine_now_ns(e) - start_ns;
  if (o->deletes.ops) atomic_store(&o->active, true);
  return rc;
}

/* ---- deleting ---------------------------------------------------------------------------------------- */

/* In another epoch, the log may no longer contain the writes that the scan has seen. */
int sweep_orphans_decide(void *sweep, struct write_view *v, dw_batch *out) {
  const struct sweep *s = sweep;
  const dw_batch *deletes = &s->orphans.deletes;
  if (write_view_epoch(v) != s->epoch) return dw_fail(DW_CONFLICT, "the epoch has changed since the scan");
  int rc = DW_OK;
  EACH_MODULE(m) if (rc == DW_OK && m->check_scan) rc = m->check_scan(v, s->point.lsn);
  if (rc || (rc = buf_append(&out->body, deletes->body.data, deletes->body.len))) return rc;
  out->ops = deletes->ops;
  write_view_skip_tracking(v);
  return batch_extend(out, EXT_SWEPT, NULL, 0);
}

void sweep_orphans_finish(dw_engine *e, int rc) {
  struct orphans *o = &e->sweep->orphans;
  if (rc == DW_OK) {
    o->from = o->to;
    orphan_end_step(&o->plan, &o->step, engine_now_ns(e));
    atomic_fetch_add(&o->records, o->deletes.ops - o->owners_deleted);
    atomic_fetch_add(&o->collections, o->owners_deleted);
    if (o->step.ends_pass) atomic_store(&o->active, false);
  }
  buf_free(&o->deletes.body);
  o->deletes = (dw_batch){0};
}
