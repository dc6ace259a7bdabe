/* See range_cache_iter.h. */
#include "engine/store/cache/range_cache_iter.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/cache/range_cache.h"
#include "wal/base/status.h"

#define MIN_BYTES (256u << 10)
#define STEP_SHARE 64u       /* the budget is rebalanced in steps of 1/64 */
#define BLOCK_CACHE_SHARE 8u /* the block cache always keeps 1/8 of the budget */
#define TRIAL 2u             /* evaluate the hit rate after inserting this multiple of the capacity */
#define WORTH_HITS 4u        /* at least one in this many iterators should be served from the cache alone */
#define WORTH_LOOKUPS 2u     /* or the cache should answer this many point reads for each of the other iterators */
#define BYPASS_FACTOR 16u    /* otherwise the cache is bypassed for this multiple of the trial's length */
#define MIN_TRIAL_ITERS 256u /* minimum number of iterators in a trial */
#define FILL_SHARE 8u        /* one iterator may fill 1/8 of the capacity, so a full scan evicts no more */

/* A shared snapshot of the files between two changes. */
struct shared_snapshot {
  atomic_uint refs;
  struct store_snap *snap;
};

struct range_iters {
  struct store *under;
  struct range_cache *all;
  uint64_t cache_bytes;
  atomic_uint_fast64_t reported, limit;
  _Atomic(struct collector *) spare;     /* an unused buffer, kept to avoid page faults */
  atomic_uint_fast64_t inserted, opened; /* in this trial: bytes inserted; iterators that read the files */
  atomic_uint_fast64_t lookups;          /* in this trial: point reads that the cache has answered */
  pthread_mutex_t mu;                    /* guards the rest */
  uint64_t row_cache_bytes, wanted; /* bytes that the row cache uses; bytes that the range cache may use if available */
  uint64_t made, bypass_left;       /* iterators in this trial; iterators that will still bypass the cache */
  struct shared_snapshot *shared_snapshot; /* the current snapshot; NULL until it is first needed */
  bool closed;
};

/* Collects the records that the store's iterator passes, for insertion into the cache. */
struct collector {
  bool on;
  size_t bytes;
  struct cached_range_edge next; /* collection stops here, at the next cached range */
  struct range_builder range_builder;
};

struct scan {
  struct store_iter base;
  struct range_iters *in;
  struct shared_snapshot *shared_snapshot;
  uint64_t generation;       /* selects the cached ranges that are valid for this iterator */
  struct store_iter *files;  /* the store's iterator; NULL until it is needed */
  struct cached_range *at;   /* the current range, at index `which`; NULL if `files` holds the position */
  uint32_t which, low, high; /* indexes from low up to high are within `range` */
  bool valid;
  int failed;                  /* the error from creating `files` */
  struct collector *collector; /* NULL until it is needed */
  dw_range range;              /* its keys point into `bounds` */
  char bounds[];
};

static const struct store_ops scan_ops;

static struct scan *scan_of(struct store_iter *it) {
  return (struct scan *)it;
}

/* ---- shared snapshots ------------------------------------------------------------------------ */

static void snapshot_unref(struct range_iters *a, struct shared_snapshot *p) {
  if (!p || atomic_fetch_sub_explicit(&p->refs, 1, memory_order_acq_rel) > 1) return;
  a->under->ops->snap_destroy(p->snap);
  free(p);
}

/* Requires mu. */
static int snapshot_create(struct range_iters *a) {
  struct shared_snapshot *p = malloc(sizeof *p);
  if (!p) return dw_fail_nomem(sizeof *p);
  atomic_init(&p->refs, 1);
  int rc = a->under->ops->snap_create(a->under, &p->snap);
  if (rc)
    free(p);
  else
    a->shared_snapshot = p;
  return rc;
}

/* ---- filling the cache ----------------------------------------------------------------------- */

static uint64_t part_of(const struct range_iters *a, unsigned share) {
  return a->cache_bytes / share;
}

/* Divides the memory budget by demand. The range cache's share grows when an insert lacks capacity, and shrinks each
 * time reads or writes fill a chunk of the row cache. `more` is the change of that share. `row_cache_bytes` is
 * UINT64_MAX if it has not changed. */
