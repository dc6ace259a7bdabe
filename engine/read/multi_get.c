/* Reads several keys at one consistent position: engine_at_point and dw_get_many.
 *
 * A snapshot is consistent, but creating one costs more than a few gets, and it searches the write buffer where a get
 * uses an index. So up to MAX_POINT_KEYS keys are read from the live store (point_begin in store.h), and the reads are
 * retried if the store has changed meanwhile. A snapshot is used for more keys, for the last attempt, and for stores
 * that lack point_begin. */
#include <stdlib.h>

#include "engine/clock/cluster_time.h"
#include "engine/conditional/key_guard.h"
#include "engine/core/access.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/read/iterator.h"
#include "engine/read/read.h"
#include "engine/read/snapshot.h"
#include "engine/role/withhold.h"
#include "engine/store/prefetch_set.h"
#include "wal/base/status.h"

#define POINT_TRIES 3
#define MAX_POINT_KEYS 1024u /* the write buffer cannot reuse memory during these reads */
#define MAX_POINT_WORK 4096u /* see engine_point_charge: one unit for each read and for each KiB */

struct engine_point {
  dw_engine *e;
  const dw_read_options *ro;
  bool by_snapshot;
  struct store *store; /* NULL before the first read */
  unsigned ticket;
  struct store_point at;
  struct store_ref *ref; /* `ref` and `snap` are used only with a snapshot */
  struct store_snap *snap;
  size_t work;
  const struct key_guard *guard; /* may be NULL */
  dw_lsn applied;                /* before the position was chosen */
  struct split_string split;
  struct read_plain plain; /* the state of the last read; now_ms is kept across reads */
};

static int begin(struct engine_point *p) {
  struct store *store;
  int rc = withhold_check(p->e);
  if (rc == DW_OK) rc = read_enter(p->e, p->ro, &store, &p->ticket);
  if (rc) return rc;
  p->applied = engine_applied_lsn(p->e);
  if (!p->by_snapshot && store->ops->point_begin && store->ops->point_begin(store, &p->at)) {
    p->store = store;
    p->guard = key_guard_of(p->e);
    return DW_OK;
  }
  p->by_snapshot = true;
  p->ref = store_ref_get(p->e);
  store_leave(p->e, p->ticket);
  rc = p->ref->store->ops->snap_create(p->ref->store, &p->snap);
  p->guard = key_guard_of(p->e);
  if (rc)
    store_ref_put(p->ref);
  else
    p->store = p->ref->store;
  return rc;
}

/* Returns false if the reads were not consistent and must be retried. */
static bool end(struct engine_point *p) {
  if (!p->store) return true;
  if (p->by_snapshot) {
    p->snap->ops->snap_destroy(p->snap);
    store_ref_put(p->ref);
    return true;
  }
  const bool one = p->store->ops->point_end(p->store, &p->at);
  store_leave(p->e, p->ticket);
  return one;
}

int engine_at_point(dw_engine *e, const dw_read_options *ro, size_t keys,
                    int (*reads)(struct engine_point *, void *arg), void *arg) {
  const unsigned call = engine_call_begin(e);
  for (int left = keys <= MAX_POINT_KEYS ? POINT_TRIES : 0;; left--) {
    struct engine_point p = {.e = e, .ro = ro, .by_snapshot = left == 0, .plain.asks = e};
    int rc = reads(&p, arg);
    if (!end(&p)) continue;
    if (p.work > MAX_POINT_WORK && !p.by_snapshot && !store_reads.memory_only) {
      left = 1;
      continue;
    }
    engine_call_end(e, call);
    return rc;
  }
}

static int look(struct engine_point *p, uint8_t ns, const void *key, size_t klen, engine_see_fn see, void *arg,
                bool any_type) {
  struct read_key k;
  int rc = read_key(&k, ns, key, klen);
  if (rc) return rc;
  if (!p->store) rc = begin(p);
  if (rc == DW_OK && p->guard)
    rc = key_guard_check_read(p->e, ns, (struct slice){key, klen}, (struct read_position){.lsn = p->applied});
  p->plain = (struct read_plain){p->store, see, arg, p->plain.asks, p->plain.now_ms, any_type, {0}, &p->split};
  if (rc == DW_OK)
    rc = p->by_snapshot ? p->snap->ops->snap_look(p->snap, k.internal, klen + 1, read_see_plain, &p->plain)
                        : p->store->ops->point_look(p->store, &p->at, k.internal, klen + 1, read_see_plain, &p->plain);
  if (rc == FOUND_SPLIT_STRING && (rc = engine_point_charge(p, split_string_needed_bytes(&p->split))) == DW_OK)
    rc = read_split_string(&p->plain, (struct read_source){p->store, p->by_snapshot ? p->snap : NULL, &p->at}, NULL);
  if (rc == DW_OK) sweep_read(p->e, k.internal, klen + 1);
  read_key_free(&k);
  return rc;
}

