/* See range_cache_iter.h. */
#include "engine/store/cache/range_cache_iter.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/cache/range_cache.h"
#include "wal/base/status.h"

#define WORTH_BYTES (256u << 10)
#define PIECE 64u       /* the budget is rebalanced in steps of 1/64 */
#define LEAVES 8u       /* the block cache always keeps 1/8 of the budget */
#define TRIAL 2u        /* evaluate the hit rate after inserting this multiple of the capacity */
#define WORTH_HITS 4u   /* at least one in this many iterators should be served from the cache alone */
#define REST 16u        /* otherwise the cache is bypassed for this multiple of the trial's length */
#define JUDGED 256u     /* minimum number of iterators in a trial */
#define BRINGS_SHARE 8u /* one iterator may fill 1/8 of the capacity, so a full scan evicts no more */

/* A shared snapshot of the files between two changes. */
struct point {
  atomic_uint refs;
  struct store_snap *snap;
};

struct scans {
  struct store *under;
  struct stretches *all;
  uint64_t cache_bytes;
  atomic_uint_fast64_t told, limit;
  _Atomic(struct bringing *) spare;     /* an unused buffer, kept to avoid page faults */
  atomic_uint_fast64_t brought, opened; /* in this trial: bytes inserted; iterators that read the files */
  pthread_mutex_t mu;                   /* guards the rest */
  uint64_t beside, wanted; /* bytes that the row cache uses; bytes that the range cache may use if available */
  uint64_t made, rests;    /* iterators in this trial; iterators that will still bypass the cache */
  struct point *point;     /* the current snapshot; NULL until it is first needed */
  bool closed;
};

/* Collects the records that the store's iterator passes, for insertion into the cache. */
struct bringing {
  bool on;
  size_t bytes;
  struct stretch_edge next; /* collection stops here, at the next cached range */
  struct filling filling;
};

struct scan {
  struct store_iter base;
  struct scans *in;
  struct point *point;
  uint64_t state;            /* selects the cached ranges that are valid for this iterator */
  struct store_iter *files;  /* the store's iterator; NULL until it is needed */
  struct stretch *at;        /* the current range, at index `which`; NULL if `files` holds the position */
  uint32_t which, low, high; /* indexes from low up to high are within `range` */
  bool valid;
  int failed;                /* the error from creating `files` */
  struct bringing *bringing; /* NULL until it is needed */
  dw_range range;            /* its keys point into `bounds` */
  char bounds[];
};

static const struct store_ops scan_ops;

static struct scan *scan_of(struct store_iter *it) {
  return (struct scan *)it;
}

/* ---- shared snapshots ------------------------------------------------------------------------ */

static void point_unref(struct scans *a, struct point *p) {
  if (!p || atomic_fetch_sub_explicit(&p->refs, 1, memory_order_acq_rel) > 1) return;
  a->under->ops->snap_destroy(p->snap);
  free(p);
}

/* Requires mu. */
static int point_make(struct scans *a) {
  struct point *p = malloc(sizeof *p);
  if (!p) return dw_fail_nomem(sizeof *p);
  atomic_init(&p->refs, 1);
  int rc = a->under->ops->snap_create(a->under, &p->snap);
  if (rc)
    free(p);
  else
    a->point = p;
  return rc;
}

/* ---- filling the cache ----------------------------------------------------------------------- */

static uint64_t part_of(const struct scans *a, unsigned share) {
  return a->cache_bytes / share;
}

/* Divides the memory budget by demand. The range cache's share grows when an insert lacks capacity, and shrinks each
 * time the row cache fills a chunk. `more` is the change of that share. `row_cache_bytes` is UINT64_MAX if it has
 * not changed. */
static void divide(struct scans *a, int64_t more, uint64_t beside) {
  pthread_mutex_lock(&a->mu);
  const uint64_t all = a->cache_bytes - part_of(a, LEAVES);
  a->beside = beside == UINT64_MAX ? a->beside : beside;
  a->wanted = more < 0 && a->wanted < (uint64_t)-more ? 0 : a->wanted + (uint64_t)more;
  if (a->wanted > all) a->wanted = all;
  const uint64_t rest = all > a->beside ? all - a->beside : 0, limit = a->wanted < rest ? a->wanted : rest;
  atomic_store(&a->limit, limit);
  const uint64_t taken = a->beside + stretches_limit(a->all, limit), told = atomic_load(&a->told);
  const bool tells = (taken > told ? taken - told : told - taken) >= part_of(a, PIECE);
  if (tells) atomic_store(&a->told, taken);
  pthread_mutex_unlock(&a->mu);
  if (tells) a->under->ops->cached_in_front(a->under, taken);
}

