/* Snapshots: consistent views of the store that any number of threads may read. */
#include "engine/read/snapshot.h"

#include <stdlib.h>
#include <string.h>

#include "engine/apply/delay_file.h"
#include "engine/clock/cluster_time.h"
#include "engine/conditional/key_guard.h"
#include "engine/core/access.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/format/value_header.h"
#include "engine/read/consistency.h"
#include "engine/read/iterator.h"
#include "engine/read/open_handles.h"
#include "engine/read/read.h"
#include "engine/role/withhold.h"
#include "engine/store/over.h"
#include "engine/conditional/conditional_write_internal.h"
#include "engine/conditional/recent_writes.h"
#include "wal/base/status.h"

struct dw_snapshot {
  struct open_handle open_handle; /* must be first */
  struct snap_point at;
  bool flushed;      /* iterators hide the store's keys, and show only those of `run` */
  bool lacks_values; /* of the keys in `run`, or of those that are logged but not applied */
  bool is_repair;    /* iterators show suspended keys */
  struct run *run;   /* may be NULL */
};

/* ---- a consistent view of the store -------------------------------------------------------- */

static int take(struct snap_point *p) {
  struct store *store = p->ref->store;
  struct wal_pos pos;
  int rc = store->ops->snap_create(store, &p->snap);
  if (rc) return rc;
  rc = p->snap->ops->snap_marker(p->snap, &pos);
  struct delay_part part = {0};
  if (rc == DW_OK && engine_options(p->e)->apply_delay_ms) rc = delay_part_of_snapshot(p->snap, pos.lsn, &part);
  if (rc) p->snap->ops->snap_destroy(p->snap);
  p->point = (dw_point){pos.epoch, part.lsn ? part.lsn : pos.lsn};
  return rc;
}

