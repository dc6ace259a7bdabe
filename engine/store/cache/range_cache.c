/* See range_cache.h. */
#include "engine/store/cache/range_cache.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#define AT_ONCE 64u /* ranges that are checked per lock acquisition */
/* The minimum size for which a scan leaves the store's iterator. Smaller ranges are read again and merged with their
 * neighbors. */
#define WORTH_RECORDS 24u
#define LOOKS 8u /* small ranges to skip in search of a larger one */
#define SAY_SHARE 64u

struct stretches {
  pthread_mutex_t mu; /* guards the rest */
  struct stretch *root, *oldest, *newest;
  size_t bytes, limit, said; /* said: `bytes` when the caller was last notified; see range_cache_add */
  uint64_t state;
  uint32_t random;
};

/* ---- a single range ------------------------------------------------------------------------ */

static int compare(const struct stretch *s, const void *key, size_t klen) {
  return key_cmp(stretch_from(s), s->from_n, key, klen);
}

static bool reaches(const struct stretch *s, const void *key, size_t klen) {
  return s->endless || key_cmp(key, klen, stretch_to(s), s->to_n) < 0;
}

uint32_t stretch_before(const struct stretch *s, const void *key, size_t klen) {
  uint32_t low = 0, high = s->count;
  while (low < high) {
    const uint32_t middle = low + (high - low) / 2;
    size_t n;
    const char *at = stretch_key(s, middle, &n);
    if (key_cmp(at, n, key, klen) < 0)
      low = middle + 1;
    else
      high = middle;
  }
  return low;
}

void stretch_unref(struct stretch *s) {
  if (s && atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) == 1) free(s);
}

/* The caller fills in the bounds and records. */
static struct stretch *stretch_new(uint32_t count, size_t bytes, uint64_t state) {
  const size_t size = sizeof(struct stretch) + (count + 1) * sizeof(uint32_t) + bytes;
  struct stretch *s = malloc(size);
  if (!s) return NULL;
  *s = (struct stretch){.count = count, .state = state, .size = size};
  atomic_init(&s->refs, 1);
  return s;
}

/* Returns the concatenation of two ranges, or NULL if they are not adjacent, are too large together, or memory runs
 * out. */
static struct stretch *join(const struct stretch *a, const struct stretch *b) {
  const uint32_t a_head = a->from_n + a->to_n, b_head = b->from_n + b->to_n;
  const uint32_t a_n = a->at[a->count] - a_head, b_n = b->at[b->count] - b_head, head = a->from_n + b->to_n;
  if (a->endless || a->to_n != b->from_n || memcmp(stretch_to(a), stretch_from(b), b->from_n) != 0) return NULL;
  if (a_n + b_n > STRETCH_BYTES || a->count + b->count > STRETCH_RECORDS) return NULL;
  struct stretch *s = stretch_new(a->count + b->count, head + a_n + b_n, a->state > b->state ? a->state : b->state);
  if (!s) return NULL;
  s->endless = b->endless;
  s->from_n = a->from_n;
  s->to_n = b->to_n;
  for (uint32_t i = 0; i < a->count; i++) s->at[i] = a->at[i] - a_head + head;
  for (uint32_t i = 0; i <= b->count; i++) s->at[a->count + i] = b->at[i] - b_head + head + a_n;
  uint8_t *to = (uint8_t *)(s->at + s->count + 1);
  memcpy(to, stretch_from(a), a->from_n);
  memcpy(to + a->from_n, stretch_to(b), b->to_n);
  memcpy(to + head, stretch_from(a) + a_head, a_n);
  memcpy(to + head + a_n, stretch_from(b) + b_head, b_n);
  return s;
}

/* ---- building a range ---------------------------------------------------------------------- */

bool filling_begin(struct filling *f, const void *from, size_t n) {
  if (n > STRETCH_EDGE_BYTES) return false;
  f->count = 0;
  f->from_n = f->len = (uint32_t)n;
  if (n) memcpy(f->bytes, from, n);
  return true;
}

bool filling_add(struct filling *f, const void *key, size_t klen, const void *val, size_t vlen) {
  if (klen > UINT16_MAX || vlen > STRETCH_BYTES || 2 + klen + vlen > STRETCH_BYTES + f->from_n - f->len ||
      f->count == STRETCH_RECORDS)
    return false;
  uint8_t *at = f->bytes + f->len;
  f->at[f->count++] = f->len;
  put_u16(at, (uint16_t)klen);
  memcpy(at + 2, key, klen);
  if (vlen) memcpy(at + 2 + klen, val, vlen);
  f->len += (uint32_t)(2 + klen + vlen);
  return true;
}

