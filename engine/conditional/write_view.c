/* What a decide function sees and may ask for: the write_view_* functions of conditional_write.h. */
#include <string.h>

#include "engine/commit/failover_safety.h"
#include "engine/commit/log_step.h"
#include "engine/conditional/key_guard.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/read/read.h"
#include "engine/read/snapshot.h"
#include "engine/store/large_values.h"
#include "engine/store/prefetch_set.h"
#include "engine/conditional/long_write_internal.h"
#include "wal/base/status.h"

#define SLOW_GROUP_NS 20000000u

/* ---- reading --------------------------------------------------------------------------------------- */

static dw_lsn applied_now(const struct write_view *v) {
  return atomic_load_explicit(&v->e->applied_lsn, memory_order_acquire);
}

static int not_yet(struct write_view *v, dw_lsn lsn) {
  v->waits_for = lsn;
  return dw_fail(DW_WOULD_BLOCK, "this write depends on LSN %llu, which is not applied yet", (unsigned long long)lsn);
}

int write_view_require_all_keys(struct write_view *v) {
  struct conditional_writes *x = v->e->conditional_writes;
  if (!x->partial) return DW_OK;
  x->on = false; /* the next group rebuilds `logged` */
  return not_yet(v, v->lsn - 1);
}

/* Call it before using what `logged` says about a key of a database that may have no trigger. */
static int use_all_keys(struct write_view *v) {
  v->e->conditional_writes->all_keys_until_ns = v->turn->now_ns + TRACKING_IDLE_NS;
  return write_view_require_all_keys(v);
}

struct seeing {
  uint64_t tag, now_ms;
  write_view_value_fn see;
  void *arg;
  bool any_type, also_expired;
  struct value_head head; /* these two are set for FOUND_SPLIT_STRING */
  struct split_string *split;
  uint64_t deadline_ms; /* of the stored value, also if it has expired */
};

static int see_stored(void *arg, const char *val, size_t n) {
  struct seeing *s = arg;
  struct value_head head = {0};
  const size_t skip = value_tagged(s->tag, val, n) ? value_head_get(s->tag, val, n, &head) : 0;
  s->deadline_ms = value_expiry_ms(&head);
  head.read_ms = s->also_expired ? 0 : s->now_ms;
  if (deadline_passed(s->deadline_ms, head.read_ms)) return DW_NOT_FOUND;
  if (head.type == VALUE_SPLIT && s->split && split_reads.need != SPLIT_METADATA) {
    s->head = (struct value_head){.deadline_ms = head.deadline_ms};
    return split_string_parse(&head, val + skip, n - skip, s->split);
  }
  if (head.type && !s->any_type) return value_wrong_type(head.type);
  return s->see(s->arg, &head, val + skip, n - skip);
}

static int see_change(const struct recent_writes *t, const struct recent_write *c, struct seeing *s) {
  if (c->type != OP_PUT) return DW_NOT_FOUND;
  return see_stored(s, (const char *)recent_writes_value(t, c), c->vlen);
}

/* Looks up the key among the operations in `out`. This index keeps values of any size. */
static int find_own_write(struct write_view *v, const uint8_t *key, size_t klen, const struct recent_write **c) {
  const dw_batch *out = v->out;
  struct wal_op op;
  *c = NULL;
  if (out->body.len == out->ext_bytes) return DW_OK;
  if (!v->own_writes) v->own_writes = recent_writes_create(SIZE_MAX, UINT32_MAX);
  if (!v->own_writes) return dw_fail_nomem(1);
  size_t at = out->ext_bytes + v->own_writes_bytes;
  while (body_next_op(out->body.data, out->body.len, &at, &op) == DW_OK) recent_writes_add(v->own_writes, v->lsn, &op);
  v->own_writes_bytes = out->body.len - out->ext_bytes;
  if (recent_writes_floor(v->own_writes)) return dw_fail_nomem(out->body.len); /* the index has dropped entries */
  *c = recent_writes_find(v->own_writes, key, klen);
  return DW_OK;
}

/* A value that is too large to track is still in its request while that request is in the current group. Reading it
 * from there avoids ending the group, which costs a sync. Returns false if the value is not available. */