int snap_point_take(dw_engine *e, const dw_read_options *ro, struct snap_point *out) {
  int rc = read_consistent(e, ro);
  if (rc) return rc;
  struct snap_point p = {.ref = store_ref_get(e), .now_ms = cluster_time_expiry_ms(e), .e = e};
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

static int look_in(const struct snap_point *p, const struct read_key *k, size_t klen, struct read_plain *plain) {
  const int rc = p->snap->ops->snap_look(p->snap, k->internal, klen + 1, read_see_plain, plain);
  if (rc != FOUND_SPLIT_STRING) return rc;
  return read_split_string(plain, (struct read_source){.store = p->ref->store, .snap = p->snap}, NULL);
}

static int check_guard(const struct snap_point *p, const struct read_key *k, size_t klen) {
  return key_guard_check_read(p->e, k->internal[0], (struct slice){k->internal + 1, klen},
                              (struct read_position){p->point.lsn, true});
}

int snap_point_get(const struct snap_point *p, const struct read_key *k, size_t klen, struct store_copy *copy) {
  struct split_string split;
  struct read_plain plain = {
      .store = p->ref->store, .see = store_copy_value, .arg = copy, .now_ms = p->now_ms, .split = &split};
  if (withhold_check(p->e)) return DW_STALE;
  if (check_guard(p, k, klen)) return DW_WRONG_SHARD;
  sweep_read(p->e, k->internal, klen + 1);
  return look_in(p, k, klen, &plain);
}

int snap_point_adopt(const struct snap_point *p, uint8_t ns, struct handle_list *in, struct store_iter *it,
                     dw_iter **out) {
  atomic_fetch_add_explicit(&p->ref->refs, 1, memory_order_relaxed);
  int rc = iter_adopt(in, p->ref, it, &p->point, p->now_ms, out);
  if (rc) return rc;
  if (!p->shows_all && ns_is_database(ns)) rc = iter_use_guard(*out, p->e);
  if (rc == DW_OK && iter_needs_pieces(p->e, ns)) rc = iter_open_pieces(*out, p->snap);
  if (rc == DW_OK) return DW_OK;
  dw_iter_destroy(*out);
  *out = NULL;
  return rc;
}

/* ---- creating and destroying --------------------------------------------------------------- */

static void release(struct open_handle *open_handle) {
  snap_point_drop(&((dw_snapshot *)open_handle)->at);
  run_unref(((dw_snapshot *)open_handle)->run);
}

static int create(dw_engine *e, const dw_read_options *ro, dw_snapshot **out) {
  dw_snapshot *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  int rc = snap_point_take(e, ro, &s->at);
  if (rc) {
    free(s);
    return rc;
  }
  handle_register(&s->open_handle, engine_holders(e), release);
  *out = s;
  return DW_OK;
}

static void release_nothing(struct open_handle *open_handle) {
  (void)open_handle;
}

int snap_point_lend(const struct snap_point *p, struct handle_list *in, dw_snapshot **out) {
  dw_snapshot *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->at = *p;
  handle_register(&s->open_handle, in, release_nothing);
  *out = s;
  return DW_OK;
}

int dw_snapshot_create(dw_engine *e, const dw_read_options *ro, dw_snapshot **out) {
  CANCEL_GUARD;
  if (!e || !out) return dw_fail(DW_INVALID, "dw_snapshot_create: the engine and the output pointer must not be NULL");
  const unsigned call = engine_call_begin(e);
  int rc = create(e, ro, out);
  engine_call_end(e, call);
  return rc;
}

void dw_snapshot_destroy(dw_snapshot *s) {
  CANCEL_GUARD;
  if (!s || handle_inherited(&s->open_handle)) return;
  handle_unregister(&s->open_handle);
  free(s);
}

dw_lsn dw_snapshot_lsn(const dw_snapshot *s) {
  return s ? s->at.point.lsn : 0;
}

dw_point dw_snapshot_point(const dw_snapshot *s) {
  return s ? s->at.point : (dw_point){0};
}

/* ---- snapshots that include logged but unapplied writes ------------------------------------- */

/* Every writer waits while the changes are copied and sorted. With more than this it is cheaper to wait for the store.
 */
#define OVERLAY_CHANGES 4096u
#define OVERLAY_BYTES (64u << 10)

/* Appends a put or a delete. Only the header of the value is copied. */
static int add_key(dw_engine *e, const struct wal_op *op, dw_batch *out) {
  const uint64_t tag = engine_value_tag(e);
  struct batch_record record = {op->type, op->key[0], op->key + 1, op->klen - 1, .val = op->val};
  struct value_head head;
  if (op->type == OP_PUT && value_tagged(tag, op->val, op->vlen))
    record.vlen = value_head_get(tag, op->val, op->vlen, &head);
  out->ops++;
  return batch_add_record(&out->body, &record);
}

/* Appends the changes after `lsn`. */
static int logged_keys(dw_engine *e, const struct recent_writes *logged, uint8_t ns, dw_lsn lsn, dw_batch *out,
                       dw_lsn *waits_for) {
  const size_t count = recent_writes_count_since(logged, lsn);
  const uint8_t *key;
  bool possible = count <= OVERLAY_CHANGES && recent_writes_floor(logged) <= lsn;
  for (size_t i = count; possible && i-- > 0;) {
    const struct recent_write *c = recent_writes_newest(logged, i, &key);
    if (c->type != OP_DELETE_RANGE && key[0] != ns) continue;
    possible = (c->type == OP_DELETE || (c->type == OP_PUT && c->kept)) && out->body.len < OVERLAY_BYTES;
    if (!possible) break;
    const int rc = add_key(e, &(struct wal_op){c->type, key, c->klen, key + c->klen, c->vlen}, out);
    if (rc) return rc;
  }
  if (possible) return DW_OK;
  *waits_for = count ? recent_writes_newest(logged, 0, &key)->lsn : recent_writes_floor(logged);
  return DW_WOULD_BLOCK;
}

/* Appends the changes of `own`. A range delete discards all that came before it, and sets *flushed. */
static int own_keys(dw_engine *e, const dw_batch *own, uint8_t ns, dw_batch *out, bool *flushed) {
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = own->ext_bytes; rc == DW_OK && body_next_op(own->body.data, own->body.len, &at, &op) == DW_OK;) {
    if (op.key[0] != ns) continue;
    if (op.type == OP_DELETE_RANGE) {
      dw_batch_clear(out);
      *flushed = true;
    } else {
      rc = add_key(e, &op, out);
    }
  }
  return rc;
}

static int sorted_run(const dw_batch *b, struct run **out) {
  struct buf scratch = {0};
  struct run_bytes *bytes = run_bytes_new(b->body.len);
  if (!bytes) return dw_fail_nomem(b->body.len);
  memcpy(bytes->data, b->body.data, b->body.len);
  const int rc = run_make(bytes, 0, b->body.len, b->ops, &scratch, out);
  run_bytes_unref(bytes);
  buf_free(&scratch);
  return rc;
}

