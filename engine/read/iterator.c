/* Public iterators. Each holds a reference to the store, and sees the data as of its creation.
 *
 * The current key and value are cached after each move, so the accessors do not call the store. They stay valid until
 * the next move, or until the engine is closed (open_handles.h). */
#include "engine/read/iterator.h"

#include <stdlib.h>
#include <string.h>

#include "dabbawal_collections.h"
#include "engine/clock/cluster_time.h"
#include "engine/conditional/key_guard.h"
#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/core/store_ref.h"
#include "engine/format/features.h"
#include "engine/format/value_header.h"
#include "engine/read/consistency.h"
#include "engine/read/open_handles.h"
#include "engine/read/snapshot.h"
#include "engine/role/withhold.h"
#include "wal/base/status.h"

struct dw_iter {
  struct open_handle open_handle; /* must be first */
  struct store_ref *ref;
  struct store_iter *it;
  dw_point point;
  uint64_t now_ms, deadline_ms;           /* the iterator's creation time; the current value's expiry time */
  uint64_t first_field_ms, last_field_ms; /* of the current value, if it is a hash */
  dw_lsn first_reserved;                  /* of the current value */
  uint8_t type;                           /* likewise */
  bool valid, shows_collections, shows_metadata;
  int wrong; /* the last seek had an invalid argument */
  const char *key, *val;
  size_t klen, vlen;
  enum split_need need;
  struct store_iter *pieces; /* over NS_ELEMENTS, in the same view; may be NULL */
  struct buf joined;         /* the value of the last split string */
  int rc;                    /* of reading that value; an error is final */
  char *error;
  const struct key_guard *guard; /* may be NULL */
  dw_engine *e;                  /* set together with `guard` */
  bool has_hidden_keys;
};

/* ---- ranges -------------------------------------------------------------------------------- */

int range_check(const dw_range *range, dw_range *out) {
  *out = range ? *range : (dw_range){0};
  if ((!out->from && out->from_len) || (!out->to && out->to_len))
    return dw_fail(DW_INVALID, "a range bound is NULL but its length is not 0");
  if (out->from_len > DW_MAX_KEY_BYTES + 1 || out->to_len > DW_MAX_KEY_BYTES + 1)
    return dw_fail(DW_INVALID, "a range bound is longer than the maximum key size of %u bytes", DW_MAX_KEY_BYTES);
  if (out->from && out->to && key_cmp(out->from, out->from_len, out->to, out->to_len) > 0) {
    out->to = out->from; /* an empty range */
    out->to_len = out->from_len;
  }
  return DW_OK;
}

/* ---- creating and destroying --------------------------------------------------------------- */

static void release(struct open_handle *open_handle) {
  dw_iter *i = (dw_iter *)open_handle;
  i->it->ops->iter_destroy(i->it);
  if (i->pieces) i->pieces->ops->iter_destroy(i->pieces);
  buf_free(&i->joined);
  free(i->error);
  store_ref_put(i->ref);
}

int iter_adopt(struct handle_list *in, struct store_ref *ref, struct store_iter *it, const dw_point *point,
               uint64_t now_ms, dw_iter **out) {
  dw_iter *i = calloc(1, sizeof *i);
  if (!i) {
    it->ops->iter_destroy(it);
    store_ref_put(ref);
    return dw_fail_nomem(sizeof *i);
  }
  i->ref = ref;
  i->it = it;
  i->point = *point;
  i->now_ms = now_ms;
  i->need = split_reads.need;
  handle_register(&i->open_handle, in, release);
  *out = i;
  return DW_OK;
}

int iter_use_guard(dw_iter *i, dw_engine *e) {
  i->e = e;
  i->guard = key_guard_of(e);
  return i->guard ? i->guard->check_scan(e) : DW_OK;
}

bool iter_has_hidden_keys(const dw_iter *i) {
  return i->has_hidden_keys;
}