/* Inserts the collected records, which are all records before `to`. */
static void bring(struct scan *s, const void *to, size_t n) {
  struct bringing *b = s->bringing;
  b->bytes += b->filling.len;
  atomic_fetch_add_explicit(&s->in->brought, b->filling.len, memory_order_relaxed);
  if (stretches_add(s->in->all, filling_end(&b->filling, to, n, s->state))) divide(s->in, b->filling.len, UINT64_MAX);
}

/* Inserts what was collected so far. The range ends just after the last key, because nothing is known about later
 * keys. */
static void stop_bringing(struct scan *s) {
  struct bringing *b = s->bringing;
  if (!b || !b->on) return;
  b->on = false;
  if (!b->filling.count) return;
  const uint8_t *last = b->filling.bytes + b->filling.at[b->filling.count - 1];
  const size_t n = get_u16(last);
  if (n >= sizeof b->next.key) return;
  memcpy(b->next.key, last + 2, n);
  b->next.key[n] = 0; /* the smallest key after it */
  bring(s, b->next.key, n + 1);
}

static void begin_bringing(struct scan *s, const void *key, size_t n) {
  if (!s->bringing) {
    struct bringing *spare = atomic_exchange(&s->in->spare, NULL);
    s->bringing = spare ? spare : malloc(sizeof *spare);
    if (!s->bringing) return;
    s->bringing->bytes = 0;
  }
  struct bringing *b = s->bringing;
  b->on = b->bytes <= atomic_load_explicit(&s->in->limit, memory_order_relaxed) / BRINGS_SHARE &&
          filling_begin(&b->filling, key, n);
  if (b->on) stretches_next(s->in->all, s->state, b->filling.bytes, n, &b->next);
}

/* Call this after the store's iterator has moved. Returns true if it has reached or passed the start of a cached
 * range. */
static bool arrive(struct scan *s) {
  const struct store_ops *ops = s->files->ops;
  struct bringing *b = s->bringing;
  size_t klen, vlen;
  s->valid = ops->iter_valid(s->files);
  if (!b || !b->on) return false;
  if (!s->valid) {
    if (ops->iter_status(s->files) == DW_OK) bring(s, s->range.to, s->range.to_len);
    b->on = false;
    return false;
  }
  const char *key = ops->iter_key(s->files, &klen);
  if (b->next.there && key_cmp(key, klen, b->next.key, b->next.n) >= 0) {
    bring(s, b->next.key, b->next.n);
    b->on = false;
    return true;
  }
  const char *val = ops->iter_value(s->files, &vlen);
  if (filling_add(&b->filling, key, klen, val, vlen)) return false;
  bring(s, key, klen);
  b->on = b->bytes <= atomic_load_explicit(&s->in->limit, memory_order_relaxed) / BRINGS_SHARE &&
          filling_begin(&b->filling, key, klen) && filling_add(&b->filling, key, klen, val, vlen);
  return false;
}

/* ---- positioning ----------------------------------------------------------------------------- */

static bool open_files(struct scan *s) {
  struct store_snap *snap = s->point->snap;
  if (s->files) return true;
  atomic_fetch_add_explicit(&s->in->opened, 1, memory_order_relaxed);
  s->failed = snap->ops->snap_iter(snap, NS_USER, &s->range, &s->files);
  return s->files;
}

static bool in_range(const struct scan *s, const void *key, size_t n) {
  return !s->range.to || key_cmp(key, n, s->range.to, s->range.to_len) < 0;
}

/* Seeks to `key` within a cached range. Returns true if the range has no such record and the scan may continue after
 * it. */
static bool stand(struct scan *s, struct stretch *at, const void *key, size_t n) {
  const dw_range *r = &s->range;
  s->at = at;
  s->which = stretch_before(at, key, n);
  s->low = r->from ? stretch_before(at, r->from, r->from_len) : 0;
  s->high = r->to ? stretch_before(at, r->to, r->to_len) : at->count;
  s->valid = s->which < s->high;
  return !s->valid && s->high == at->count && !at->endless;
}