int snapshot_of_logged_keys(dw_engine *e, const struct recent_writes *logged, const dw_batch *own, uint8_t ns,
                            uint64_t now_ms, dw_lsn *waits_for, dw_snapshot **out) {
  dw_snapshot *s = calloc(1, sizeof *s);
  dw_batch keys = {0};
  if (!s) return dw_fail_nomem(sizeof *s);
  int rc = snap_point_take(e, NULL, &s->at);
  if (rc == DW_OK && logged) rc = logged_keys(e, logged, ns, s->at.point.lsn, &keys, waits_for);
  if (rc == DW_OK) rc = own_keys(e, own, ns, &keys, &s->flushed);
  if (rc == DW_OK && keys.ops) rc = sorted_run(&keys, &s->run);
  s->at.now_ms = now_ms;
  s->lacks_values = true;
  if (s->run && !s->flushed) {
    const struct wal_pos pos = {.lsn = s->at.point.lsn, .epoch = s->at.point.epoch};
    rc = store_over_snap(s->at.snap, &pos, &s->run, 1, &s->at.snap);
    if (rc) { /* the failed call has destroyed the store's snapshot */
      store_ref_put(s->at.ref);
      s->at.ref = NULL;
    }
  }
  buf_free(&keys.body);
  if (rc) {
    release(&s->open_handle);
    free(s);
    return rc;
  }
  handle_register(&s->open_handle, engine_holders(e), release);
  *out = s;
  return DW_OK;
}

/* ---- reads --------------------------------------------------------------------------------- */

static int over(void) {
  return dw_fail(
      DW_CLOSED,
      "the snapshot is no longer valid: its engine was closed, or was opened by the parent of this forked process");
}

int dw_snapshot_get(dw_snapshot *s, const void *key, size_t klen, dw_value *out) {
  CANCEL_GUARD;
  struct read_key k;
  struct store_copy copy = {0};
  if (!s || !out) return dw_fail(DW_INVALID, "dw_snapshot_get: the snapshot and the output pointer must not be NULL");
  int rc = read_key(&k, NS_USER, key, klen);
  if (rc) return rc;
  rc = handle_enter(&s->open_handle) ? DW_OK : over();
  if (rc == DW_OK) {
    rc = snap_point_get(&s->at, &k, klen, &copy);
    handle_leave(&s->open_handle);
  }
  read_key_free(&k);
  if (rc == DW_OK) read_give(out, &copy);
  return read_result(rc);
}

int engine_snapshot_look_stored(dw_snapshot *s, uint8_t ns, const void *key, size_t klen, bool stored,
                                struct value_head *head, engine_see_fn see, void *arg) {
  struct read_key k;
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  rc = handle_enter(&s->open_handle) ? DW_OK : over();
  if (rc == DW_OK) {
    struct split_string split;
    struct read_plain plain = {s->at.ref->store, see, arg, .now_ms = stored ? 0 : s->at.now_ms, .any_type = true,
                               .split = &split};
    rc = withhold_check_read(s->at.e, ns);
    if (rc == DW_OK && !stored) rc = check_guard(&s->at, &k, klen);
    if (rc == DW_OK) rc = look_in(&s->at, &k, klen, &plain);
    *head = plain.head;
    if (rc == DW_OK) sweep_read(s->at.e, k.internal, klen + 1);
    handle_leave(&s->open_handle);
  }
  read_key_free(&k);
  return rc;
}

int engine_snapshot_look(dw_snapshot *s, uint8_t ns, const void *key, size_t klen, struct value_head *head,
                         engine_see_fn see, void *arg) {
  return engine_snapshot_look_stored(s, ns, key, klen, false, head, see, arg);
}

int dw_snapshot_iter(dw_snapshot *s, const dw_range *range, dw_iter **out) {
  CANCEL_GUARD;
  const int rc = engine_snapshot_iter(s, NS_USER, range, false, out);
  if (rc == DW_OK) iter_show_collections(*out, false);
  return rc;
}

void engine_snapshot_be_repair(dw_snapshot *s) {
  s->is_repair = true;
}

int engine_snapshot_iter(dw_snapshot *s, uint8_t ns, const dw_range *range, bool stored, dw_iter **out) {
  struct store_iter *it;
  dw_range r;
  if (!s || !out) return dw_fail(DW_INVALID, "dw_snapshot_iter: the snapshot and the output pointer must not be NULL");
  int rc = range_check(range, &r);
  if (rc) return rc;
  if (!handle_enter(&s->open_handle)) return over();
  struct snap_point at = s->at;
  if (stored) at.now_ms = 0, at.shows_all = true;
  rc = s->is_repair ? DW_OK : withhold_check_read(at.e, ns);
  if (rc == DW_OK) rc = at.snap->ops->snap_iter(at.snap, ns, s->flushed ? &(dw_range){"", 1, "", 1} : &r, &it);
  if (rc == DW_OK && s->flushed && s->run) rc = store_over_create(it, ns, &r, &s->run, 1, &it);
  const enum split_need need = split_reads.need;
  if (s->lacks_values) split_reads.need = SPLIT_LENGTH;
  if (rc == DW_OK) rc = snap_point_adopt(&at, ns, s->open_handle.in, it, out);
  split_reads.need = need;
  if (rc == DW_OK) iter_show_collections(*out, true);
  handle_leave(&s->open_handle);
  return rc;
}