static void rebalance(struct range_iters *a, int64_t more, uint64_t row_cache_bytes) {
  pthread_mutex_lock(&a->mu);
  const uint64_t all = a->cache_bytes - part_of(a, BLOCK_CACHE_SHARE);
  a->row_cache_bytes = row_cache_bytes == UINT64_MAX ? a->row_cache_bytes : row_cache_bytes;
  a->wanted = more < 0 && a->wanted < (uint64_t)-more ? 0 : a->wanted + (uint64_t)more;
  if (a->wanted > all) a->wanted = all;
  const uint64_t rest = all > a->row_cache_bytes ? all - a->row_cache_bytes : 0,
                 limit = a->wanted < rest ? a->wanted : rest;
  atomic_store(&a->limit, limit);
  const uint64_t taken = a->row_cache_bytes + range_cache_set_limit(a->all, limit),
                 reported = atomic_load(&a->reported);
  const bool reports = (taken > reported ? taken - reported : reported - taken) >= part_of(a, STEP_SHARE);
  if (reports) atomic_store(&a->reported, taken);
  pthread_mutex_unlock(&a->mu);
  if (reports) a->under->ops->cached_in_front(a->under, taken);
}

/* Inserts the collected records, which are all records before `to`. */
static void insert_collected(struct scan *s, const void *to, size_t n) {
  struct collector *b = s->collector;
  b->bytes += b->range_builder.len;
  atomic_fetch_add_explicit(&s->in->inserted, b->range_builder.len, memory_order_relaxed);
  if (range_cache_add(s->in->all, range_builder_end(&b->range_builder, to, n, s->generation)))
    rebalance(s->in, b->range_builder.len, UINT64_MAX);
}

/* Inserts what was collected so far. The range ends just after the last key, because nothing is known about later
 * keys. */
static void stop_collecting(struct scan *s) {
  struct collector *b = s->collector;
  if (!b || !b->on) return;
  b->on = false;
  if (!b->range_builder.count) return;
  const uint8_t *last = b->range_builder.bytes + b->range_builder.at[b->range_builder.count - 1];
  const size_t n = get_u16(last);
  if (n >= sizeof b->next.key) return;
  memcpy(b->next.key, last + 2, n);
  b->next.key[n] = 0; /* the smallest key after it */
  insert_collected(s, b->next.key, n + 1);
}

static void start_collecting(struct scan *s, const void *key, size_t n) {
  if (!s->collector) {
    struct collector *spare = atomic_exchange(&s->in->spare, NULL);
    s->collector = spare ? spare : malloc(sizeof *spare);
    if (!s->collector) return;
    s->collector->bytes = 0;
  }
  struct collector *b = s->collector;
  b->on = b->bytes <= atomic_load_explicit(&s->in->limit, memory_order_relaxed) / FILL_SHARE &&
          range_builder_begin(&b->range_builder, key, n);
  if (b->on) range_cache_next(s->in->all, s->generation, b->range_builder.bytes, n, &b->next);
}

/* Call this after the store's iterator has moved. Returns true if it has reached or passed the start of a cached
 * range. */
static bool after_store_move(struct scan *s) {
  const struct store_ops *ops = s->files->ops;
  struct collector *b = s->collector;
  size_t klen, vlen;
  s->valid = ops->iter_valid(s->files);
  if (!b || !b->on) return false;
  if (!s->valid) {
    if (ops->iter_status(s->files) == DW_OK) insert_collected(s, s->range.to, s->range.to_len);
    b->on = false;
    return false;
  }
  const char *key = ops->iter_key(s->files, &klen);
  if (b->next.there && key_cmp(key, klen, b->next.key, b->next.n) >= 0) {
    insert_collected(s, b->next.key, b->next.n);
    b->on = false;
    return true;
  }
  const char *val = ops->iter_value(s->files, &vlen);
  if (range_builder_add(&b->range_builder, key, klen, val, vlen)) return false;
  insert_collected(s, key, klen);
  b->on = b->bytes <= atomic_load_explicit(&s->in->limit, memory_order_relaxed) / FILL_SHARE &&
          range_builder_begin(&b->range_builder, key, klen) &&
          range_builder_add(&b->range_builder, key, klen, val, vlen);
  return false;
}

/* ---- positioning ----------------------------------------------------------------------------- */