static bool find_in_group(const struct write_view *v, const struct recent_write *c, const uint8_t *key,
                          struct wal_op *put) {
  if (!v->reads_group || c->lsn <= v->turn->written || c->vlen <= KEPT_VALUE_BYTES) return false;
  const struct write_request *r = v->kept->head;
  for (dw_lsn lsn = v->turn->written + 1; lsn < c->lsn; lsn++) r = r->next;
  const uint8_t *body = r->made ? v->e->conditional_writes->bodies.data + r->made_at : r->body;
  bool found = false;
  struct wal_op op;
  for (size_t at = r->ext_bytes; body && body_next_op(body, r->body_bytes, &at, &op) == DW_OK;)
    if (op.klen == c->klen && memcmp(op.key, key, op.klen) == 0) *put = op, found = true;
  return found;
}

static inline int look_in_store(struct write_view *v, const uint8_t *key, size_t klen, struct seeing *s) {
  unsigned ticket;
  if (large_values_any(v->e->large) && write_view_may_move(v) && engine_large_value(v->e, key[0], key + 1, klen - 1))
    return write_view_expect_long(v);
  struct store *store = store_enter(v->e, &ticket);
  store_reads.avoids_slow_disk = write_view_may_move(v);
  store_reads.prefetched = v->prefetched;
  const int rc = store->ops->look(store, key, klen, see_stored, s);
  store_reads.avoids_slow_disk = false;
  store_reads.prefetched = NULL;
  store_leave(v->e, ticket);
  return rc == DW_WOULD_BLOCK && write_view_may_move(v) ? write_view_expect_long(v) : rc;
}

/* The lock on a collection's key also covers its elements, and hints never change. */
static int look_on_worker(struct write_view *v, const uint8_t *key, size_t klen, struct seeing *s) {
  const struct recent_write *c = NULL;
  int rc = DW_OK;
  if (ns_is_database(key[0]))
    rc = long_write_lock(v, &(struct key_lock){.ns = key[0], .key = {key + 1, klen - 1}}, key);
  else if (key[0] != NS_ELEMENTS && key[0] != NS_DEADLINES && !*write_trigger_worker_state(v))
    rc = dw_fail(DW_INVALID,
                 "nothing was done: a write that has moved to a worker can read only keys and their elements");
  if (rc == DW_OK) rc = find_own_write(v, key, klen, &c);
  if (rc || c) return rc ? rc : see_change(v->own_writes, c, s);
  s->now_ms = long_write_expiry_ms(v);
  rc = look_in_store(v, key, klen, s);
  if (!s->also_expired) long_write_note_deadline(v, s->deadline_ms);
  return rc;
}

static int look(struct write_view *v, const uint8_t *key, size_t klen, struct seeing *s) {
  if (v->worker) return look_on_worker(v, key, klen, s);
  const struct recent_writes *logged = v->e->conditional_writes->logged;
  const struct recent_write *c;
  const bool untracked = v->e->conditional_writes->trigger.in_use && ns_is_database(key[0]) &&
                         !write_view_has_trigger(v, key + 1, klen - 1);
  int rc = untracked ? use_all_keys(v) : DW_OK;
  if (rc == DW_OK) rc = find_own_write(v, key, klen, &c);
  if (rc) return rc;
  if (c) return see_change(v->own_writes, c, s);
  c = recent_writes_find(logged, key, klen);
  const dw_lsn applied = applied_now(v);
  if (c && c->lsn < v->e->conditional_writes->keys_only_lsn && c->lsn <= applied) c = NULL; /* the store is newer */
  if (c && c->lsn > applied) v->unsettled = true;
  if (c && (c->type != OP_PUT || c->kept)) return see_change(logged, c, s);
  struct wal_op put;
  if (c && find_in_group(v, c, key, &put)) return see_stored(s, (const char *)put.val, put.vlen);
  if (c && c->lsn > applied) return not_yet(v, c->lsn);
  if (recent_writes_floor(logged) > applied) return not_yet(v, recent_writes_floor(logged));
  return look_in_store(v, key, klen, s);
}

/* A write that takes locks also locks what it reads. */
static inline int lock_read(struct write_view *v, uint8_t flags, uint8_t ns, const void *key, size_t klen) {
  if (!(v->locking.takes || v->protection.is_running) || !ns_is_database(ns)) return DW_OK;
  return write_view_lock_read(v, &(struct key_lock){.flags = flags, .ns = ns, .key = {key, klen}});
}

