/* See range_cache.h. */
#include "engine/store/cache/range_cache.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#define LOCK_BATCH 64u /* ranges that are checked per lock acquisition */
/* The minimum size for which a scan leaves the store's iterator. Smaller ranges are read again and merged with their
 * neighbors. */
#define MIN_USEFUL_RECORDS 24u
#define MAX_SKIPPED 8u /* small ranges to skip in search of a larger one */
#define NOTIFY_SHARE 64u

struct range_cache {
  pthread_mutex_t mu; /* guards the rest */
  struct cached_range *root, *oldest, *newest;
  atomic_size_t bytes; /* may be read without mu */
  size_t limit, said;  /* said: `bytes` when the caller was last notified; see range_cache_add */
  uint64_t generation;
  uint32_t random;
};

/* ---- a single range ------------------------------------------------------------------------ */

static int compare(const struct cached_range *s, const void *key, size_t klen) {
  return key_cmp(cached_range_from(s), s->from_n, key, klen);
}

static bool reaches(const struct cached_range *s, const void *key, size_t klen) {
  return s->endless || key_cmp(key, klen, cached_range_to(s), s->to_n) < 0;
}

uint32_t cached_range_before(const struct cached_range *s, const void *key, size_t klen) {
  uint32_t low = 0, high = s->count;
  while (low < high) {
    const uint32_t middle = low + (high - low) / 2;
    size_t n;
    const char *at = cached_range_key(s, middle, &n);
    if (key_cmp(at, n, key, klen) < 0)
      low = middle + 1;
    else
      high = middle;
  }
  return low;
}

void cached_range_unref(struct cached_range *s) {
  if (s && atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) == 1) free(s);
}

/* The caller fills in the bounds and records. */
static struct cached_range *cached_range_new(uint32_t count, size_t bytes, uint64_t generation) {
  const size_t size = sizeof(struct cached_range) + (count + 1) * sizeof(uint32_t) + bytes;
  struct cached_range *s = malloc(size);
  if (!s) return NULL;
  *s = (struct cached_range){.count = count, .generation = generation, .size = size};
  atomic_init(&s->refs, 1);
  return s;
}

/* Returns the concatenation of two ranges, or NULL if they are not adjacent, are too large together, or memory runs
 * out. */
static struct cached_range *join(const struct cached_range *a, const struct cached_range *b) {
  const uint32_t a_head = a->from_n + a->to_n, b_head = b->from_n + b->to_n;
  const uint32_t a_n = a->at[a->count] - a_head, b_n = b->at[b->count] - b_head, head = a->from_n + b->to_n;
  if (a->endless || a->to_n != b->from_n || memcmp(cached_range_to(a), cached_range_from(b), b->from_n) != 0)
    return NULL;
  if (a_n + b_n > CACHED_RANGE_BYTES || a->count + b->count > CACHED_RANGE_RECORDS) return NULL;
  struct cached_range *s = cached_range_new(a->count + b->count, head + a_n + b_n,
                                            a->generation > b->generation ? a->generation : b->generation);
  if (!s) return NULL;
  s->endless = b->endless;
  s->from_n = a->from_n;
  s->to_n = b->to_n;
  for (uint32_t i = 0; i < a->count; i++) s->at[i] = a->at[i] - a_head + head;
  for (uint32_t i = 0; i <= b->count; i++) s->at[a->count + i] = b->at[i] - b_head + head + a_n;
  uint8_t *to = (uint8_t *)(s->at + s->count + 1);
  memcpy(to, cached_range_from(a), a->from_n);
  memcpy(to + a->from_n, cached_range_to(b), b->to_n);
  memcpy(to + head, cached_range_from(a) + a_head, a_n);
  memcpy(to + head + a_n, cached_range_from(b) + b_head, b_n);
  return s;
}

/* ---- building a range ---------------------------------------------------------------------- */

bool range_builder_begin(struct range_builder *f, const void *from, size_t n) {
  if (n > CACHED_RANGE_EDGE_BYTES) return false;
  f->count = 0;
  f->from_n = f->len = (uint32_t)n;
  if (n) memcpy(f->bytes, from, n);
  return true;
}

bool range_builder_add(struct range_builder *f, const void *key, size_t klen, const void *val, size_t vlen) {
  if (klen > UINT16_MAX || vlen > CACHED_RANGE_BYTES || 2 + klen + vlen > CACHED_RANGE_BYTES + f->from_n - f->len ||
      f->count == CACHED_RANGE_RECORDS)
    return false;
  uint8_t *at = f->bytes + f->len;
  f->at[f->count++] = f->len;
  put_u16(at, (uint16_t)klen);
  memcpy(at + 2, key, klen);
  if (vlen) memcpy(at + 2 + klen, val, vlen);
  f->len += (uint32_t)(2 + klen + vlen);
  return true;
}