static bool open_files(struct scan *s) {
  struct store_snap *snap = s->shared_snapshot->snap;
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
static bool seek_in_range(struct scan *s, struct cached_range *at, const void *key, size_t n) {
  const dw_range *r = &s->range;
  s->at = at;
  s->which = cached_range_before(at, key, n);
  s->low = r->from ? cached_range_before(at, r->from, r->from_len) : 0;
  s->high = r->to ? cached_range_before(at, r->to, r->to_len) : at->count;
  s->valid = s->which < s->high;
  return !s->valid && s->high == at->count && !at->endless;
}

/* Moves to the first key at or after `key`. `key` may point into the cached range that the iterator is leaving. */
static void seek_forward(struct scan *s, const void *key, size_t n) {
  s->valid = false;
  for (bool again = true; again && in_range(s, key, n);) {
    struct cached_range *left = s->at, *at = range_cache_find(s->in->all, s->generation, key, n);
    if (at) {
      again = seek_in_range(s, at, key, n);
      key = cached_range_to(at), n = at->to_n;
    } else {
      s->at = NULL;
      if (!open_files(s)) return cached_range_unref(left);
      s->files->ops->iter_seek(s->files, key, n);
      start_collecting(s, key, n);
      if ((again = after_store_move(s))) key = s->collector->next.key, n = s->collector->next.n;
    }
    cached_range_unref(left);
  }
}

static void scan_seek(struct store_iter *it, const void *key, size_t n) {
  struct scan *s = scan_of(it);
  const dw_range *r = &s->range;
  stop_collecting(s);
  s->failed = DW_OK;
  if (r->from && key_cmp(key, n, r->from, r->from_len) < 0) key = r->from, n = r->from_len;
  seek_forward(s, key, n);
}

static void scan_first(struct store_iter *it) {
  scan_seek(it, NULL, 0);
}

static void use_store_position(struct scan *s) {
  cached_range_unref(s->at);
  s->at = NULL;
  s->valid = s->files && s->files->ops->iter_valid(s->files);
}

static void scan_last(struct store_iter *it) {
  struct scan *s = scan_of(it);
  stop_collecting(s);
  s->failed = DW_OK;
  if (open_files(s)) s->files->ops->iter_last(s->files);
  use_store_position(s);
}

static void scan_next(struct store_iter *it) {
  struct scan *s = scan_of(it);
  if (!s->valid) return;
  if (!s->at) {
    s->files->ops->iter_next(s->files);
    if (after_store_move(s)) seek_forward(s, s->collector->next.key, s->collector->next.n);
  } else if (++s->which == s->high) {
    s->valid = false;
    if (s->high == s->at->count && !s->at->endless) seek_forward(s, cached_range_to(s->at), s->at->to_n);
  }
}

static void scan_prev(struct store_iter *it) {
  struct scan *s = scan_of(it);
  if (!s->valid) return;
  if (s->at && s->which > s->low) {
    s->which--;
    return;
  }
  stop_collecting(s);
  if (s->at && open_files(s)) {
    size_t n;
    const char *key = cached_range_key(s->at, s->which, &n);
    s->files->ops->iter_seek(s->files, key, n);
    /* If the iterator was created during a change, the files may lack this key (the write buffer has it), so the
     * seek can reach their end. */
    if (!s->files->ops->iter_valid(s->files)) {
      s->files->ops->iter_last(s->files);
      return use_store_position(s);
    }
  }
  if (s->files) s->files->ops->iter_prev(s->files);
  use_store_position(s);
}

static bool scan_valid(const struct store_iter *it) {
  return ((const struct scan *)it)->valid;
}

static const char *scan_key(const struct store_iter *it, size_t *n) {
  const struct scan *s = (const struct scan *)it;
  return s->at ? cached_range_key(s->at, s->which, n) : s->files->ops->iter_key(s->files, n);
}

static const char *scan_value(const struct store_iter *it, size_t *n) {
  const struct scan *s = (const struct scan *)it;
  return s->at ? cached_range_value(s->at, s->which, n) : s->files->ops->iter_value(s->files, n);
}

static int scan_status(const struct store_iter *it) {
  const struct scan *s = (const struct scan *)it;
  if (s->failed) return dw_fail(s->failed, "cannot create an iterator over the store's files");
  return s->files ? s->files->ops->iter_status(s->files) : DW_OK;
}

static struct store_iter *scan_settled(struct store_iter *it, int64_t *added) {
  struct scan *s = scan_of(it);
  *added = 0;
  stop_collecting(s);
  (void)open_files(s);
  use_store_position(s);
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
  stop_collecting(s);
  cached_range_unref(s->at);
  if (s->files) s->files->ops->iter_destroy(s->files);
  snapshot_unref(s->in, s->shared_snapshot);
  free(s->collector ? atomic_exchange(&s->in->spare, s->collector) : NULL);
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
static int64_t evaluate_hit_rate(struct range_iters *a) {
  const int64_t all = (int64_t)a->cache_bytes;
  if (a->bypass_left) return --a->bypass_left ? 0 : all;
  a->made++;
  if (a->made < MIN_TRIAL_ITERS || atomic_load(&a->inserted) < TRIAL * atomic_load(&a->limit)) return 0;
  const uint64_t opened = atomic_load(&a->opened), lookups = atomic_exchange(&a->lookups, 0);
  const bool useless = opened > a->made - a->made / WORTH_HITS && lookups < opened * WORTH_LOOKUPS;
  if (useless) a->bypass_left = BYPASS_FACTOR * a->made;
  a->made = 0;
  atomic_store(&a->inserted, 0);
  atomic_store(&a->opened, 0);
  return useless ? -all : 0;
}

int range_iters_create_iter(struct range_iters *a, const dw_range *range, struct store_iter **out) {
  dw_range r = range ? *range : (dw_range){0};
  if (!r.from) r.from_len = 0;
  if (!r.to) r.to_len = 0;
  pthread_mutex_lock(&a->mu);
  const int64_t more = evaluate_hit_rate(a);
  const bool own = a->closed || a->bypass_left;
  int rc = own || a->shared_snapshot ? DW_OK : snapshot_create(a);
  struct shared_snapshot *p = own ? NULL : a->shared_snapshot;
  const uint64_t generation = range_cache_generation(a->all);
  if (p) atomic_fetch_add_explicit(&p->refs, 1, memory_order_relaxed);
  pthread_mutex_unlock(&a->mu);
  if (more) rebalance(a, more, UINT64_MAX);
  if (rc) return rc;
  if (!p) return a->under->ops->iter_range(a->under, NS_USER, range, out);
  struct scan *s = calloc(1, sizeof *s + r.from_len + r.to_len + 1);
  if (!s) {
    snapshot_unref(a, p);
    return dw_fail_nomem(sizeof *s);
  }
  char *bounds = s->bounds;
  s->base.ops = &scan_ops;
  s->in = a;
  s->shared_snapshot = p;
  s->generation = generation;
  s->range.from = copy_end(&bounds, r.from, r.from_len);
  s->range.from_len = r.from_len;
  s->range.to = copy_end(&bounds, r.to, r.to_len);
  s->range.to_len = r.to_len;
  *out = &s->base;
  return DW_OK;
}

/* ---- point reads ----------------------------------------------------------------------------- */

/* A range of any generation will do: if it is outdated for a key, a memtable shadows that key. The read does not keep
 * the range cached, because the row cache holds the keys that are read often. */
bool range_iters_look(struct range_iters *a, const void *key, size_t klen, store_see_fn see, void *arg, int *rc) {
  struct cached_range *range = range_cache_any(a->all) ? range_cache_peek(a->all, UINT64_MAX, key, klen) : NULL;
  if (!range) return false;
  atomic_fetch_add_explicit(&a->lookups, 1, memory_order_relaxed);
  const uint32_t i = cached_range_before(range, key, klen);
  size_t n = 0;
  const char *next = i < range->count ? cached_range_key(range, i, &n) : NULL;
  const char *val = next && key_cmp(next, n, key, klen) == 0 ? cached_range_value(range, i, &n) : NULL;
  *rc = val ? see(arg, val, n) : DW_NOT_FOUND;
  cached_range_unref(range);
  return true;
}

/* ---- invalidation ---------------------------------------------------------------------------- */

/* Makes later iterators use a new snapshot and generation. */
static void advance_generation(struct range_iters *a, bool closed) {
  pthread_mutex_lock(&a->mu);
  struct shared_snapshot *old = a->shared_snapshot;
  a->shared_snapshot = NULL;
  a->closed = closed;
  range_cache_advance(a->all);
  pthread_mutex_unlock(&a->mu);
  snapshot_unref(a, old);
}

void range_iters_changed(struct range_iters *a, struct run *const *runs, unsigned n) {
  advance_generation(a, false);
  if (n)
    range_cache_invalidate(a->all, NS_USER, runs, n);
  else
    range_cache_clear(a->all);
}

bool range_iters_any_cached(struct range_iters *a) {
  return range_cache_any(a->all);
}

void range_iters_suspend(struct range_iters *a) {
  advance_generation(a, true);
  range_cache_clear(a->all);
}

void range_iters_resume(struct range_iters *a) {
  advance_generation(a, false);
}

/* ---- shared state ---------------------------------------------------------------------------- */

void range_iters_set_row_cache_bytes(struct range_iters *a, uint64_t bytes) {
  rebalance(a, -(int64_t)part_of(a, STEP_SHARE), bytes);
}

uint64_t range_iters_cached_bytes(struct range_iters *a) {
  return range_cache_bytes(a->all);
}

struct range_iters *range_iters_new(struct store *under, uint64_t cache_bytes) {
  struct range_iters *a = cache_bytes < MIN_BYTES ? NULL : calloc(1, sizeof *a);
  if (!a) return NULL;
  a->under = under;
  a->cache_bytes = cache_bytes;
  pthread_mutex_init(&a->mu, NULL);
  if ((a->all = range_cache_new())) {
    rebalance(a, (int64_t)cache_bytes, 0);
    return a;
  }
  range_iters_free(a);
  return NULL;
}

void range_iters_free(struct range_iters *a) {
  if (!a) return;
  snapshot_unref(a, a->shared_snapshot);
  free(a->spare);
  range_cache_free(a->all);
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