struct piece_seeing {
  store_see_fn see;
  void *arg;
};

static int see_piece(void *arg, const struct value_head *head, const char *val, size_t n) {
  const struct piece_seeing *p = arg;
  (void)head;
  return p->see(p->arg, val, n);
}

static int read_piece(void *view, const uint8_t *key, size_t klen, store_see_fn see, void *arg) {
  struct seeing s = {.tag = write_view_tag(view), .see = see_piece, .arg = &(struct piece_seeing){see, arg}};
  const int rc = write_view_step(view);
  return rc ? rc : look(view, key, klen, &s);
}

static int see_split_string(struct write_view *v, const struct seeing *s) {
  struct buf value = {0};
  int rc = split_string_needed_bytes(s->split) >= LARGE_VALUE_BYTES ? write_view_expect_long(v) : DW_OK;
  if (rc == DW_OK && (rc = split_string_read(s->split, read_piece, v, &value)) == DW_NOT_FOUND)
    rc = split_string_damaged();
  if (rc == DW_OK) rc = s->see(s->arg, &s->head, (const char *)value.data, s->split->length);
  buf_free(&value);
  return rc;
}

static int get(struct write_view *v, uint8_t ns, const void *key, size_t klen, struct seeing *s) {
  struct read_key k;
  struct split_string split;
  s->tag = write_view_tag(v);
  s->now_ms = write_view_expiry_ms(v);
  if (ns != NS_ELEMENTS && !ns_is_database(ns) && v->budget.state == BUDGET_RUNNING) v->budget.state = BUDGET_NONE;
  int rc = write_view_step(v);
  if (rc == DW_OK && restricts_keys(v->e) && !s->also_expired)
    rc = key_restrictions_check_read(v, ns, (struct slice){key, klen});
  if (rc || (rc = read_key(&k, ns, key, klen))) return rc;
  rc = lock_read(v, 0, ns, key, klen);
  s->split = &split;
  if (rc == DW_OK) rc = look(v, k.internal, klen + 1, s);
  if (rc == FOUND_SPLIT_STRING) rc = see_split_string(v, s);
  s->split = NULL;
  if (rc == DW_OK) sweep_read(v->e, k.internal, klen + 1);
  read_key_free(&k);
  return rc;
}

int write_view_get(struct write_view *v, uint8_t ns, const void *key, size_t klen, write_view_value_fn see, void *arg) {
  return get(v, ns, key, klen, &(struct seeing){.see = see, .arg = arg});
}

int write_view_get_any(struct write_view *v, uint8_t ns, const void *key, size_t klen, write_view_value_fn see,
                       void *arg) {
  return get(v, ns, key, klen, &(struct seeing){.see = see, .arg = arg, .any_type = true});
}

int write_view_get_expired(struct write_view *v, uint8_t ns, const void *key, size_t klen, write_view_value_fn see,
                           void *arg) {
  return get(v, ns, key, klen, &(struct seeing){.see = see, .arg = arg, .any_type = true, .also_expired = true});
}

int write_view_lock_key(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  struct read_key k;
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  rc = long_write_lock(v, &(struct key_lock){.ns = ns, .key = {key, klen}}, k.internal);
  read_key_free(&k);
  return rc;
}

bool write_view_has_written(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  const struct recent_write *c = NULL;
  struct read_key k;
  if (read_key(&k, ns, key, klen)) return true;
  const int rc = find_own_write(v, k.internal, klen + 1, &c);
  read_key_free(&k);
  return rc || c;
}

int write_view_store_snapshot(struct write_view *v, dw_snapshot **out) {
  return snapshot_of_logged_keys(v->e, NULL, &(dw_batch){0}, NS_ELEMENTS, write_view_now_ms(v), NULL, out);
}

void write_view_use_prefetched(struct write_view *v, const struct prefetch_set *set) {
  v->prefetched = set;
}

void write_view_read_from_group(struct write_view *v) {
  v->reads_group = true;
}