struct cached_range *range_builder_end(const struct range_builder *f, const void *to, size_t n, uint64_t generation) {
  /* Another range could have the same start as an empty one, and the treap needs distinct starts. */
  if (to && key_cmp(to, n, f->bytes, f->from_n) <= 0) return NULL;
  struct cached_range *s = n > CACHED_RANGE_EDGE_BYTES ? NULL : cached_range_new(f->count, f->len + n, generation);
  if (!s) return NULL;
  s->endless = !to;
  s->from_n = f->from_n;
  s->to_n = (uint32_t)n;
  for (uint32_t i = 0; i < f->count; i++) s->at[i] = f->at[i] + s->to_n;
  s->at[f->count] = f->len + s->to_n;
  uint8_t *bytes = (uint8_t *)(s->at + s->count + 1);
  memcpy(bytes, f->bytes, f->from_n);
  if (to && n) memcpy(bytes + f->from_n, to, n);
  memcpy(bytes + f->from_n + n, f->bytes + f->from_n, f->len - f->from_n);
  return s;
}

/* ---- a treap ordered by start key; the static functions below require mu -------------------- */

/* treap.h is not used because its removal allocates memory, and removing a stale range must never fail. */

static struct cached_range *merge(struct cached_range *a, struct cached_range *b) {
  if (!a || !b) return a ? a : b;
  if (a->priority > b->priority) {
    a->greater = merge(a->greater, b);
    return a;
  }
  b->less = merge(a, b->less);
  return b;
}

static void split(struct cached_range *t, const struct cached_range *by, struct cached_range **less,
                  struct cached_range **greater) {
  if (!t) {
    *less = *greater = NULL;
  } else if (compare(t, cached_range_from(by), by->from_n) < 0) {
    *less = t;
    split(t->greater, by, &t->greater, greater);
  } else {
    *greater = t;
    split(t->less, by, less, &t->less);
  }
}

/* Returns the last range that starts at or before `key`. */
static struct cached_range *at_or_before(const struct range_cache *c, const void *key, size_t klen) {
  struct cached_range *best = NULL;
  for (struct cached_range *s = c->root; s;) {
    const bool is = compare(s, key, klen) <= 0;
    if (is) best = s;
    s = is ? s->greater : s->less;
  }
  return best;
}

/* Returns the first range that starts after `key`. */
static struct cached_range *first_after(const struct range_cache *c, const void *key, size_t klen) {
  struct cached_range *best = NULL;
  for (struct cached_range *s = c->root; s;) {
    const bool is = compare(s, key, klen) > 0;
    if (is) best = s;
    s = is ? s->less : s->greater;
  }
  return best;
}

/* ---- insertion and eviction ---------------------------------------------------------------- */

static void to_newest(struct range_cache *c, struct cached_range *s) {
  s->older = c->newest;
  s->newer = NULL;
  *(c->newest ? &c->newest->newer : &c->oldest) = s;
  c->newest = s;
}

static void out_of_list(struct range_cache *c, struct cached_range *s) {
  *(s->older ? &s->older->newer : &c->oldest) = s->newer;
  *(s->newer ? &s->newer->older : &c->newest) = s->older;
}

static void insert_range(struct range_cache *c, struct cached_range *s) {
  struct cached_range *less, *greater;
  c->random = c->random * 1664525u + 1013904223u;
  s->priority = c->random;
  s->less = s->greater = NULL;
  split(c->root, s, &less, &greater);
  c->root = merge(merge(less, s), greater);
  to_newest(c, s);
  c->bytes += s->size;
}

static void remove_range(struct range_cache *c, struct cached_range *s) {
  struct cached_range **at = &c->root;
  while (*at != s) at = compare(*at, cached_range_from(s), s->from_n) < 0 ? &(*at)->greater : &(*at)->less;
  *at = merge(s->less, s->greater);
  out_of_list(c, s);
  c->bytes -= s->size;
  cached_range_unref(s);
}

static bool evict(struct range_cache *c) {
  const bool lacks = c->bytes > c->limit;
  for (struct cached_range *s = c->oldest, *next; s && c->bytes > c->limit; s = next) {
    next = s->newer;
    if (atomic_exchange_explicit(&s->found, false, memory_order_relaxed)) {
      out_of_list(c, s);
      to_newest(c, s);
      if (!next) next = s;
    } else {
      remove_range(c, s);
    }
  }
  return lacks;
}

/* Merges two neighbors if possible, because each range costs a scan one lookup. Returns the range that holds b's
 * records. */
static struct cached_range *joined(struct range_cache *c, struct cached_range *a, struct cached_range *b) {
  struct cached_range *both = a && b ? join(a, b) : NULL;
  if (!both) return b;
  remove_range(c, a);
  remove_range(c, b);
  insert_range(c, both);
  return both;
}

/* Inserts `s`, replacing the ranges that start inside it. */
static bool add(struct range_cache *c, struct cached_range *s) {
  struct cached_range *before = at_or_before(c, cached_range_from(s), s->from_n), *next;
  const bool large = s->size > c->limit;
  if (s->generation != c->generation || large || (before && reaches(before, cached_range_from(s), s->from_n))) {
    cached_range_unref(s);
    return large;
  }
  while ((next = first_after(c, cached_range_from(s), s->from_n)) && reaches(s, cached_range_from(next), next->from_n))
    remove_range(c, next);
  insert_range(c, s);
  s = joined(c, before, s);
  if (next) (void)joined(c, s, next);
  const bool lacks = evict(c), grown = c->bytes > c->said + c->limit / NOTIFY_SHARE;
  if (lacks || grown) c->said = c->bytes;
  return lacks || grown;
}