/* Moves to the first key at or after `key`. `key` may point into the cached range that the iterator is leaving. */
static void go_on(struct scan *s, const void *key, size_t n) {
  s->valid = false;
  for (bool again = true; again && in_range(s, key, n);) {
    struct stretch *left = s->at, *at = stretches_find(s->in->all, s->state, key, n);
    if (at) {
      again = stand(s, at, key, n);
      key = stretch_to(at), n = at->to_n;
    } else {
      s->at = NULL;
      if (!open_files(s)) return stretch_unref(left);
      s->files->ops->iter_seek(s->files, key, n);
      begin_bringing(s, key, n);
      if ((again = arrive(s))) key = s->bringing->next.key, n = s->bringing->next.n;
    }
    stretch_unref(left);
  }
}

static void scan_seek(struct store_iter *it, const void *key, size_t n) {
  struct scan *s = scan_of(it);
  const dw_range *r = &s->range;
  stop_bringing(s);
  s->failed = DW_OK;
  if (r->from && key_cmp(key, n, r->from, r->from_len) < 0) key = r->from, n = r->from_len;
  go_on(s, key, n);
}

static void scan_first(struct store_iter *it) {
  scan_seek(it, NULL, 0);
}

static void stand_in_files(struct scan *s) {
  stretch_unref(s->at);
  s->at = NULL;
  s->valid = s->files && s->files->ops->iter_valid(s->files);
}

static void scan_last(struct store_iter *it) {
  struct scan *s = scan_of(it);
  stop_bringing(s);
  s->failed = DW_OK;
  if (open_files(s)) s->files->ops->iter_last(s->files);
  stand_in_files(s);
}

static void scan_next(struct store_iter *it) {
  struct scan *s = scan_of(it);
  if (!s->valid) return;
  if (!s->at) {
    s->files->ops->iter_next(s->files);
    if (arrive(s)) go_on(s, s->bringing->next.key, s->bringing->next.n);
  } else if (++s->which == s->high) {
    s->valid = false;
    if (s->high == s->at->count && !s->at->endless) go_on(s, stretch_to(s->at), s->at->to_n);
  }
}

static void scan_prev(struct store_iter *it) {
  struct scan *s = scan_of(it);
  if (!s->valid) return;
  if (s->at && s->which > s->low) {
    s->which--;
    return;
  }
  stop_bringing(s);
  if (s->at && open_files(s)) {
    size_t n;
    const char *key = stretch_key(s->at, s->which, &n);
    s->files->ops->iter_seek(s->files, key, n);
    /* If the iterator was created during a change, the files may lack this key (the write buffer has it), so the
     * seek can reach their end. */
    if (!s->files->ops->iter_valid(s->files)) {
      s->files->ops->iter_last(s->files);
      return stand_in_files(s);
    }
  }
  if (s->files) s->files->ops->iter_prev(s->files);
  stand_in_files(s);
}

static bool scan_valid(const struct store_iter *it) {
  return ((const struct scan *)it)->valid;
}

static const char *scan_key(const struct store_iter *it, size_t *n) {
  const struct scan *s = (const struct scan *)it;
  return s->at ? stretch_key(s->at, s->which, n) : s->files->ops->iter_key(s->files, n);
}

static const char *scan_value(const struct store_iter *it, size_t *n) {
  const struct scan *s = (const struct scan *)it;
  return s->at ? stretch_value(s->at, s->which, n) : s->files->ops->iter_value(s->files, n);
}

static int scan_status(const struct store_iter *it) {
  const struct scan *s = (const struct scan *)it;
  if (s->failed) return dw_fail(s->failed, "cannot create an iterator over the store's files");
  return s->files ? s->files->ops->iter_status(s->files) : DW_OK;
}

static struct store_iter *scan_settled(struct store_iter *it, int64_t *added) {
  struct scan *s = scan_of(it);
  *added = 0;
  stop_bringing(s);
  (void)open_files(s);
  stand_in_files(s);
  s->valid = false;
  return s->files ? s->files : it;
}

static uint64_t scan_space(const struct store_iter *it, const void *from, size_t from_n, const void *to, size_t to_n) {
  const struct scan *s = (const struct scan *)it;
  return s->files ? s->files->ops->iter_space(s->files, from, from_n, to, to_n) : 0;
}

/* ---- creating and destroying iterators ------------------------------------------------------- */

static void scan_destroy(struct store_iter *it) {
  if (!it) return;
  struct scan *s = scan_of(it);
  stop_bringing(s);
  stretch_unref(s->at);
  if (s->files) s->files->ops->iter_destroy(s->files);
  point_unref(s->in, s->point);
  free(s->bringing ? atomic_exchange(&s->in->spare, s->bringing) : NULL);
  free(s);
}

static const void *copy_end(char **to, const void *end, size_t n) {
  if (!end) return NULL;
  if (n) memcpy(*to, end, n);
  *to += n;
  return *to - n;
}