int engine_point_look(struct engine_point *p, uint8_t ns, const void *key, size_t klen, engine_see_fn see, void *arg) {
  return look(p, ns, key, klen, see, arg, false);
}

int engine_point_look_any(struct engine_point *p, uint8_t ns, const void *key, size_t klen, engine_see_fn see,
                          void *arg) {
  return look(p, ns, key, klen, see, arg, true);
}

int engine_point_iter(struct engine_point *p, uint8_t ns, const dw_range *range, bool stored, dw_iter **out) {
  struct store_iter *it;
  dw_range r;
  int rc = p->by_snapshot ? range_check(range, &r) : dw_fail(DW_INVALID, "an iterator needs a point with a snapshot");
  if (rc == DW_OK && !p->store) rc = begin(p);
  if (rc == DW_OK) rc = p->snap->ops->snap_iter(p->snap, ns, &r, &it);
  if (rc) return rc;
  const struct snap_point at = {.ref = p->ref,
                                .snap = p->snap,
                                .point.lsn = p->applied,
                                .now_ms = stored ? 0 : engine_point_now_ms(p),
                                .e = p->e,
                                .shows_all = stored};
  rc = snap_point_adopt(&at, ns, engine_holders(p->e), it, out);
  if (rc == DW_OK) iter_show_collections(*out, true);
  return rc;
}

bool engine_point_is_long(const struct engine_point *p) {
  return p->by_snapshot && !store_reads.memory_only;
}

struct value_head engine_point_head(const struct engine_point *p) {
  return p->plain.head;
}

int engine_point_charge(struct engine_point *p, size_t bytes) {
  p->work += 1 + bytes / 1024;
  return p->work > MAX_POINT_WORK && !engine_point_is_long(p) ? DW_WOULD_BLOCK : DW_OK;
}

uint64_t engine_point_now_ms(struct engine_point *p) {
  if (p->plain.asks) p->plain.now_ms = cluster_time_now_ms(p->e), p->plain.asks = NULL;
  return p->plain.now_ms;
}

/* ---- dw_get_many --------------------------------------------------------------------------- */

struct many {
  size_t n, done; /* done: how many values must be released on failure */
  const void *const *keys;
  const size_t *klens;
  dw_value *values;
  int *rcs;
};

static void release(struct many *m) {
  while (m->done) dw_value_release(&m->values[--m->done]);
}

static void look_ahead(const struct many *m, dw_engine *e) {
  struct engine_key next[LOOK_AHEAD];
  size_t n = 0;
  for (size_t i = m->done; i < m->n && n < LOOK_AHEAD; i++) next[n++] = (struct engine_key){m->keys[i], m->klens[i]};
  engine_look_ahead(e, NS_USER, next, n);
}

static int get_each(struct engine_point *p, void *arg) {
  struct many *m = arg;
  release(m); /* left by an earlier attempt */
  for (; m->done < m->n; m->done++) {
    const size_t i = m->done;
    if (i % LOOK_AHEAD == 0) look_ahead(m, p->e);
    struct store_copy copy = {0};
    m->values[i] = (dw_value){0};
    m->rcs[i] = engine_point_look(p, NS_USER, m->keys[i], m->klens[i], store_copy_value, &copy);
    if (m->rcs[i] == DW_OK)
      read_give(&m->values[i], &copy);
    else if (m->rcs[i] != DW_NOT_FOUND && m->rcs[i] != DW_WRONG_TYPE)
      return m->rcs[i];
  }
  return DW_OK;
}

int dw_get_many(dw_engine *e, const dw_read_options *ro, size_t n, const void *const *keys, const size_t *klens,
                dw_value *values, int *rcs) {
  CANCEL_GUARD;
  struct many m = {.n = n, .keys = keys, .klens = klens, .values = values, .rcs = rcs};
  if (!e || (n && (!keys || !klens || !values || !rcs)))
    return dw_fail(DW_INVALID,
                   "dw_get_many: the engine and the arrays of keys, key lengths, values and results must not be NULL");
  int rc = engine_at_point(e, ro, n, get_each, &m);
  if (rc) release(&m);
  return rc;
}