int write_view_key_snapshot(struct write_view *v, uint8_t ns, dw_snapshot **out) {
  const struct conditional_writes *x = v->e->conditional_writes;
  dw_lsn waits_for = 0;
  int rc = v->worker            ? long_write_lock(v, &(struct key_lock){.flags = LOCK_RANGE, .ns = ns}, &ns)
           : ns_is_database(ns) ? use_all_keys(v)
                                : DW_OK;
  if (rc == DW_OK) rc = lock_read(v, LOCK_RANGE, ns, "", 0);
  if (rc) return rc;
  const uint64_t now_ms = v->worker ? long_write_expiry_ms(v) : write_view_now_ms(v);
  if (v->worker) long_write_note_deadline(v, now_ms - 1); /* the snapshot may hide any key that expires until then */
  rc = snapshot_of_logged_keys(v->e, v->worker ? NULL : x->logged, v->out, ns, now_ms, &waits_for, out);
  v->unsettled = true;
  return waits_for ? not_yet(v, waits_for) : rc;
}

int write_view_is_empty(struct write_view *v, uint8_t ns, bool *is_empty) {
  dw_snapshot *snapshot = NULL;
  dw_iter *it = NULL;
  int rc = write_view_key_snapshot(v, ns, &snapshot);
  if (rc == DW_OK) rc = engine_snapshot_iter(snapshot, ns, &(dw_range){0}, false, &it);
  if (rc == DW_OK) dw_iter_seek_first(it);
  *is_empty = !dw_iter_valid(it);
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  dw_snapshot_destroy(snapshot);
  return rc;
}

int write_view_ignore_value(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)arg, (void)head, (void)val, (void)n;
  return DW_OK;
}

/* Hints are never deleted, so a logged hint is cached. A hint in `out` is not, because this write may still fail. */
int write_view_find_hint(struct write_view *v, const uint8_t hint[2]) {
  const uint8_t key[] = {NS_DEADLINES, hint[0], hint[1]};
  const uint32_t bit = 1u << hint[0] % 32;
  uint32_t uncached = 0, *known = v->worker ? &uncached : &v->e->conditional_writes->hinted[hint[1]];
  if (*known & bit) return DW_OK;
  const int rc = look(v, key, sizeof key, &(struct seeing){.see = write_view_ignore_value});
  if (rc == DW_OK && !(v->own_writes && recent_writes_find(v->own_writes, key, sizeof key))) *known |= bit;
  return rc;
}

/* ---- checking for conflicts ------------------------------------------------------------------------ */

/* Returns true if the position is part of this node's log. An epoch ends where the next epoch's record starts. */
static bool in_history(struct write_view *v, const dw_point *p) {
  dw_engine *e = v->e;
  if (p->epoch == v->turn->epoch) return p->lsn < v->lsn;
  engine_lock(e);
  bool known = p->lsn == 0, ends = false;
  dw_lsn end = e->tenure.recovered_lsn;
  for (size_t i = 0; i < e->epochs.count && !ends; i++) {
    const struct epoch_record *r = &e->epochs.records[i];
    if (known && r->epoch > p->epoch) end = r->start.lsn, ends = true;
    known |= r->epoch == p->epoch;
  }
  engine_unlock(e);
  return known && p->lsn <= end;
}

static int changed(struct write_view *v, dw_lsn lsn) {
  if (lsn > applied_now(v)) v->unsettled = true;
  return dw_fail(DW_CONFLICT, "nothing was done: the data was modified at LSN %llu, after it was read",
                 (unsigned long long)lsn);
}

/* Returns DW_CONFLICT unless all writes since the position are still tracked. */
static int check_tracked(struct write_view *v, const dw_point *p) {
  const int rc = use_all_keys(v);
  if (rc) return rc;
  if (!in_history(v, p))
    return dw_fail(DW_CONFLICT,
                   "nothing was done: the data was read in epoch %llu at LSN %llu, a position that is not in this "
                   "primary's log. Read the data again",
                   (unsigned long long)p->epoch, (unsigned long long)p->lsn);
  if (p->lsn >= recent_writes_floor(v->e->conditional_writes->logged)) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "nothing was done: the data was read at LSN %llu, but conflicts can only be detected from LSN %llu "
                 "onward. Read the data again",
                 (unsigned long long)p->lsn,
                 (unsigned long long)recent_writes_floor(v->e->conditional_writes->logged) + 1);
}

/* This log lacks the writes that another cluster has made while it served the key. */
static bool was_served_since(struct write_view *v, uint8_t ns, struct slice key, dw_lsn lsn) {
  if (write_view_check_guard(v, ns, key)) return false;
  return v->skips_guard || key_guard_check_read(v->e, ns, key, (struct read_position){.lsn = lsn}) == DW_OK;
}

