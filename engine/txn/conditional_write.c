/* See conditional_write.h. Writes are evaluated by the holder of the log role, without the engine's mutex. */
#include "engine/txn/conditional_write.h"

#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/log_step.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/read/read.h"
#include "engine/read/snapshot.h"
#include "engine/txn/conditional_write_internal.h"
#include "engine/txn/recent_writes.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

/* Only the holder of the log role uses these fields, except for `asked`. */
struct exact {
  atomic_bool asked; /* a thread has made a read that a write will depend on */
  bool on;           /* `logged` has everything that is logged but not applied, up to `end` in `epoch` */
  dw_lsn end;
  uint64_t epoch;
  struct changes *logged; /* NULL if it was not needed recently */
  uint64_t used_ns;       /* when `logged` was last needed */
  dw_batch out;           /* the operations of the write that is being decided */
  struct buf bodies, scratch;
  uint32_t hinted[256]; /* by a key's first byte: a bit for each namespace that has a hint in the log (ttl.h) */
};

#define LOGGED_BYTES ((size_t)32 << 20) /* the memory limit for tracking recent writes */
#define KEPT_VALUE_BYTES 4096u /* larger values are not tracked; a write that reads one waits until it is applied */
#define SLOW_GROUP_NS 20000000u
#define USED_NS 600000000000ull /* tracking stops after this long without use */

struct exact_view {
  dw_engine *e;
  const struct exact_turn *turn;
  const struct write_request *request;
  const struct request_list *kept; /* the earlier requests of this group that will be logged */
  dw_lsn lsn;                      /* this write's LSN, if it is logged */
  struct changes *said;            /* an index of the operations in `out`, built on demand */
  size_t said_bytes;               /* how many bytes of operations that index covers */
  bool unsettled;                  /* the write has seen data that is logged but not applied */
  bool drop;
  bool ends_group;
  bool reads_group; /* set by write_view_read_from_group */
  dw_lsn repeats;
  dw_lsn waits_for; /* if not 0, the write must wait until this LSN is applied */
  bool next_group;  /* the write does not fit, and moves to the next group */
};

/* ---- what is logged -------------------------------------------------------------------------------- */

static void record_body(struct changes *t, dw_lsn lsn, const uint8_t *body, size_t n) {
  struct wal_op op;
  size_t at = 0;
  while (body_next_op(body, n, &at, &op) == DW_OK) changes_add(t, lsn, &op);
}

