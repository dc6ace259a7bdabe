/* See conditional_write.h. Writes are evaluated by the holder of the log role, without the engine's mutex. */
#include "engine/txn/conditional_write.h"

#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply_listeners.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/log_step.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/merge/merge.h"
#include "engine/policy/policy_write.h"
#include "engine/read/read.h"
#include "engine/read/snapshot.h"
#include "engine/store/prefetch_set.h"
#include "engine/txn/conditional_write_internal.h"
#include "engine/txn/key_waits_internal.h"
#include "engine/txn/recent_writes.h"
#include "engine/txn/wait_table.h"
#include "wal/base/hash.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* Only the holder of the log role uses these fields, except for `asked` and the two tables. */
struct conditional_writes {
  atomic_bool asked;          /* a thread has made a read that a write will depend on */
  bool on;                    /* `logged` has everything that is logged but not applied, up to `end` in `epoch` */
  bool partial;               /* except for some writes to keys that are not linked */
  uint64_t all_keys_until_ns; /* until then, more than merging needs `logged` */
  dw_lsn end;
  uint64_t epoch;
  struct recent_writes *logged; /* NULL if it was not needed recently */
  uint64_t used_ns;             /* when `logged` was last needed */
  dw_batch out;                 /* the operations of the write that is being decided */
  struct buf bodies, scratch;
  struct buf increments; /* of that write: an array of struct wal_added */
  struct buf records;    /* the spare body for its merge records */
  uint32_t hinted[256];  /* by a key's first byte: a bit for each namespace that has a hint in the log (ttl.h) */
  struct wait_table writes, readers;
  struct apply_listeners listeners;
};

#define KEPT_VALUE_BYTES 4096u /* larger values are not tracked; a write that reads one waits until it is applied */
#define SLOW_GROUP_NS 20000000u
#define USED_NS 600000000000ull /* tracking stops after this long without use */

struct write_view {
  dw_engine *e;
  struct conditional_group *turn;
  struct write_request *request;
  struct write_request *last_kept;
  const struct request_list *kept;  /* the earlier requests of this group that will be logged */
  dw_lsn lsn;                       /* this write's LSN, if it is logged */
  struct recent_writes *own_writes; /* an index of the operations in `out`, built on demand */
  size_t own_writes_bytes;          /* how many bytes of operations that index covers */
  bool unsettled;                   /* the write has seen data that is logged but not applied */
  bool drop;
  bool ends_group;
  bool own_run;                          /* the group has room for the write in a block of its own */
  bool untracked;                        /* set by write_view_skip_tracking */
  bool reads_group;                      /* set by write_view_read_from_group */
  const struct prefetch_set *prefetched; /* may be NULL */
  dw_lsn repeats;
  dw_lsn waits_for; /* if not 0, the write must wait until this LSN is applied */
  bool next_group;  /* the write does not fit, and moves to the next group */
  struct prepared_write prepared;

  struct key_wait *wait; /* set by write_view_wait */
};

/* ---- what is logged -------------------------------------------------------------------------------- */

static void record_body(struct recent_writes *t, dw_lsn lsn, const uint8_t *body, size_t n) {
  struct wal_op op;
  size_t at = 0;
  while (body_next_op(body, n, &at, &op) == DW_OK) recent_writes_add(t, lsn, &op);
}

static int record_block(struct recent_writes *t, const struct wal_block *b, struct buf *scratch) {
  const uint8_t *raw;
  size_t n, at = 0;
  struct wal_commit c;
  dw_lsn lsn = b->h.first_lsn;
  if (b->h.kind != BLOCK_COMMITS) return DW_OK;
  int rc = wal_block_raw(b, scratch, &raw, &n);
  while (rc == DW_OK && payload_next_commit(raw, n, &at, &c) == DW_OK) record_body(t, lsn++, c.body, c.body_bytes);
  return rc;
}