bool iter_needs_pieces(const dw_engine *e, uint8_t ns) {
  return engine_features(e) & BLOCK_FEATURE_SPLIT_STRINGS && ns_is_database(ns) && split_reads.need == SPLIT_WHOLE;
}

int iter_open_pieces(dw_iter *i, struct store_snap *snap) {
  return snap->ops->snap_iter(snap, NS_ELEMENTS, &(dw_range){0}, &i->pieces);
}

/* Keys and pieces need two store iterators, which show the same data only if they come from one snapshot. A key guard
 * needs the snapshot's exact LSN. */
static int create_on_snapshot(dw_engine *e, uint8_t ns, const dw_range *range, bool stored, dw_iter **out) {
  struct snap_point at;
  struct store_iter *it;
  int rc = snap_point_take(e, NULL, &at);
  if (rc) return rc;
  if (stored) at.now_ms = 0, at.shows_all = true;
  rc = at.snap->ops->snap_iter(at.snap, ns, range, &it);
  if (rc == DW_OK) rc = snap_point_adopt(&at, ns, engine_holders(e), it, out);
  snap_point_drop(&at);
  return rc;
}

static int create(dw_engine *e, const dw_read_options *ro, uint8_t ns, const dw_range *range, bool stored,
                  dw_iter **out) {
  struct store_iter *it;
  int rc = withhold_check_read(e, ns);
  if (rc == DW_OK) rc = read_consistent(e, ro);
  if (rc) return rc;
  if (iter_needs_pieces(e, ns) || key_guard_of(e)) return create_on_snapshot(e, ns, range, stored, out);
  const dw_point point = engine_applied_point(e);
  const uint64_t now_ms = stored ? 0 : cluster_time_expiry_ms(e);
  struct store_ref *ref = store_ref_get(e);
  rc = ref->store->ops->iter_range(ref->store, ns, range, &it);
  if (rc == DW_OK) return iter_adopt(engine_holders(e), ref, it, &point, now_ms, out);
  store_ref_put(ref);
  return rc;
}

int dw_iter_create_range(dw_engine *e, const dw_read_options *ro, const dw_range *range, dw_iter **out) {
  CANCEL_GUARD;
  const int rc = engine_iter(e, ro, NS_USER, range, false, out);
  if (rc == DW_OK) iter_show_collections(*out, false);
  return rc;
}

void iter_show_collections(dw_iter *i, bool show) {
  i->shows_collections = i->shows_metadata = show;
}

void dw_iter_show_collections(dw_iter *i, int show) {
  CANCEL_GUARD;
  if (i) i->shows_collections = show != 0;
}

int engine_iter(dw_engine *e, const dw_read_options *ro, uint8_t ns, const dw_range *range, bool stored,
                dw_iter **out) {
  dw_range r;
  if (!e || !out) return dw_fail(DW_INVALID, "dw_iter_create: the engine and the output pointer must not be NULL");
  int rc = range_check(range, &r);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  rc = create(e, ro, ns, &r, stored, out);
  if (rc == DW_OK) iter_show_collections(*out, true);
  engine_call_end(e, call);
  return rc;
}

int dw_iter_create(dw_engine *e, const dw_read_options *ro, dw_iter **out) {
  CANCEL_GUARD;
  return dw_iter_create_range(e, ro, NULL, out);
}

int dw_iter_create_prefix(dw_engine *e, const dw_read_options *ro, const void *prefix, size_t len, dw_iter **out) {
  CANCEL_GUARD;
  if (len && !prefix) return dw_fail(DW_INVALID, "the prefix is NULL but its length is not 0");
  if (len > DW_MAX_KEY_BYTES)
    return dw_fail(DW_INVALID, "the prefix of %zu bytes is longer than the maximum key size of %u bytes", len,
                   DW_MAX_KEY_BYTES);
  if (!len) return dw_iter_create_range(e, ro, NULL, out);
  uint8_t *end = malloc(len);
  if (!end) return dw_fail_nomem(len);
  const size_t n = prefix_end(memcpy(end, prefix, len), len);
  int rc = dw_iter_create_range(e, ro, &(dw_range){prefix, len, n ? end : NULL, n}, out);
  free(end);
  return rc;
}