struct stretch *filling_end(const struct filling *f, const void *to, size_t n, uint64_t state) {
  struct stretch *s = n > STRETCH_EDGE_BYTES ? NULL : stretch_new(f->count, f->len + n, state);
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

static struct stretch *merge(struct stretch *a, struct stretch *b) {
  if (!a || !b) return a ? a : b;
  if (a->priority > b->priority) {
    a->greater = merge(a->greater, b);
    return a;
  }
  b->less = merge(a, b->less);
  return b;
}

static void split(struct stretch *t, const struct stretch *by, struct stretch **less, struct stretch **greater) {
  if (!t) {
    *less = *greater = NULL;
  } else if (compare(t, stretch_from(by), by->from_n) < 0) {
    *less = t;
    split(t->greater, by, &t->greater, greater);
  } else {
    *greater = t;
    split(t->less, by, less, &t->less);
  }
}

/* Returns the last range that starts at or before `key`. */
static struct stretch *at_or_before(const struct stretches *c, const void *key, size_t klen) {
  struct stretch *best = NULL;
  for (struct stretch *s = c->root; s;) {
    const bool is = compare(s, key, klen) <= 0;
    if (is) best = s;
    s = is ? s->greater : s->less;
  }
  return best;
}

/* Returns the first range that starts after `key`. */
static struct stretch *behind(const struct stretches *c, const void *key, size_t klen) {
  struct stretch *best = NULL;
  for (struct stretch *s = c->root; s;) {
    const bool is = compare(s, key, klen) > 0;
    if (is) best = s;
    s = is ? s->less : s->greater;
  }
  return best;
}

/* ---- insertion and eviction ---------------------------------------------------------------- */

static void to_newest(struct stretches *c, struct stretch *s) {
  s->older = c->newest;
  s->newer = NULL;
  *(c->newest ? &c->newest->newer : &c->oldest) = s;
  c->newest = s;
}

static void out_of_list(struct stretches *c, struct stretch *s) {
  *(s->older ? &s->older->newer : &c->oldest) = s->newer;
  *(s->newer ? &s->newer->older : &c->newest) = s->older;
}

static void put_in(struct stretches *c, struct stretch *s) {
  struct stretch *less, *greater;
  c->random = c->random * 1664525u + 1013904223u;
  s->priority = c->random;
  s->less = s->greater = NULL;
  split(c->root, s, &less, &greater);
  c->root = merge(merge(less, s), greater);
  to_newest(c, s);
  c->bytes += s->size;
}

static void take_out(struct stretches *c, struct stretch *s) {
  struct stretch **at = &c->root;
  while (*at != s) at = compare(*at, stretch_from(s), s->from_n) < 0 ? &(*at)->greater : &(*at)->less;
  *at = merge(s->less, s->greater);
  out_of_list(c, s);
  c->bytes -= s->size;
  stretch_unref(s);
}

static bool make_room(struct stretches *c) {
  const bool lacks = c->bytes > c->limit;
  for (struct stretch *s = c->oldest, *next; s && c->bytes > c->limit; s = next) {
    next = s->newer;
    if (atomic_exchange_explicit(&s->found, false, memory_order_relaxed)) {
      out_of_list(c, s);
      to_newest(c, s);
      if (!next) next = s;
    } else {
      take_out(c, s);
    }
  }
  return lacks;
}

/* Merges two neighbors if possible, because each range costs a scan one lookup. Returns the range that holds b's
 * records. */
static struct stretch *joined(struct stretches *c, struct stretch *a, struct stretch *b) {
  struct stretch *both = a && b ? join(a, b) : NULL;
  if (!both) return b;
  take_out(c, a);
  take_out(c, b);
  put_in(c, both);
  return both;
}

/* Inserts `s`, replacing the ranges that start inside it. */
static bool add(struct stretches *c, struct stretch *s) {
  struct stretch *before = at_or_before(c, stretch_from(s), s->from_n), *next;
  const bool large = s->size > c->limit;
  if (s->state != c->state || large || (before && reaches(before, stretch_from(s), s->from_n))) {
    stretch_unref(s);
    return large;
  }
  while ((next = behind(c, stretch_from(s), s->from_n)) && reaches(s, stretch_from(next), next->from_n))
    take_out(c, next);
  put_in(c, s);
  s = joined(c, before, s);
  if (next) (void)joined(c, s, next);
  const bool lacks = make_room(c), grown = c->bytes > c->said + c->limit / SAY_SHARE;
  if (lacks || grown) c->said = c->bytes;
  return lacks || grown;
}

bool stretches_add(struct stretches *c, struct stretch *s) {
  if (!s) return false;
  pthread_mutex_lock(&c->mu);
  const bool more = add(c, s);
  pthread_mutex_unlock(&c->mu);
  return more;
}

bool stretches_any(struct stretches *c) {
  pthread_mutex_lock(&c->mu);
  const bool any = c->root;
  pthread_mutex_unlock(&c->mu);
  return any;
}

struct stretch *stretches_find(struct stretches *c, uint64_t state, const void *key, size_t klen) {
  pthread_mutex_lock(&c->mu);
  struct stretch *s = at_or_before(c, key, klen);
  if (s && (s->state > state || !reaches(s, key, klen))) s = NULL;
  if (s) atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
  pthread_mutex_unlock(&c->mu);
  if (s && !atomic_load_explicit(&s->found, memory_order_relaxed)) atomic_store(&s->found, true);
  return s;
}

void stretches_next(struct stretches *c, uint64_t state, const void *key, size_t klen, struct stretch_edge *next) {
  pthread_mutex_lock(&c->mu);
  const struct stretch *s = behind(c, key, klen);
  for (unsigned i = 0; s && (s->count < WORTH_RECORDS || s->state > state); i++)
    s = i < LOOKS ? behind(c, stretch_from(s), s->from_n) : NULL; /* the new range will replace the skipped ones */
  next->there = s;
  next->n = s ? s->from_n : 0;
  if (next->n) memcpy(next->key, stretch_from(s), next->n);
  pthread_mutex_unlock(&c->mu);
}

/* ---- invalidation -------------------------------------------------------------------------- */

uint64_t stretches_state(struct stretches *c) {
  pthread_mutex_lock(&c->mu);
  const uint64_t state = c->state;
  pthread_mutex_unlock(&c->mu);
  return state;
}

void stretches_turn(struct stretches *c) {
  pthread_mutex_lock(&c->mu);
  c->state++;
  pthread_mutex_unlock(&c->mu);
}

static bool has_key_of(const struct stretch *s, uint8_t ns, const struct run *r) {
  const uint32_t from = run_before(r, ns, stretch_from(s), s->from_n);
  if (from == r->count) return false;
  const struct wal_op op = run_op(r, from);
  return *op.key == ns && reaches(s, op.key + 1, op.klen - 1);
}

/* The lock is released between rounds, and an old range may then be merged with a new neighbor. Each round therefore
 * starts with the range that covers the position where the last round ended. All unchecked records are in that range
 * or after it. */
void stretches_forget(struct stretches *c, uint8_t ns, struct run *const *runs, unsigned n) {
  struct stretch_edge last = {0};
  for (bool more = true; more;) {
    pthread_mutex_lock(&c->mu);
    for (unsigned i = 0; i < AT_ONCE && more; i++) {
      struct stretch *s = i ? NULL : at_or_before(c, last.key, last.n);
      if (!s) s = behind(c, last.key, last.n);
      more = s;
      if (!s) break;
      last.n = s->from_n;
      if (last.n) memcpy(last.key, stretch_from(s), last.n);
      unsigned r = 0;
      while (r < n && !has_key_of(s, ns, runs[r])) r++;
      if (r < n) take_out(c, s);
    }
    pthread_mutex_unlock(&c->mu);
  }
}

void stretches_clear(struct stretches *c) {
  pthread_mutex_lock(&c->mu);
  for (struct stretch *s = c->oldest, *next; s; s = next) {
    next = s->newer;
    take_out(c, s);
  }
  pthread_mutex_unlock(&c->mu);
}

/* ---- lifecycle ----------------------------------------------------------------------------- */

struct stretches *stretches_new(void) {
  struct stretches *c = calloc(1, sizeof *c);
  if (!c) return NULL;
  pthread_mutex_init(&c->mu, NULL);
  c->state = 1;
  return c;
}

void stretches_free(struct stretches *c) {
  if (!c) return;
  stretches_clear(c);
  pthread_mutex_destroy(&c->mu);
  free(c);
}

size_t stretches_limit(struct stretches *c, size_t bytes) {
  pthread_mutex_lock(&c->mu);
  c->limit = bytes;
  (void)make_room(c);
  const size_t has = c->said = c->bytes;
  pthread_mutex_unlock(&c->mu);
  return has;
}