bool range_cache_add(struct range_cache *c, struct cached_range *s) {
  if (!s) return false;
  pthread_mutex_lock(&c->mu);
  const bool more = add(c, s);
  pthread_mutex_unlock(&c->mu);
  return more;
}

bool range_cache_any(struct range_cache *c) {
  return c->bytes != 0;
}

struct cached_range *range_cache_peek(struct range_cache *c, uint64_t generation, const void *key, size_t klen) {
  pthread_mutex_lock(&c->mu);
  struct cached_range *s = at_or_before(c, key, klen);
  if (s && (s->generation > generation || !reaches(s, key, klen))) s = NULL;
  if (s) atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
  pthread_mutex_unlock(&c->mu);
  return s;
}

struct cached_range *range_cache_find(struct range_cache *c, uint64_t generation, const void *key, size_t klen) {
  struct cached_range *s = range_cache_peek(c, generation, key, klen);
  if (s && !atomic_load_explicit(&s->found, memory_order_relaxed)) atomic_store(&s->found, true);
  return s;
}

void range_cache_next(struct range_cache *c, uint64_t generation, const void *key, size_t klen,
                      struct cached_range_edge *next) {
  pthread_mutex_lock(&c->mu);
  const struct cached_range *s = first_after(c, key, klen);
  for (unsigned i = 0; s && (s->count < MIN_USEFUL_RECORDS || s->generation > generation); i++)
    s = i < MAX_SKIPPED ? first_after(c, cached_range_from(s), s->from_n)
                        : NULL; /* the new range will replace the skipped ones */
  next->there = s;
  next->n = s ? s->from_n : 0;
  if (next->n) memcpy(next->key, cached_range_from(s), next->n);
  pthread_mutex_unlock(&c->mu);
}

/* ---- invalidation -------------------------------------------------------------------------- */

uint64_t range_cache_generation(struct range_cache *c) {
  pthread_mutex_lock(&c->mu);
  const uint64_t generation = c->generation;
  pthread_mutex_unlock(&c->mu);
  return generation;
}

void range_cache_advance(struct range_cache *c) {
  pthread_mutex_lock(&c->mu);
  c->generation++;
  pthread_mutex_unlock(&c->mu);
}

static bool has_key_of(const struct cached_range *s, uint8_t ns, const struct run *r) {
  const uint32_t from = run_before(r, ns, cached_range_from(s), s->from_n);
  if (from == r->count) return false;
  const struct wal_op op = run_op(r, from);
  return *op.key == ns && reaches(s, op.key + 1, op.klen - 1);
}

/* The lock is released between rounds, and an old range may then be merged with a new neighbor. Each round therefore
 * starts with the range that covers the position where the last round ended. All unchecked records are in that range
 * or after it. */
void range_cache_invalidate(struct range_cache *c, uint8_t ns, struct run *const *runs, unsigned n) {
  struct cached_range_edge last = {0};
  for (bool more = true; more;) {
    pthread_mutex_lock(&c->mu);
    for (unsigned i = 0; i < LOCK_BATCH && more; i++) {
      struct cached_range *s = i ? NULL : at_or_before(c, last.key, last.n);
      if (!s) s = first_after(c, last.key, last.n);
      more = s;
      if (!s) break;
      last.n = s->from_n;
      if (last.n) memcpy(last.key, cached_range_from(s), last.n);
      unsigned r = 0;
      while (r < n && !has_key_of(s, ns, runs[r])) r++;
      if (r < n) remove_range(c, s);
    }
    pthread_mutex_unlock(&c->mu);
  }
}

/* The ranges are freed without the lock, because event loops wait for it. */
void range_cache_clear(struct range_cache *c) {
  pthread_mutex_lock(&c->mu);
  struct cached_range *s = c->oldest;
  c->root = c->oldest = c->newest = NULL;
  c->bytes = 0;
  pthread_mutex_unlock(&c->mu);
  for (struct cached_range *next; s; s = next) {
    next = s->newer;
    cached_range_unref(s);
  }
}

/* ---- lifecycle ----------------------------------------------------------------------------- */

struct range_cache *range_cache_new(void) {
  struct range_cache *c = calloc(1, sizeof *c);
  if (!c) return NULL;
  pthread_mutex_init(&c->mu, NULL);
  c->generation = 1;
  return c;
}

void range_cache_free(struct range_cache *c) {
  if (!c) return;
  range_cache_clear(c);
  pthread_mutex_destroy(&c->mu);
  free(c);
}

size_t range_cache_bytes(struct range_cache *c) {
  return c->bytes;
}

size_t range_cache_set_limit(struct range_cache *c, size_t bytes) {
  if (!bytes) range_cache_clear(c);
  pthread_mutex_lock(&c->mu);
  c->limit = bytes;
  (void)evict(c);
  const size_t has = c->said = c->bytes;
  pthread_mutex_unlock(&c->mu);
  return has;
}