void dw_iter_destroy(dw_iter *i) {
  CANCEL_GUARD;
  if (!i || handle_inherited(&i->open_handle)) return;
  handle_unregister(&i->open_handle);
  free(i);
}

/* ---- moves --------------------------------------------------------------------------------- */

static bool begin(dw_iter *i) {
  return i && handle_enter(&i->open_handle);
}

static bool is_at(const struct store_iter *it, const uint8_t *key, size_t klen) {
  size_t n = 0;
  const char *at = it->ops->iter_valid(it) ? it->ops->iter_key(it, &n) : NULL;
  return at && key_cmp(at, n, key, klen) == 0;
}

/* A piece usually follows the previous one. */
static int read_piece(void *iter, const uint8_t *key, size_t klen, store_see_fn see, void *arg) {
  const dw_iter *i = iter;
  struct store_iter *it = i->pieces;
  size_t n;
  if (it->ops->iter_valid(it)) it->ops->iter_next(it);
  if (!is_at(it, key + 1, klen - 1)) it->ops->iter_seek(it, key + 1, klen - 1);
  if (!is_at(it, key + 1, klen - 1))
    return it->ops->iter_status(it) ? it->ops->iter_status(it) : split_string_damaged();
  const char *piece = it->ops->iter_value(it, &n);
  const size_t skip = value_head_bytes(store_value_tag(i->ref->store), piece, n);
  return see(arg, piece + skip, n - skip);
}

/* An iterator lacks `pieces` if it was created while the cluster's first split string was being applied. */
static void join_pieces(dw_iter *i, const struct value_head *head) {
  struct store *store = i->ref->store;
  struct split_string s;
  int rc = i->need == SPLIT_WHOLE ? split_string_parse(head, i->val, i->vlen, &s) : DW_OK;
  i->joined.len = 0;
  if (rc == FOUND_SPLIT_STRING &&
      (i->pieces || (rc = store->ops->iter_create(store, NS_ELEMENTS, &i->pieces)) == DW_OK))
    rc = split_string_read(&s, read_piece, i, &i->joined);
  i->type = VALUE_BYTES;
  i->val = i->joined.len ? (const char *)i->joined.data : "";
  i->vlen = i->joined.len;
  if (!rc || i->rc) return;
  i->rc = rc;
  i->error = strdup(dw_last_error());
}

/* Caches the current record. Returns false if it has expired, or is hidden. */
static bool take_record(dw_iter *i) {
  const uint64_t tag = store_value_tag(i->ref->store);
  struct value_head head;
  i->key = i->it->ops->iter_key(i->it, &i->klen);
  if (i->guard && !i->guard->shows(i->e, (struct slice){(const uint8_t *)i->key, i->klen},
                                   (struct read_position){i->point.lsn, true})) {
    i->has_hidden_keys = true;
    return false;
  }
  i->val = i->it->ops->iter_value(i->it, &i->vlen);
  i->deadline_ms = i->first_reserved = 0;
  i->type = VALUE_BYTES;
  if (!value_tagged(tag, i->val, i->vlen)) return true;
  const size_t skip = value_head_get(tag, i->val, i->vlen, &head);
  i->val += skip;
  i->vlen -= skip;
  i->deadline_ms = head.deadline_ms;
  i->type = head.type;
  i->first_reserved = head.first_reserved;
  i->first_field_ms = head.first_field_ms;
  i->last_field_ms = head.last_field_ms;
  if (deadline_passed(value_expiry_ms(&head), i->now_ms)) return false;
  if (i->type == VALUE_SPLIT && i->need != SPLIT_METADATA) join_pieces(i, &head);
  if (i->type && !i->shows_metadata) i->val = "", i->vlen = 0;
  return !i->type || i->shows_collections;
}

enum way { FORWARDS, BACKWARDS };