static int unchanged(struct write_view *v, uint8_t ns, const void *key, size_t klen, const dw_point *p, bool missing) {
  struct read_key k;
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  const struct recent_write *c = recent_writes_find_skipping_deletes(v->e->conditional_writes->logged, k.internal,
                                                                     klen + 1, missing ? p->lsn : UINT64_MAX);
  const dw_lsn lsn = c ? c->lsn : 0;
  read_key_free(&k);
  if (v->e->key_guard && !was_served_since(v, ns, (struct slice){key, klen}, p->lsn)) return DW_CONFLICT;
  if ((rc = lock_read(v, 0, ns, key, klen)) || v->protection.is_running) return rc;
  rc = check_tracked(v, p);
  return rc ? rc : lsn > p->lsn ? changed(v, lsn) : DW_OK;
}

int write_view_check_unchanged(struct write_view *v, uint8_t ns, const void *key, size_t klen, const dw_point *p) {
  return unchanged(v, ns, key, klen, p, false);
}

int write_view_check_still_missing(struct write_view *v, uint8_t ns, const void *key, size_t klen, const dw_point *p) {
  return unchanged(v, ns, key, klen, p, true);
}

int write_view_count_since(struct write_view *v, const dw_point *p, size_t *n) {
  int rc = check_tracked(v, p);
  if (rc == DW_OK) *n = recent_writes_count_since(v->e->conditional_writes->logged, p->lsn);
  return rc;
}

int write_view_check_since(struct write_view *v, const dw_point *p,
                           bool (*conflicts)(void *arg, const struct logged_op *), void *arg) {
  const struct recent_writes *logged = v->e->conditional_writes->logged;
  int rc = check_tracked(v, p);
  if (rc) return rc;
  for (size_t i = 0, n = recent_writes_count_since(logged, p->lsn); i < n; i++) {
    const uint8_t *key;
    const struct recent_write *c = recent_writes_newest(logged, i, &key);
    struct logged_op seen = {.hash = c->hash, .key = key, .klen = c->klen};
    if (c->type == OP_DELETE_RANGE) seen.to = key + c->klen, seen.to_n = c->vlen;
    if (conflicts(arg, &seen)) return changed(v, c->lsn);
  }
  return DW_OK;
}

/* ---- the write itself ------------------------------------------------------------------------------ */

int request_own_body(dw_engine *e, const struct write_request *r, const uint8_t **body, size_t *n) {
  const uint8_t *raw;
  size_t raw_n, at = 0;
  struct wal_commit c;
  *body = r->body ? r->body + r->ext_bytes : NULL;
  *n = r->body_bytes - r->ext_bytes;
  if (*body || !r->built) return DW_OK;
  int rc = wal_block_raw(r->built, &e->conditional_writes->scratch, &raw, &raw_n);
  if (rc == DW_OK) rc = payload_next_commit(raw, raw_n, &at, &c);
  if (rc) return rc;
  *body = c.body;
  *n = c.body_bytes;
  return DW_OK;
}

int write_view_batch(struct write_view *v, const uint8_t **body, size_t *n) {
  *body = v->worker ? v->worker->own.data : NULL;
  *n = v->worker ? v->worker->own.len : 0;
  return !v->worker && v->request->ops ? request_own_body(v->e, v->request, body, n) : DW_OK;
}

dw_lsn write_view_lsn(const struct write_view *v) {
  return v->lsn;
}

uint64_t write_view_epoch(const struct write_view *v) {
  return v->turn->epoch;
}

void write_view_skip_tracking(struct write_view *v) {
  v->untracked = true;
}

void write_view_mark_retry(struct write_view *v, dw_lsn lsn) {
  v->repeats = lsn;
  v->unsettled = false; /* the result depends only on that write */
}

void write_view_end_group(struct write_view *v) {
  v->ends_group = true;
}

void write_view_end_group_if_slow(struct write_view *v) {
  v->ends_group = engine_now_ns(v->e) - v->turn->now_ns > SLOW_GROUP_NS;
}

void write_view_wait(struct write_view *v, struct key_wait *w) {
  v->wait = w;
}

void write_view_set_user(struct write_view *v, uint32_t user) {
  v->request->user = user;
}

dw_engine *write_view_engine(const struct write_view *v) {
  return v->e;
}