/* Suspends caching if the hit rate is low, because filling the cache costs memory and about 10% of a scan's time.
 * Returns the change of the range cache's share in bytes. Requires mu. */
static int64_t judge(struct scans *a) {
  const int64_t all = (int64_t)a->cache_bytes;
  if (a->rests) return --a->rests ? 0 : all;
  a->made++;
  if (a->made < JUDGED || atomic_load(&a->brought) < TRIAL * atomic_load(&a->limit)) return 0;
  const bool useless = atomic_load(&a->opened) > a->made - a->made / WORTH_HITS;
  if (useless) a->rests = REST * a->made;
  a->made = 0;
  atomic_store(&a->brought, 0);
  atomic_store(&a->opened, 0);
  return useless ? -all : 0;
}

int scans_iter(struct scans *a, const dw_range *range, struct store_iter **out) {
  dw_range r = range ? *range : (dw_range){0};
  if (!r.from) r.from_len = 0;
  if (!r.to) r.to_len = 0;
  pthread_mutex_lock(&a->mu);
  const int64_t more = judge(a);
  const bool own = a->closed || a->rests;
  int rc = own || a->point ? DW_OK : point_make(a);
  struct point *p = own ? NULL : a->point;
  const uint64_t state = stretches_state(a->all);
  if (p) atomic_fetch_add_explicit(&p->refs, 1, memory_order_relaxed);
  pthread_mutex_unlock(&a->mu);
  if (more) divide(a, more, UINT64_MAX);
  if (rc) return rc;
  if (!p) return a->under->ops->iter_range(a->under, NS_USER, range, out);
  struct scan *s = calloc(1, sizeof *s + r.from_len + r.to_len + 1);
  if (!s) {
    point_unref(a, p);
    return dw_fail_nomem(sizeof *s);
  }
  char *bounds = s->bounds;
  s->base.ops = &scan_ops;
  s->in = a;
  s->point = p;
  s->state = state;
  s->range.from = copy_end(&bounds, r.from, r.from_len);
  s->range.from_len = r.from_len;
  s->range.to = copy_end(&bounds, r.to, r.to_len);
  s->range.to_len = r.to_len;
  *out = &s->base;
  return DW_OK;
}

/* ---- invalidation ---------------------------------------------------------------------------- */

/* Makes later iterators use a new snapshot and generation. */
static void turn(struct scans *a, bool closed) {
  pthread_mutex_lock(&a->mu);
  struct point *old = a->point;
  a->point = NULL;
  a->closed = closed;
  stretches_turn(a->all);
  pthread_mutex_unlock(&a->mu);
  point_unref(a, old);
}

void scans_changed(struct scans *a, struct run *const *runs, unsigned n) {
  turn(a, false);
  if (n)
    stretches_forget(a->all, NS_USER, runs, n);
  else
    stretches_clear(a->all);
}

bool scans_any(struct scans *a) {
  return stretches_any(a->all);
}

void scans_close(struct scans *a) {
  turn(a, true);
  stretches_clear(a->all);
}

void scans_open(struct scans *a) {
  turn(a, false);
}

/* ---- shared state ---------------------------------------------------------------------------- */

void scans_beside(struct scans *a, uint64_t bytes) {
  divide(a, -(int64_t)part_of(a, PIECE), bytes);
}

struct scans *scans_new(struct store *under, uint64_t cache_bytes) {
  struct scans *a = cache_bytes < WORTH_BYTES ? NULL : calloc(1, sizeof *a);
  if (!a) return NULL;
  a->under = under;
  a->cache_bytes = cache_bytes;
  pthread_mutex_init(&a->mu, NULL);
  if ((a->all = stretches_new())) {
    divide(a, (int64_t)cache_bytes, 0);
    return a;
  }
  scans_free(a);
  return NULL;
}

void scans_free(struct scans *a) {
  if (!a) return;
  point_unref(a, a->point);
  free(a->spare);
  stretches_free(a->all);
  pthread_mutex_destroy(&a->mu);
  free(a);
}

static const struct store_ops scan_ops = {.name = "scan",
                                          .iter_destroy = scan_destroy,
                                          .iter_seek = scan_seek,
                                          .iter_first = scan_first,
                                          .iter_last = scan_last,
                                          .iter_next = scan_next,
                                          .iter_prev = scan_prev,
                                          .iter_valid = scan_valid,
                                          .iter_key = scan_key,
                                          .iter_value = scan_value,
                                          .iter_status = scan_status,
                                          .iter_settled = scan_settled,
                                          .iter_space = scan_space};