static void end(dw_iter *i, enum way way) {
  struct store_iter *it = i->it;
  while ((i->valid = it->ops->iter_valid(it)) && !take_record(i))
    (way == FORWARDS ? it->ops->iter_next : it->ops->iter_prev)(it);
  handle_leave_exclusive(&i->open_handle);
}

void dw_iter_seek(dw_iter *i, const void *key, size_t klen) {
  CANCEL_GUARD;
  if (!begin(i)) return;
  i->wrong = !key && klen;
  if (!i->wrong) i->it->ops->iter_seek(i->it, key, klen);
  end(i, FORWARDS);
}
void dw_iter_seek_first(dw_iter *i) {
  CANCEL_GUARD;
  if (!begin(i)) return;
  i->wrong = 0;
  i->it->ops->iter_first(i->it);
  end(i, FORWARDS);
}
void dw_iter_seek_last(dw_iter *i) {
  CANCEL_GUARD;
  if (!begin(i)) return;
  i->wrong = 0;
  i->it->ops->iter_last(i->it);
  end(i, BACKWARDS);
}
void dw_iter_next(dw_iter *i) {
  CANCEL_GUARD;
  if (!dw_iter_valid(i) || !begin(i)) return;
  i->it->ops->iter_next(i->it);
  end(i, FORWARDS);
}
void dw_iter_prev(dw_iter *i) {
  CANCEL_GUARD;
  if (!dw_iter_valid(i) || !begin(i)) return;
  i->it->ops->iter_prev(i->it);
  end(i, BACKWARDS);
}

dw_point dw_iter_point(const dw_iter *i) {
  return i ? i->point : (dw_point){0};
}

/* ---- accessors ----------------------------------------------------------------------------- */

int dw_iter_valid(const dw_iter *i) {
  return i && i->valid && !i->wrong && !i->rc && !handle_revoked(&i->open_handle);
}

static const char *part(const dw_iter *i, const char *bytes, size_t n, size_t *out) {
  const bool there = dw_iter_valid(i);
  if (out) *out = there ? n : 0;
  return there ? bytes : NULL;
}

const char *dw_iter_key(const dw_iter *i, size_t *n) {
  return part(i, i ? i->key : NULL, i ? i->klen : 0, n);
}
const char *dw_iter_value(const dw_iter *i, size_t *n) {
  return part(i, i ? i->val : NULL, i ? i->vlen : 0, n);
}

uint64_t dw_iter_deadline(const dw_iter *i) {
  return dw_iter_valid(i) ? i->deadline_ms : 0;
}

uint8_t engine_iter_type(const dw_iter *i) {
  return dw_iter_valid(i) ? i->type : VALUE_BYTES;
}

struct value_head engine_iter_head(const dw_iter *i) {
  struct value_head head = {.type = engine_iter_type(i), .deadline_ms = dw_iter_deadline(i)};
  if (dw_iter_valid(i)) head.first_reserved = i->first_reserved;
  if (head.type != VALUE_HASH) return head;
  head.first_field_ms = i->first_field_ms;
  head.last_field_ms = i->last_field_ms;
  head.read_ms = i->now_ms;
  return head;
}

dw_type dw_iter_type(const dw_iter *i) {
  return (dw_type)engine_iter_type(i);
}

int dw_iter_status(const dw_iter *i) {
  CANCEL_GUARD;
  if (!i) return dw_fail(DW_INVALID, "dw_iter_status: the iterator is NULL");
  if (i->wrong) return dw_fail(DW_INVALID, "dw_iter_seek: the key is NULL but its length is not 0");
  struct open_handle *open_handle =
      (struct open_handle *)(uintptr_t)&i->open_handle; /* counting a use changes nothing that the caller sees */
  if (!handle_enter(open_handle))
    return dw_fail(
        DW_CLOSED,
        "the iterator is no longer valid: its engine was closed, or was opened by the parent of this forked process");
  int rc = i->rc ? dw_fail(i->rc, "%s", i->error ? i->error : "cannot read a value") : i->it->ops->iter_status(i->it);
  handle_leave_exclusive(open_handle);
  return rc;
}