/* Tracks the writes that are in the log but not yet in the store. */
static int record_tail(dw_engine *e, struct recent_writes *t, const struct conditional_group *turn) {
  struct wal_cursor *c;
  struct wal_block *b;
  struct buf scratch = {0};
  if (turn->applied.lsn >= turn->written) return DW_OK;
  int rc = wal_cursor_open(e->wal, &turn->applied, &c);
  if (rc) return rc;
  while (rc == DW_OK && (rc = wal_cursor_next(c, turn->written, &b)) == DW_OK) {
    rc = record_block(t, b, &scratch);
    wal_block_unref(b);
  }
  buf_free(&scratch);
  wal_cursor_close(c);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* The unapplied commits of an earlier primary may have linked the first prefix. */
static bool may_be_linked(const dw_engine *e, dw_lsn applied) {
  return atomic_load_explicit(&e->features, memory_order_relaxed) & BLOCK_FEATURE_MULTI_PRIMARY ||
         (applied < atomic_load_explicit(&e->tenure.recovered_lsn, memory_order_relaxed) && engine_format(e) > 1);
}

/* Rebuilds `logged` if it does not match the log. The log's end differs after a failed append, or if another primary
 * has written. The epoch reveals such a change if the log happens to end at the same LSN. */
static int sync_with_log(dw_engine *e, const struct conditional_group *turn) {
  struct conditional_writes *x = e->conditional_writes;
  if (x->on && x->end == turn->written && x->epoch == turn->epoch) return DW_OK;
  x->on = false;
  prepared_invalidate(e);
  if (!x->logged) x->logged = recent_writes_create(e->memory.recent_writes, KEPT_VALUE_BYTES);
  if (!x->logged) return dw_fail_nomem(1);
  recent_writes_clear(x->logged, turn->applied.lsn);
  int rc = record_tail(e, x->logged, turn);
  if (rc) return dw_fail_prefix(rc, "cannot read the unapplied writes from the log");
  x->on = true;
  x->partial = false;
  x->end = turn->written;
  memset(x->hinted, 0, sizeof x->hinted);
  x->epoch = turn->epoch;
  merge_flags(e->merge)->loaded = false;
  merge_flags(e->merge)->in_use = may_be_linked(e, turn->applied.lsn) || merge_flags(e->merge)->in_use;
  wait_table_note_all(&x->writes);
  return DW_OK;
}

static void conditional_writes_reset(dw_engine *e) {
  recent_writes_destroy(e->conditional_writes->logged);
  buf_free(&e->conditional_writes->bodies);
  buf_free(&e->conditional_writes->scratch);
  buf_free(&e->conditional_writes->increments);
  buf_free(&e->conditional_writes->records);
  buf_free(&e->conditional_writes->out.body);
  e->conditional_writes->logged = NULL;
  e->conditional_writes->out = (dw_batch){0};
  e->conditional_writes->on = false;
}

int conditional_writes_create(dw_engine *e) {
  e->conditional_writes = calloc(1, sizeof *e->conditional_writes);
  if (!e->conditional_writes) return dw_fail_nomem(sizeof *e->conditional_writes);
  wait_table_init(waiting_writes(e));
  wait_table_init(waiting_readers(e));
  pthread_mutex_init(&apply_listeners_of(e)->mu, NULL);
  return DW_OK;
}

void conditional_writes_destroy(dw_engine *e) {
  if (!e->conditional_writes) return;
  conditional_writes_reset(e);
  prepared_state_free(&e->prepared);
  wait_table_free(waiting_writes(e));
  wait_table_free(waiting_readers(e));
  pthread_mutex_destroy(&apply_listeners_of(e)->mu);
  free(e->conditional_writes);
}

struct wait_table *waiting_writes(dw_engine *e) {
  return &e->conditional_writes->writes;
}

struct wait_table *waiting_readers(dw_engine *e) {
  return &e->conditional_writes->readers;
}

struct apply_listeners *apply_listeners_of(dw_engine *e) {
  return &e->conditional_writes->listeners;
}

void conditional_writes_track(dw_engine *e) {
  if (!atomic_load_explicit(&e->conditional_writes->asked, memory_order_relaxed))
    atomic_store(&e->conditional_writes->asked, true);
}

/* An earlier primary may have left prepared transactions. */
static bool may_have_locks(const dw_engine *e) {
  const uint32_t features = atomic_load_explicit(&e->features, memory_order_relaxed) |
                            atomic_load_explicit(&e->prepared.tail_features, memory_order_relaxed);
  return e->prepared.in_use || (features & BLOCK_FEATURE_TWO_PHASE_COMMIT && e->prepared.epoch != e->tenure.epoch);
}

bool conditional_writes_active(const dw_engine *e, const struct request_list *group) {
  return e->conditional_writes->on || group->deciding || merge_flags(e->merge)->in_use || may_have_locks(e) ||
         may_be_linked(e, e->applied.lsn) || atomic_load_explicit(&e->conditional_writes->asked, memory_order_relaxed);
}

void conditional_writes_trim(dw_engine *e, uint64_t now_ns) {
  struct conditional_writes *x = e->conditional_writes;
  struct buf *each[] = {&x->bodies, &x->scratch, &x->out.body, &x->increments, &x->records};
  if (e->writers.log_busy) return;
  if (wait_table_in_use(&x->writes) || merge_flags(e->merge)->in_use || e->prepared.in_use) x->used_ns = now_ns;
  if (x->logged && now_ns - x->used_ns > USED_NS) conditional_writes_reset(e);
  for (size_t i = 0; i < sizeof each / sizeof each[0]; i++)
    if (each[i]->cap > GROUP_MAX_BYTES) buf_free(each[i]); /* one large write needed it */
}

/* ---- the view -------------------------------------------------------------------------------------- */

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

/* Call it before using what `logged` says about a key of a database that may not be linked. */
static int use_all_keys(struct write_view *v) {
  v->e->conditional_writes->all_keys_until_ns = v->turn->now_ns + USED_NS;
  return write_view_require_all_keys(v);
}

struct seeing {
  uint64_t tag, now_ms;
  write_view_value_fn see;
  void *arg;
  bool any_type;
};

static int see_stored(void *arg, const char *val, size_t n) {
  const struct seeing *s = arg;
  struct value_head head = {0};
  const size_t skip = value_tagged(s->tag, val, n) ? value_head_get(s->tag, val, n, &head) : 0;
  if (deadline_passed(head.deadline_ms, s->now_ms)) return DW_NOT_FOUND;
  if (head.type && !s->any_type) return value_wrong_type(head.type);
  return s->see(s->arg, &head, val + skip, n - skip);
}

static int see_change(const struct recent_writes *t, const struct recent_write *c, struct seeing *s) {
  if (c->type != OP_PUT) return DW_NOT_FOUND;
  return see_stored(s, (const char *)recent_writes_value(t, c), c->vlen);
}

/* Looks up the key among the operations in `out`. This index keeps values of any size. */
static int find_own_write(struct write_view *v, const uint8_t *key, size_t klen, const struct recent_write **c) {
  const dw_batch *out = &v->e->conditional_writes->out;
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
  if (!v->reads_group || c->lsn <= v->turn->written) return false;
  const struct write_request *r = v->kept->head;
  for (dw_lsn lsn = v->turn->written + 1; lsn < c->lsn; lsn++) r = r->next;
  const uint8_t *body = r->made ? v->e->conditional_writes->bodies.data + r->made_at : r->body;
  bool found = false;
  struct wal_op op;
  for (size_t at = r->ext_bytes; body && body_next_op(body, r->body_bytes, &at, &op) == DW_OK;)
    if (op.klen == c->klen && memcmp(op.key, key, op.klen) == 0) *put = op, found = true;
  return found;
}

static int look(struct write_view *v, const uint8_t *key, size_t klen, struct seeing *s) {
  const struct recent_writes *logged = v->e->conditional_writes->logged;
  const struct recent_write *c;
  const bool unlinked =
      merge_flags(v->e->merge)->in_use && ns_is_database(key[0]) && !merge_has_key(v->e->merge, key + 1, klen - 1);
  int rc = unlinked ? use_all_keys(v) : DW_OK;
  if (rc == DW_OK) rc = find_own_write(v, key, klen, &c);
  if (rc) return rc;
  if (c) return see_change(v->own_writes, c, s);
  c = recent_writes_find(logged, key, klen);
  const dw_lsn applied = applied_now(v);
  if (c && c->lsn > applied) v->unsettled = true;
  if (c && (c->type != OP_PUT || c->kept)) return see_change(logged, c, s);
  struct wal_op put;
  if (c && find_in_group(v, c, key, &put)) return see_stored(s, (const char *)put.val, put.vlen);
  if (c && c->lsn > applied) return not_yet(v, c->lsn);
  if (recent_writes_floor(logged) > applied) return not_yet(v, recent_writes_floor(logged));
  unsigned ticket;
  struct store *store = store_enter(v->e, &ticket);
  store_reads.prefetched = v->prefetched;
  rc = store->ops->look(store, key, klen, see_stored, s);
  store_reads.prefetched = NULL;
  store_leave(v->e, ticket);
  return rc;
}

/* A write that prepares also locks what it reads. */
static inline int lock_read(struct write_view *v, uint8_t flags, uint8_t ns, const void *key, size_t klen) {
  if (!v->prepared.prepares || !ns_is_database(ns)) return DW_OK;
  return prepare_note_read(v, &(struct key_lock){.flags = flags, .ns = ns, .key = {key, klen}});
}

static int get(struct write_view *v, uint8_t ns, const void *key, size_t klen, struct seeing *s) {
  struct read_key k;
  s->tag = write_view_tag(v);
  s->now_ms = write_view_now_ms(v);
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  rc = lock_read(v, 0, ns, key, klen);
  if (rc == DW_OK) rc = look(v, k.internal, klen + 1, s);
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

void write_view_use_prefetched(struct write_view *v, const struct prefetch_set *set) {
  v->prefetched = set;
}

void write_view_read_from_group(struct write_view *v) {
  v->reads_group = true;
}

int write_view_key_snapshot(struct write_view *v, uint8_t ns, dw_snapshot **out) {
  const struct conditional_writes *x = v->e->conditional_writes;
  dw_lsn waits_for = 0;
  int rc = ns_is_database(ns) ? use_all_keys(v) : DW_OK;
  if (rc == DW_OK) rc = lock_read(v, LOCK_RANGE, ns, "", 0);
  if (rc) return rc;
  rc = snapshot_of_logged_keys(v->e, x->logged, &x->out, ns, write_view_now_ms(v), &waits_for, out);
  v->unsettled = true;
  return waits_for ? not_yet(v, waits_for) : rc;
}

static int see_nothing(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)arg, (void)head, (void)val, (void)n;
  return DW_OK;
}

/* Hints are never deleted, so a logged hint is cached. A hint in `out` is not, because this write may still fail. */
int write_view_find_hint(struct write_view *v, const uint8_t hint[2]) {
  const uint8_t key[] = {NS_DEADLINES, hint[0], hint[1]};
  const uint32_t bit = 1u << hint[0] % 32;
  uint32_t *known = &v->e->conditional_writes->hinted[hint[1]];
  if (*known & bit) return DW_OK;
  const int rc = look(v, key, sizeof key, &(struct seeing){.see = see_nothing});
  if (rc == DW_OK && !(v->own_writes && recent_writes_find(v->own_writes, key, sizeof key))) *known |= bit;
  return rc;
}

/* Returns true if the position is part of this node's log. An epoch ends where the next epoch's record starts. */
static bool in_history(struct write_view *v, const dw_point *p) {
  dw_engine *e = v->e;
  if (p->epoch == v->turn->epoch) return p->lsn < v->lsn;
  pthread_mutex_lock(&e->mu);
  bool known = p->lsn == 0, ends = false;
  dw_lsn end = e->tenure.recovered_lsn;
  for (size_t i = 0; i < e->epochs.count && !ends; i++) {
    const struct epoch_record *r = &e->epochs.records[i];
    if (known && r->epoch > p->epoch) end = r->start.lsn, ends = true;
    known |= r->epoch == p->epoch;
  }
  pthread_mutex_unlock(&e->mu);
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

static int unchanged(struct write_view *v, uint8_t ns, const void *key, size_t klen, const dw_point *p, bool missing) {
  struct read_key k;
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  const struct recent_write *c = recent_writes_find_skipping_deletes(v->e->conditional_writes->logged, k.internal,
                                                                     klen + 1, missing ? p->lsn : UINT64_MAX);
  const dw_lsn lsn = c ? c->lsn : 0;
  read_key_free(&k);
  rc = lock_read(v, 0, ns, key, klen);
  if (rc == DW_OK) rc = check_tracked(v, p);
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

void write_view_end_group_if_slow(struct write_view *v) {
  v->ends_group = engine_now_ns(v->e) - v->turn->now_ns > SLOW_GROUP_NS;
}

void write_view_wait(struct write_view *v, struct key_wait *w) {
  v->wait = w;
}

struct prepared_write *write_view_prepared(struct write_view *v) {
  return &v->prepared;
}

void write_view_set_user(struct write_view *v, uint32_t user) {
  v->request->user = user;
}

dw_engine *write_view_engine(const struct write_view *v) {
  return v->e;
}

int write_view_note_increment(struct write_view *v, uint32_t op, int64_t delta) {
  if (!merge_flags(v->e->merge)->in_use) return DW_OK;
  return buf_append(&v->e->conditional_writes->increments, &(struct wal_added){op, delta}, sizeof(struct wal_added));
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

const struct live_options *write_view_options(const struct write_view *v) {
  return &v->e->tuned;
}

/* The format upgrade may already be logged. It takes effect when it is applied. */
int write_view_require_format_2(struct write_view *v) {
  static const uint8_t key[] = {NS_CLUSTER, 'f', 'o', 'r', 'm', 'a', 't'};
  const struct recent_write *c = recent_writes_find(v->e->conditional_writes->logged, key, sizeof key);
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
  const int rc = features_check(v->e, feature);
  return rc ? rc : features_require(v->e, out, feature);
}

static uint32_t followers_to_expect(dw_engine *e) {
  struct known_node nodes[DW_MAX_ACKS];
  const uint32_t voters = engine_voters(e);
  return voters ? voters - 1 : (uint32_t)engine_known_expected(e, nodes, DW_MAX_ACKS);
}

static bool is_async(const dw_engine *e) {
  return live_commit_defaults(&e->tuned).mode == DW_ASYNC;
}

/* In async mode a promotion asks only the candidate, so every follower must have the write. */
int write_view_require_failover_safety(struct write_view *v) {
  dw_engine *e = v->e;
  /* A node that was just promoted may know no follower yet, so only a membership record proves that there is none. */
  const bool alone = engine_voters(e) == 1;
  return write_view_require_copies(v, is_async(e) || alone ? (uint32_t)least(followers_to_expect(e), DW_MAX_ACKS)
                                                           : engine_default_acks(e));
}

int write_view_require_copies(struct write_view *v, uint32_t acks) {
  dw_engine *e = v->e;
  struct write_request *r = v->request;
  struct block_need need = r->need;
  need.durability = DW_DURABILITY_DISK;
  if (acks) {
    need.mode = DW_SYNC;
    need.from_default = false;
    if (need.ack == DW_ACK_RECEIVED) need.ack = DW_ACK_DURABLE;
    if (need.acks < acks) need.acks = (uint16_t)acks, need.default_acks = !is_async(e);
  }
  const struct block_need before = r->need;
  const int rc = log_change_need(e, r, &need);
  if (rc) {
    r->need = before;
    return dw_fail_prefix(rc, "this write must survive a failover");
  }
  r->asked = r->need; /* a policy may raise it, but not lower it */
  if (!v->own_run) v->own_run = log_fits_woken(v->turn, v->kept->count, v->last_kept, r);
  v->next_group = !v->own_run;
  return v->next_group ? dw_fail(DW_WOULD_BLOCK, "this write must wait for the next group") : DW_OK;
}

/* ---- evaluating a group ---------------------------------------------------------------------------- */

/* Returns the request's own operations. For a large write that was prepared in advance, they may exist only in its
 * block. */
static int own_body(dw_engine *e, const struct write_request *r, const uint8_t **body, size_t *n) {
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

/* Returns true if `bytes` more would not fit in the group's block (log_step.c). A decide function can make a write
 * larger than it was in the queue. */
static bool group_full(const struct request_list *kept, size_t bytes) {
  return kept->count && (kept->bytes + bytes > GROUP_MAX_BYTES || kept->count >= GROUP_MAX_COUNT);
}

int write_view_batch(struct write_view *v, const uint8_t **body, size_t *n) {
  *body = NULL;
  *n = 0;
  return v->request->ops ? own_body(v->e, v->request, body, n) : DW_OK;
}

/* Combines the request's own operations with the decided ones. Appends the result to `bodies`, at offset r->made_at. */
static int make_body(dw_engine *e, struct write_view *v, struct write_request *r) {
  struct conditional_writes *x = e->conditional_writes;
  const dw_batch *out = &x->out;
  const uint8_t *own = NULL;
  size_t own_n = 0;
  int rc = v->drop || !r->ops ? DW_OK : own_body(e, r, &own, &own_n);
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
  r->built = NULL;
  r->made = true;
  r->made_at = from;
  r->body_bytes = (uint32_t)(x->bodies.len - from);
  r->ext_bytes = (uint32_t)ext + out->ext_bytes;
  r->ops = (own_n ? r->ops : 0) + out->ops;
  if (out->kind != BATCH_PLAIN) r->kind = out->kind;
  r->decided_features = out->features;
  return DW_OK;
}

/* Gives the write the policy of the keys that it will log. It may then need a block of its own, in the next group. */
static int apply_policies(dw_engine *e, struct write_view *v, struct write_request *r) {
  const uint8_t *own = NULL;
  size_t own_n = 0;
  bool changed = false;
  int rc = v->drop ? DW_OK : write_view_batch(v, &own, &own_n);
  const struct write_policy *most = v->prepared.finishes ? &e->prepared.record.policy : NULL;
  if (rc == DW_OK) rc = policy_after_decide(e, r, own, own_n, &e->conditional_writes->out, most, &changed);
  if (rc == DW_OK && changed) v->next_group = !log_fits_woken(v->turn, v->kept->count, v->last_kept, r);
  return rc;
}

/* The sweep's extension counts its deletes from the end of the commit, so there the records go first. */
static int add_records(dw_batch *to, const struct wal_commit *decided, const struct buf *from) {
  const bool first = decided->op_count && (decided->ext_bytes && decided->ext[0] == EXT_SWEPT);
  struct wal_op op;
  int rc = buf_reserve(&to->body, from->len);
  if (rc) return rc;
  const size_t behind = first ? decided->body_bytes : 0;
  uint8_t *const begin = to->body.data + to->body.len - behind, *p = begin;
  memmove(begin + from->len, begin, behind);
  for (size_t at = 0, start = 0; at < from->len && body_next_op(from->data, from->len, &at, &op) == DW_OK; start = at) {
    if (!merge_owns_op(&op)) continue;
    p = (uint8_t *)memcpy(p, from->data + start, at - start) + (at - start);
    to->ops++;
    if (to->kind == BATCH_PLAIN) to->kind = BATCH_NEWER;
  }
  memmove(p, begin + from->len, behind);
  to->body.len += (size_t)(p - begin);
  return DW_OK;
}

/* Adds the merge records of the write's linked keys to `out`. Meanwhile the view shows the state before the write. */
static int decide_linked(dw_engine *e, struct write_view *v, const struct write_request *r) {
  struct conditional_writes *x = e->conditional_writes;
  const dw_batch decided = x->out;
  struct merge_local_write w = {.increments = (const struct wal_added *)(void *)x->increments.data,
                                .increments_n = x->increments.len / sizeof(struct wal_added)};
  size_t own_n = 0;
  int rc = v->drop || !r->ops ? DW_OK : own_body(e, r, &w.own.body, &own_n);
  w.own.body_bytes = (uint32_t)own_n;
  if (decided.ops)
    w.decided =
        (struct wal_commit){decided.ops, decided.body.data + decided.ext_bytes,
                            (uint32_t)decided.body.len - decided.ext_bytes, decided.body.data, decided.ext_bytes};
  if (rc ||
      !(merge_touches(e->merge, w.own.body, own_n) || merge_touches(e->merge, w.decided.body, w.decided.body_bytes)))
    return rc;
  recent_writes_destroy(v->own_writes);
  v->own_writes = NULL;
  v->own_writes_bytes = x->records.len = 0;
  x->out = (dw_batch){.body = x->records, .tag = decided.tag};
  rc = merge_local_write(e->merge, v, &w, &x->out);
  x->records = x->out.body;
  x->out = decided;
  return rc || !x->records.len ? rc : add_records(&x->out, &w.decided, &x->records);
}

static int own_operations(struct write_view *v, struct slice *own) {
  *own = (struct slice){0};
  return v->drop ? DW_OK : write_view_batch(v, &own->data, &own->n);
}

static int check_locks(dw_engine *e, struct write_view *v) {
  const dw_batch *out = &e->conditional_writes->out;
  struct slice own;
  int rc = own_operations(v, &own);
  if (rc == DW_OK) rc = prepared_check_write(v, own);
  if (rc || !out->ops) return rc;
  return prepared_check_write(v, (struct slice){out->body.data + out->ext_bytes, out->body.len - out->ext_bytes});
}

/* The merge rules and the policies see the write as if it were committed now, so that they cannot refuse it later. */
static int decide_prepare(dw_engine *e, struct write_view *v, struct write_request *r) {
  dw_batch *out = &e->conditional_writes->out;
  struct slice own;
  if (v->repeats || v->wait || r->ext_bytes)
    return dw_fail(DW_INVALID,
                   "nothing was prepared: a prepared transaction cannot block or have an idempotency token");
  int rc = own_operations(v, &own);
  if (rc == DW_OK) rc = prepare_take(v, own, out);
  if (rc == DW_OK && merge_flags(e->merge)->in_use) rc = decide_linked(e, v, r);
  if (rc == DW_OK && policies_in_use(&e->policies)) rc = apply_policies(e, v, r);
  if (rc || v->next_group) return rc;
  v->drop = true;
  rc = prepare_store(v, r->user, r->policy.minimum, out);
  return rc ? rc : make_body(e, v, r);
}

/* Runs the decide function. After DW_OK, the request must be logged unless it has set *ends. */
static int decide(dw_engine *e, struct write_view *v, struct write_request *r, bool *ends) {
  struct conditional_writes *x = e->conditional_writes;
  dw_batch_clear(&x->out);
  x->out.tag = write_view_tag(v);
  x->increments.len = 0;
  const struct merge_log_flags *merging = merge_flags(e->merge);
  int rc = merging->in_use ? merge_prepare(e->merge, v) : DW_OK;
  if (rc == DW_OK && e->prepared.in_use) rc = prepared_load(v);
  if (rc == DW_OK && r->decide) rc = r->decide(r->plan, v, &x->out);
  if (v->prepared.prepares) return rc || v->waits_for ? rc : decide_prepare(e, v, r);
  if (e->prepared.in_use && rc == DW_OK && !v->waits_for && !v->repeats && !v->prepared.finishes)
    rc = check_locks(e, v);
  if (merging->in_use && !merging->internal && rc == DW_OK && !v->waits_for && !v->repeats) rc = decide_linked(e, v, r);
  if (v->waits_for || rc) return rc;
  if (v->repeats || !(x->out.ops || (r->ops && !v->drop))) {
    *ends = true;
    return DW_OK;
  }
  if (policies_in_use(&e->policies) || r->policy.minimum.mode) rc = apply_policies(e, v, r);
  if (rc || v->next_group) return rc;
  if (!x->out.ops && !x->out.ext_bytes && !v->drop) return DW_OK; /* log the request unchanged */
  if (x->out.kind != BATCH_PLAIN && write_view_format(v) < BATCH_NEWER_BLOCK) return write_view_require_format_2(v);
  return make_body(e, v, r);
}

static void answer_later(struct write_request *r, int rc, dw_lsn repeats, dw_lsn after) {
  r->decided = true;
  r->verdict = rc;
  /* A rejected write only waits for the earlier write. It must not carry that LSN, or it would get that write's
   * result. */
  r->lsn = rc ? 0 : repeats;
  r->after = after > repeats ? after : repeats;
  r->error[0] = '\0';
  if (rc) dw_error_copy(r->error, sizeof r->error);
}

static void record(dw_engine *e, struct write_request *r, dw_lsn lsn, bool wakes) {
  const uint8_t *body = r->made ? e->conditional_writes->bodies.data + r->made_at + r->ext_bytes : NULL;
  size_t n = r->body_bytes - r->ext_bytes;
  struct conditional_writes *x = e->conditional_writes;
  if (body || own_body(e, r, &body, &n) == DW_OK) {
    record_body(x->logged, lsn, body, n);
    if (wakes) wait_table_note(&x->writes, body, n);
  } else { /* no memory to decompress it; lookups wait until it is applied */
    recent_writes_clear(x->logged, lsn);
    wait_table_note_all(&x->writes);
  }
}

/* Returns true if nothing but merging uses `logged`. A write that merging ignores then needs no deciding or tracking.
 */
static inline bool only_merging(const dw_engine *e, const struct conditional_group *t) {
  const struct merge_log_flags *merging = merge_flags(e->merge);
  return merging->in_use && merging->loaded && !e->prepared.in_use && !t->locked.head && e->conditional_writes->on &&
         !t->later.head && t->now_ns >= e->conditional_writes->all_keys_until_ns;
}

static inline bool is_ignored(const dw_engine *e, const struct write_request *r) {
  return !r->decide && !r->behind_lock && r->body &&
         merge_ignores(e->merge, r->body + r->ext_bytes, r->body_bytes - r->ext_bytes, r->ops);
}

static bool pass_group(dw_engine *e, const struct conditional_group *t) {
  if (!only_merging(e, t)) return false;
  for (const struct write_request *r = t->group->head; r; r = r->next)
    if (!is_ignored(e, r)) return false;
  e->conditional_writes->partial = true;
  e->conditional_writes->end += t->group->count;
  return true;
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

void conditional_writes_decide(dw_engine *e, struct conditional_group *t) {
  struct conditional_writes *x = e->conditional_writes;
  struct request_list kept;
  struct write_request *r;
  if (atomic_exchange(&x->asked, false)) {
    x->used_ns = t->now_ns;
    x->all_keys_until_ns = t->now_ns + USED_NS;
    if (x->partial) x->on = false;
  }
  const int known = sync_with_log(e, t);
  char why[256];
  if (known) dw_error_copy(why, sizeof why);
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
  while ((r = next_request(e, t, any_waiting, &woken))) {
    if (!any_waiting && only_merging(e, t) && is_ignored(e, r) && !group_full(&kept, r->body_bytes)) {
      x->partial = true;
      lsn++;
      last_kept = r;
      request_list_push(&kept, r);
      continue;
    }
    struct write_view v = {.e = e, .turn = t, .kept = &kept, .last_kept = last_kept, .request = r, .lsn = lsn + 1};
    bool ends = false;
    int rc = DW_OK;
    if (woken) {
      rc = log_admit_woken(e, &woken->options, r);
      v.next_group = rc == DW_OK && !log_fits_woken(t, kept.count, last_kept, r);
    } else if (t->later.head || group_full(&kept, r->body_bytes)) {
      request_list_push(&t->later, r);
      continue;
    }
    if (!woken) rc = request_check_stream(r);
    if (rc == DW_OK && (r->behind_lock || (t->locked.head && lock_waits_follow(&t->locked, r)))) {
      request_list_push(&t->locked, r);
      continue;
    }
    if ((r->decide || merge_flags(e->merge)->in_use || e->prepared.in_use ||
         (known && may_be_linked(e, t->applied.lsn))) &&
        rc == DW_OK && !v.next_group) {
      if (r->decide) x->used_ns = t->now_ns;
      rc = known ? dw_fail(known, "nothing was done: %s", why) : decide(e, &v, r, &ends);
      recent_writes_destroy(v.own_writes);
    }
    if (woken || v.wait) {
      rc = settle_wait(&v, r, woken, rc);
      any_waiting = true;
    }
    if (v.waits_for || v.next_group) {
      t->waits_for = v.waits_for;
      request_list_push(&t->later, r);
    } else if (v.prepared.waits) {
      r->lock_holder = e->prepared.holder;
      request_list_push(&t->locked, r);
    } else if (rc || ends) {
      if (rc == DW_NOT_ENOUGH_FOLLOWERS && !woken) request_stop_stream(r); /* a policy of its keys needs more */
      answer_later(r, rc, v.repeats, v.unsettled ? lsn : 0);
      request_list_push(&t->decided, r);
    } else {
      lsn++;
      if (x->on && !v.untracked) record(e, r, lsn, any_waiting && !v.wait);
      if (v.prepared.prepares || v.prepared.finishes)
        prepared_note_logged(e, x->bodies.data + r->made_at + r->ext_bytes, r->body_bytes - r->ext_bytes);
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