static int record_block(struct changes *t, const struct wal_block *b, struct buf *scratch) {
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
static int record_tail(dw_engine *e, struct changes *t, const struct exact_turn *turn) {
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

/* Rebuilds `logged` if it does not match the log. The log's end differs after a failed append, or if another primary
 * has written. The epoch reveals such a change if the log happens to end at the same LSN. */
static int know_the_log(dw_engine *e, const struct exact_turn *turn) {
  struct exact *x = e->exact;
  if (x->on && x->end == turn->written && x->epoch == turn->epoch) return DW_OK;
  x->on = false;
  if (!x->logged) x->logged = changes_create(LOGGED_BYTES, KEPT_VALUE_BYTES);
  if (!x->logged) return dw_fail_nomem(1);
  changes_clear(x->logged, turn->applied.lsn);
  int rc = record_tail(e, x->logged, turn);
  if (rc) return dw_fail_prefix(rc, "cannot read the unapplied writes from the log");
  x->on = true;
  x->end = turn->written;
  memset(x->hinted, 0, sizeof x->hinted);
  x->epoch = turn->epoch;
  return DW_OK;
}

static void exact_forget(dw_engine *e) {
  changes_destroy(e->exact->logged);
  buf_free(&e->exact->bodies);
  buf_free(&e->exact->scratch);
  buf_free(&e->exact->out.body);
  e->exact->logged = NULL;
  e->exact->out = (dw_batch){0};
  e->exact->on = false;
}

int exact_create(dw_engine *e) {
  e->exact = calloc(1, sizeof *e->exact);
  return e->exact ? DW_OK : dw_fail_nomem(sizeof *e->exact);
}

void exact_destroy(dw_engine *e) {
  if (e->exact) exact_forget(e);
  free(e->exact);
}

void exact_ask(dw_engine *e) {
  if (!atomic_load_explicit(&e->exact->asked, memory_order_relaxed)) atomic_store(&e->exact->asked, true);
}

bool exact_concerns(const dw_engine *e, const struct request_list *group) {
  return e->exact->on || group->deciding || atomic_load_explicit(&e->exact->asked, memory_order_relaxed);
}

void exact_rest(dw_engine *e, uint64_t now_ns) {
  struct exact *x = e->exact;
  struct buf *each[] = {&x->bodies, &x->scratch, &x->out.body};
  if (e->writers.log_busy) return;
  if (x->logged && now_ns - x->used_ns > USED_NS) exact_forget(e);
  for (size_t i = 0; i < 3; i++)
    if (each[i]->cap > GROUP_MAX_BYTES) buf_free(each[i]); /* one large write needed it */
}

/* ---- the view -------------------------------------------------------------------------------------- */

static dw_lsn applied_now(const struct exact_view *v) {
  return atomic_load_explicit(&v->e->applied_lsn, memory_order_acquire);
}

static int not_yet(struct exact_view *v, dw_lsn lsn) {
  v->waits_for = lsn;
  return dw_fail(DW_WOULD_BLOCK, "this write depends on LSN %llu, which is not applied yet", (unsigned long long)lsn);
}

struct seeing {
  uint64_t tag, now_ms;
  exact_see_fn see;
  void *arg;
};

static int see_stored(void *arg, const char *val, size_t n) {
  const struct seeing *s = arg;
  struct value_head head = {0};
  const size_t skip = value_tagged(s->tag, val, n) ? value_head_get(s->tag, val, n, &head) : 0;
  if (deadline_passed(head.deadline_ms, s->now_ms)) return DW_NOT_FOUND;
  return s->see(s->arg, &head, val + skip, n - skip);
}

static int see_change(const struct changes *t, const struct change *c, struct seeing *s) {
  if (c->type != OP_PUT) return DW_NOT_FOUND;
  return see_stored(s, (const char *)changes_value(t, c), c->vlen);
}

/* Looks up the key among the operations in `out`. This index keeps values of any size. */
static int find_said(struct exact_view *v, const uint8_t *key, size_t klen, const struct change **c) {
  const dw_batch *out = &v->e->exact->out;
  struct wal_op op;
  *c = NULL;
  if (out->body.len == out->ext_bytes) return DW_OK;
  if (!v->said) v->said = changes_create(SIZE_MAX, UINT32_MAX);
  if (!v->said) return dw_fail_nomem(1);
  size_t at = out->ext_bytes + v->said_bytes;
  while (body_next_op(out->body.data, out->body.len, &at, &op) == DW_OK) changes_add(v->said, v->lsn, &op);
  v->said_bytes = out->body.len - out->ext_bytes;
  if (changes_floor(v->said)) return dw_fail_nomem(out->body.len); /* the index has dropped entries */
  *c = changes_find(v->said, key, klen);
  return DW_OK;
}

/* A value that is too large to track is still in its request while that request is in the current group. Reading it
 * from there avoids ending the group, which costs a sync. Returns false if the value is not available. */
static bool find_in_group(const struct exact_view *v, const struct change *c, const uint8_t *key, struct wal_op *put) {
  if (!v->reads_group || c->lsn <= v->turn->written) return false;
  const struct write_request *r = v->kept->head;
  for (dw_lsn lsn = v->turn->written + 1; lsn < c->lsn; lsn++) r = r->next;
  const uint8_t *body = r->made ? v->e->exact->bodies.data + r->made_at : r->body;
  bool found = false;
  struct wal_op op;
  for (size_t at = r->ext_bytes; body && body_next_op(body, r->body_bytes, &at, &op) == DW_OK;)
    if (op.klen == c->klen && memcmp(op.key, key, op.klen) == 0) *put = op, found = true;
  return found;
}

static int look(struct exact_view *v, const uint8_t *key, size_t klen, struct seeing *s) {
  const struct changes *logged = v->e->exact->logged;
  const struct change *c;
  int rc = find_said(v, key, klen, &c);
  if (rc) return rc;
  if (c) return see_change(v->said, c, s);
  c = changes_find(logged, key, klen);
  const dw_lsn applied = applied_now(v);
  if (c && c->lsn > applied) v->unsettled = true;
  if (c && (c->type != OP_PUT || c->kept)) return see_change(logged, c, s);
  struct wal_op put;
  if (c && find_in_group(v, c, key, &put)) return see_stored(s, (const char *)put.val, put.vlen);
  if (c && c->lsn > applied) return not_yet(v, c->lsn);
  if (changes_floor(logged) > applied) return not_yet(v, changes_floor(logged));
  unsigned ticket;
  struct store *store = store_enter(v->e, &ticket);
  rc = store->ops->look(store, key, klen, see_stored, s);
  store_leave(v->e, ticket);
  return rc;
}

int exact_look(struct exact_view *v, uint8_t ns, const void *key, size_t klen, exact_see_fn see, void *arg) {
  struct read_key k;
  struct seeing s = {exact_tag(v), exact_now_ms(v), see, arg};
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  rc = look(v, k.internal, klen + 1, &s);
  if (rc == DW_OK) sweep_read(v->e, k.internal, klen + 1);
  read_key_free(&k);
  return rc;
}

void exact_read_from_group(struct exact_view *v) {
  v->reads_group = true;
}

int exact_key_snapshot(struct exact_view *v, uint8_t ns, dw_snapshot **out) {
  dw_lsn waits_for = 0;
  const int rc = snapshot_of_logged_keys(v->e, v->e->exact->logged, ns, &waits_for, out);
  v->unsettled = true;
  return waits_for ? not_yet(v, waits_for) : rc;
}

static int see_nothing(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)arg, (void)head, (void)val, (void)n;
  return DW_OK;
}

/* Hints are never deleted, so a logged hint is cached. A hint in `out` is not, because this write may still fail. */
int exact_hinted(struct exact_view *v, const uint8_t hint[2]) {
  const uint8_t key[] = {NS_DEADLINES, hint[0], hint[1]};
  const uint32_t bit = 1u << hint[0] % 32;
  uint32_t *known = &v->e->exact->hinted[hint[1]];
  if (*known & bit) return DW_OK;
  const int rc = look(v, key, sizeof key, &(struct seeing){.see = see_nothing});
  if (rc == DW_OK && !(v->said && changes_find(v->said, key, sizeof key))) *known |= bit;
  return rc;
}

/* Returns true if the position is part of this node's log. An epoch ends where the next epoch's record starts. */
static bool in_history(struct exact_view *v, const dw_point *p) {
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

static int changed(struct exact_view *v, dw_lsn lsn) {
  if (lsn > applied_now(v)) v->unsettled = true;
  return dw_fail(DW_CONFLICT, "nothing was done: the data was modified at LSN %llu, after it was read",
                 (unsigned long long)lsn);
}

/* Returns DW_CONFLICT unless all writes since the position are still tracked. */
static int reaches_back(struct exact_view *v, const dw_point *p) {
  if (!in_history(v, p))
    return dw_fail(DW_CONFLICT,
                   "nothing was done: the data was read in epoch %llu at LSN %llu, a position that is not in this "
                   "primary's log. Read the data again",
                   (unsigned long long)p->epoch, (unsigned long long)p->lsn);
  if (p->lsn >= changes_floor(v->e->exact->logged)) return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "nothing was done: the data was read at LSN %llu, but conflicts can only be detected from LSN %llu "
                 "onward. Read the data again",
                 (unsigned long long)p->lsn, (unsigned long long)changes_floor(v->e->exact->logged) + 1);
}

static int unchanged(struct exact_view *v, uint8_t ns, const void *key, size_t klen, const dw_point *p, bool missing) {
  struct read_key k;
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  const struct change *c =
      changes_find_skipping_deletes(v->e->exact->logged, k.internal, klen + 1, missing ? p->lsn : UINT64_MAX);
  const dw_lsn lsn = c ? c->lsn : 0;
  read_key_free(&k);
  rc = reaches_back(v, p);
  return rc ? rc : lsn > p->lsn ? changed(v, lsn) : DW_OK;
}

int exact_unchanged(struct exact_view *v, uint8_t ns, const void *key, size_t klen, const dw_point *p) {
  return unchanged(v, ns, key, klen, p, false);
}

int exact_still_missing(struct exact_view *v, uint8_t ns, const void *key, size_t klen, const dw_point *p) {
  return unchanged(v, ns, key, klen, p, true);
}

int exact_behind(struct exact_view *v, const dw_point *p, size_t *n) {
  int rc = reaches_back(v, p);
  if (rc == DW_OK) *n = changes_behind(v->e->exact->logged, p->lsn);
  return rc;
}

int exact_none_behind(struct exact_view *v, const dw_point *p, bool (*concerns)(void *arg, const struct exact_change *),
                      void *arg) {
  const struct changes *logged = v->e->exact->logged;
  int rc = reaches_back(v, p);
  if (rc) return rc;
  for (size_t i = 0, n = changes_behind(logged, p->lsn); i < n; i++) {
    const uint8_t *key;
    const struct change *c = changes_last(logged, i, &key);
    struct exact_change seen = {.hash = c->hash, .key = key, .klen = c->klen};
    if (c->type == OP_DELETE_RANGE) seen.to = key + c->klen, seen.to_n = c->vlen;
    if (concerns(arg, &seen)) return changed(v, c->lsn);
  }
  return DW_OK;
}

dw_lsn exact_lsn(const struct exact_view *v) {
  return v->lsn;
}

void exact_repeats(struct exact_view *v, dw_lsn lsn) {
  v->repeats = lsn;
  v->unsettled = false; /* the result depends only on that write */
}

void exact_may_be_slow(struct exact_view *v) {
  v->ends_group = engine_now_ns(v->e) - v->turn->now_ns > SLOW_GROUP_NS;
}

void exact_drop(struct exact_view *v) {
  v->drop = true;
}

unsigned exact_format(const struct exact_view *v) {
  return engine_format(v->e);
}

uint64_t exact_tag(const struct exact_view *v) {
  return atomic_load_explicit(&v->e->value_tag, memory_order_acquire);
}

uint64_t exact_now_ms(const struct exact_view *v) {
  return v->turn->wall_ns / 1000000u;
}

const struct tuning *exact_tuning(const struct exact_view *v) {
  return &v->e->tuned;
}

/* The format upgrade may already be logged. It takes effect when it is applied. */
int exact_await_format(struct exact_view *v) {
  static const uint8_t key[] = {NS_CLUSTER, 'f', 'o', 'r', 'm', 'a', 't'};
  const struct change *c = changes_find(v->e->exact->logged, key, sizeof key);
  if (c) return not_yet(v, c->lsn);
  if (exact_tag(v)) return not_yet(v, v->turn->written); /* the upgrade has just taken effect */
  return dw_fail(
      DW_UNSUPPORTED,
      "nothing was logged: this write needs log format 2, but the cluster still uses format 1. Run `dabbawal upgrade`");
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
  int rc = wal_block_raw(r->built, &e->exact->scratch, &raw, &raw_n);
  if (rc == DW_OK) rc = payload_next_commit(raw, raw_n, &at, &c);
  if (rc) return rc;
  *body = c.body;
  *n = c.body_bytes;
  return DW_OK;
}

/* Returns true if `bytes` more would not fit in the group's block (log_step.c). A decide function can make a write
 * larger than it was in the queue. */
static bool crowded(const struct request_list *kept, size_t bytes) {
  return kept->count && kept->bytes + bytes > GROUP_MAX_BYTES;
}

int exact_own(struct exact_view *v, const uint8_t **body, size_t *n) {
  *body = NULL;
  *n = 0;
  return v->request->ops ? own_body(v->e, v->request, body, n) : DW_OK;
}

/* Combines the request's own operations with the decided ones. Appends the result to `bodies`, at offset r->made_at. */
static int make_body(dw_engine *e, struct exact_view *v, struct write_request *r) {
  struct exact *x = e->exact;
  const dw_batch *out = &x->out;
  const uint8_t *own = NULL;
  size_t own_n = 0;
  int rc = v->drop || !r->ops ? DW_OK : own_body(e, r, &own, &own_n);
  if (rc == DW_OK && own_n + out->body.len > DW_MAX_BATCH_BYTES)
    rc = dw_fail(DW_INVALID, "nothing was done: the commit would exceed %u bytes", DW_MAX_BATCH_BYTES);
  if (rc == DW_OK && r->ext_bytes && out->ext_bytes)
    rc = dw_fail(DW_INVALID, "nothing was done: the batch and its conditional part both carry commit metadata (an "
                             "extension), but only one may");
  v->next_group = rc == DW_OK && crowded(v->kept, own_n + out->body.len);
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
  return DW_OK;
}

/* Runs the decide function. After DW_OK, the request must be logged unless *ends is true. */
static int decide(dw_engine *e, struct exact_view *v, struct write_request *r, bool *ends) {
  struct exact *x = e->exact;
  dw_batch_clear(&x->out);
  x->out.tag = exact_tag(v);
  int rc = r->decide(r->plan, v, &x->out);
  *ends = false;
  if (v->waits_for || rc) return rc;
  if (v->repeats || !(x->out.ops || (r->ops && !v->drop))) {
    *ends = true;
    return DW_OK;
  }
  if (!x->out.ops && !x->out.ext_bytes && !v->drop) return DW_OK; /* log the request unchanged */
  if (x->out.kind != BATCH_PLAIN && exact_format(v) < BATCH_NEWER_BLOCK) return exact_await_format(v);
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

static void record(dw_engine *e, struct write_request *r, dw_lsn lsn) {
  const uint8_t *body = r->made ? e->exact->bodies.data + r->made_at + r->ext_bytes : NULL;
  size_t n = r->body_bytes - r->ext_bytes;
  if (body || own_body(e, r, &body, &n) == DW_OK)
    record_body(e->exact->logged, lsn, body, n);
  else
    changes_clear(e->exact->logged, lsn); /* no memory to decompress it; lookups wait until it is applied */
}

void exact_decide(dw_engine *e, struct exact_turn *t) {
  struct exact *x = e->exact;
  struct request_list kept;
  struct write_request *r;
  if (atomic_exchange(&x->asked, false)) x->used_ns = t->now_ns;
  const int known = know_the_log(e, t);
  char why[256];
  if (known) dw_error_copy(why, sizeof why);
  dw_lsn lsn = t->written;
  request_list_init(&kept);
  request_list_init(&t->decided);
  request_list_init(&t->later);
  x->bodies.len = 0;
  while ((r = request_list_pop(t->group))) {
    struct exact_view v = {.e = e, .turn = t, .kept = &kept, .request = r, .lsn = lsn + 1};
    bool ends = false;
    int rc = DW_OK;
    if (t->later.head || crowded(&kept, r->body_bytes)) {
      request_list_push(&t->later, r);
      continue;
    }
    if (r->decide) {
      x->used_ns = t->now_ns;
      rc = known ? dw_fail(known, "nothing was done: %s", why) : decide(e, &v, r, &ends);
      changes_destroy(v.said);
    }
    if (v.waits_for || v.next_group) {
      t->waits_for = v.waits_for;
      request_list_push(&t->later, r);
    } else if (rc || ends) {
      answer_later(r, rc, v.repeats, v.unsettled ? lsn : 0);
      request_list_push(&t->decided, r);
    } else {
      lsn++;
      if (x->on) record(e, r, lsn);
      request_list_push(&kept, r);
    }
    if (v.ends_group) request_list_join(&t->later, t->group);
  }
  if (x->on) x->end = lsn;
  for (r = kept.head; r; r = r->next)
    if (r->made) r->body = x->bodies.data + r->made_at;
  request_list_take(t->group, &kept);
}