void write_view_drop_batch(struct write_view *v) {
  v->drop = true;
}

unsigned write_view_format(const struct write_view *v) {
  return engine_format(v->e);
}

uint64_t write_view_tag(const struct write_view *v) {
  return atomic_load_explicit(&v->e->value_tag, memory_order_acquire);
}

uint64_t write_view_now_ms(const struct write_view *v) {
  return v->turn->wall_ns / 1000000u;
}

uint64_t write_view_expiry_ms(const struct write_view *v) {
  return v->is_exclusive ? 0 : write_view_now_ms(v);
}

const struct live_options *write_view_options(const struct write_view *v) {
  return &v->e->tuned;
}

/* The format upgrade may already be logged. It takes effect when it is applied. */
int write_view_require_format_2(struct write_view *v) {
  static const uint8_t key[] = {NS_CLUSTER, 'f', 'o', 'r', 'm', 'a', 't'};
  const struct recent_write *c =
      v->worker ? NULL : recent_writes_find(v->e->conditional_writes->logged, key, sizeof key);
  if (c) return not_yet(v, c->lsn);
  if (write_view_tag(v)) return not_yet(v, v->turn->written); /* the upgrade has just taken effect */
  return dw_fail(DW_UNSUPPORTED,
                 "nothing was written: this write requires data format 2, but the cluster still uses format 1; "
                 "see `dabbawal upgrade`");
}

/* Once the feature is enabled, no node without it receives the log, so later commits need not name it. */
int write_view_require_feature(struct write_view *v, dw_batch *out, uint32_t feature) {
  if (!out->tag) return write_view_require_format_2(v);
  if (engine_features(v->e) & feature) return DW_OK;
  const int rc = v->is_imported ? features_check_known(v->e, feature) : features_check(v->e, feature);
  return rc ? rc : features_require(v->e, out, feature);
}

void write_view_set_imported(struct write_view *v) {
  v->is_imported = true;
}

static bool is_async(const dw_engine *e) {
  return live_commit_defaults(&e->tuned).mode == DW_ASYNC;
}

int write_view_require_failover_safety(struct write_view *v) {
  return write_view_require_copies(v, failover_safe_copies(v->e));
}

static struct block_need in_sync_mode(struct block_need need) {
  need.mode = DW_SYNC;
  need.from_default = false;
  if (need.ack == DW_ACK_RECEIVED) need.ack = DW_ACK_DURABLE;
  return need;
}

static int require(struct write_view *v, const struct block_need *need) {
  struct write_request *r = v->request;
  const struct block_need before = r->need;
  const int rc = log_change_need(v->e, r, need);
  if (rc) {
    r->need = before;
    return dw_fail_prefix(rc, "this write must survive a failover");
  }
  r->asked = r->need; /* a policy may raise it, but not lower it */
  if (!v->own_run) v->own_run = log_fits_woken(v->turn, v->kept->count, v->last_kept, r);
  v->next_group = !v->own_run;
  return v->next_group ? dw_fail(DW_WOULD_BLOCK, "this write must wait for the next group") : DW_OK;
}

int write_view_require_copies(struct write_view *v, uint32_t acks) {
  struct block_need need = acks ? in_sync_mode(v->request->need) : v->request->need;
  need.durability = DW_DURABILITY_DISK;
  if (need.acks < acks) need.acks = (uint16_t)acks, need.default_acks = !is_async(v->e);
  return require(v, &need);
}

struct chosen_copies write_view_chosen_copies(const struct write_view *v) {
  const struct block_need *need = &v->request->need;
  if (need->mode != DW_SYNC) return (struct chosen_copies){0};
  return (struct chosen_copies){need->default_acks ? 0 : (uint8_t)need->acks, need->regions};
}

int write_view_require_chosen(struct write_view *v, struct chosen_copies chosen) {
  if (!chosen.acks && !chosen.regions) return DW_OK;
  struct block_need need = in_sync_mode(v->request->need);
  if (chosen.acks && chosen.acks >= need.acks) need.acks = chosen.acks, need.default_acks = false;
  if (!need.acks) need.acks = 1; /* a write without followers waits for no region either */
  if (chosen.regions > need.regions) need.regions = chosen.regions;
  v->own_run = false; /* with this need, it may no longer join the block before it */
  return require(v, &need);
}
