/* See recent_writes.h. */
#include "engine/conditional/recent_writes.h"

#include <stdlib.h>
#include <string.h>

#include "engine/store/store.h"
#include "wal/base/index/key_hash.h"

#define FIRST_CHANGES 256u
#define FIRST_BYTES 16384u
#define NONE UINT64_MAX
#define RANGES_COMPARED 64u
#define PREFETCH_DEPTH 3u

struct recent_writes {
  size_t max_bytes;
  uint32_t value_bytes;
  dw_lsn floor;
  struct recent_write *list; /* entries `first` to `end` - 1, each at index number % cap */
  uint64_t *buckets;         /* `cap` buckets, each with its newest entry's number, a dropped number, or NONE */
  uint64_t first, end, cap;
  uint64_t ranges; /* the number of the newest range delete, which links to the previous one; or NONE */
  uint8_t *bytes;  /* positions `tail` to `head`, each at index position % ring_bytes */
  uint64_t tail, head, ring_bytes;
};

struct recent_writes *recent_writes_create(size_t max_bytes, uint32_t value_bytes) {
  struct recent_writes *t = calloc(1, sizeof *t);
  if (!t) return NULL;
  t->max_bytes = max_bytes;
  t->value_bytes = value_bytes;
  t->ranges = NONE;
  return t;
}

static void forget_memory(struct recent_writes *t) {
  free(t->list);
  free(t->buckets);
  free(t->bytes);
  t->list = NULL;
  t->buckets = NULL;
  t->bytes = NULL;
  t->cap = t->ring_bytes = 0;
}

void recent_writes_destroy(struct recent_writes *t) {
  if (!t) return;
  forget_memory(t);
  free(t);
}

void recent_writes_clear(struct recent_writes *t, dw_lsn floor) {
  t->floor = floor;
  t->first = t->end = 0;
  t->tail = t->head = 0;
  t->ranges = NONE;
  for (uint64_t i = 0; i < t->cap; i++) t->buckets[i] = NONE;
}

dw_lsn recent_writes_floor(const struct recent_writes *t) {
  return t->floor;
}

static size_t memory_of(uint64_t cap, uint64_t ring_bytes) {
  return cap * (sizeof(struct recent_write) + sizeof(uint64_t)) + ring_bytes;
}

size_t recent_writes_bytes(const struct recent_writes *t) {
  return memory_of(t->cap, t->ring_bytes);
}

/* n % size, without a division: both sizes are powers of two. */
static uint64_t wrap(uint64_t n, uint64_t size) {
  return n & (size - 1);
}

static struct recent_write *change_at(const struct recent_writes *t, uint64_t number) {
  return &t->list[wrap(number, t->cap)];
}

static const uint8_t *bytes_at(const struct recent_writes *t, uint64_t place) {
  return t->bytes + wrap(place, t->ring_bytes);
}

static uint32_t bytes_of(const struct recent_write *c) {
  return c->klen + (c->kept ? c->vlen : 0);
}

/* Drops the oldest entry. The floor rises to its LSN, which also invalidates the other entries of that LSN. */
static void drop_oldest(struct recent_writes *t) {
  const struct recent_write *c = change_at(t, t->first++);
  t->floor = c->lsn;
  t->tail = t->first == t->end ? t->head : change_at(t, t->first)->at;
  if (t->ranges != NONE && t->ranges < t->first) t->ranges = NONE;
}

/* Returns the position at which n bytes fit contiguously. An entry never wraps around the end of the ring. */
static uint64_t place_for(const struct recent_writes *t, uint64_t n) {
  const uint64_t left = t->ring_bytes - wrap(t->head, t->ring_bytes);
  return n <= left ? t->head : t->head + left;
}

static inline bool fits(const struct recent_writes *t, uint32_t n) {
  return t->cap && t->end - t->first < t->cap && n <= t->ring_bytes && place_for(t, n) + n - t->tail <= t->ring_bytes;
}

/* Every lookup checks all range deletes, so a range that is deleted repeatedly, as by FLUSHDB, is linked only once. */
static void unlink_same_range(struct recent_writes *t, const struct recent_write *c) {
  uint64_t *link = &t->ranges;
  for (unsigned i = 0; i < RANGES_COMPARED && *link != NONE && *link >= t->first; i++) {
    struct recent_write *old = change_at(t, *link);
    if (old->klen == c->klen && old->vlen == c->vlen &&
        memcmp(bytes_at(t, old->at), bytes_at(t, c->at), bytes_of(c)) == 0) {
      *link = old->older;
      return;
    }
    link = &old->older;
  }
}

static inline void link_in(struct recent_writes *t, uint64_t number) {
  struct recent_write *c = change_at(t, number);
  uint64_t *from = c->type == OP_DELETE_RANGE ? &t->ranges : &t->buckets[wrap(c->hash, t->cap)];
  if (c->type == OP_DELETE_RANGE) unlink_same_range(t, c);
  c->older = *from;
  *from = number;
}

/* Moves the entries to larger arrays. Returns false if out of memory. */
static __attribute__((noinline)) bool grow(struct recent_writes *t, uint64_t cap, uint64_t ring_bytes) {
  struct recent_writes g = *t;
  g.cap = cap;
  g.ring_bytes = ring_bytes;
  g.list = malloc(cap * sizeof *g.list);
  g.buckets = malloc(cap * sizeof *g.buckets);
  g.bytes = malloc(ring_bytes);
  if (!g.list || !g.buckets || !g.bytes) {
    forget_memory(&g);
    return false;
  }
  recent_writes_clear(&g, t->floor);
  for (uint64_t i = t->first; t->ring_bytes && i < t->end; i++) {
    struct recent_write c = *change_at(t, i);
    const uint8_t *from = bytes_at(t, c.at);
    c.at = place_for(&g, bytes_of(&c));
    memcpy(g.bytes + c.at % ring_bytes, from, bytes_of(&c));
    g.head = c.at + bytes_of(&c);
    *change_at(&g, g.end) = c;
    link_in(&g, g.end++);
  }
  forget_memory(t);
  *t = g;
  return true;
}

/* Returns false if not even one entry of this size fits. */
static __attribute__((noinline)) bool make_space(struct recent_writes *t, uint32_t n) {
  do {
    uint64_t cap = t->cap ? t->cap : FIRST_CHANGES, ring_bytes = t->ring_bytes ? t->ring_bytes : FIRST_BYTES;
    if (t->cap && t->end - t->first == t->cap) cap *= 2;
    while (ring_bytes < n || (t->cap && cap == t->cap && ring_bytes == t->ring_bytes)) ring_bytes *= 2;
    if (memory_of(cap, ring_bytes) <= t->max_bytes && grow(t, cap, ring_bytes)) continue;
    if (t->first == t->end) return false;
    drop_oldest(t);
  } while (!fits(t, n));
  return true;
}

static inline void add(struct recent_writes *t, dw_lsn lsn, const struct wal_op *op, bool keeps) {
  struct recent_write c = {.lsn = lsn, .klen = op->klen, .vlen = op->vlen, .type = op->type};
  c.kept = op->type == OP_DELETE_RANGE || (op->type == OP_PUT && keeps);
  c.hash = op->type == OP_DELETE_RANGE ? 0 : key_hash(op->key, op->klen);
  if (!fits(t, bytes_of(&c)) && !make_space(t, bytes_of(&c))) {
    recent_writes_clear(t, lsn);
    return;
  }
  c.at = place_for(t, bytes_of(&c));
  memcpy(t->bytes + wrap(c.at, t->ring_bytes), op->key, op->klen);
  if (c.kept && op->vlen) memcpy(t->bytes + wrap(c.at, t->ring_bytes) + op->klen, op->val, op->vlen);
  if (t->first == t->end) t->tail = c.at;
  t->head = c.at + bytes_of(&c);
  *change_at(t, t->end) = c;
  link_in(t, t->end++);
}

void recent_writes_add(struct recent_writes *t, dw_lsn lsn, const struct wal_op *op) {
  add(t, lsn, op, op->vlen <= t->value_bytes);
}

void recent_writes_add_key(struct recent_writes *t, dw_lsn lsn, const struct wal_op *op) {
  add(t, lsn, op, false);
}

const uint8_t *recent_writes_value(const struct recent_writes *t, const struct recent_write *c) {
  return bytes_at(t, c->at) + c->klen;
}

/* A range without an upper bound ends at the start of the next namespace. */
static bool range_has(const struct recent_writes *t, const struct recent_write *c, const void *key, size_t klen) {
  return key_cmp(bytes_at(t, c->at), c->klen, key, klen) <= 0 &&
         key_cmp(key, klen, recent_writes_value(t, c), c->vlen) < 0;
}

const struct recent_write *recent_writes_find_skipping_deletes(const struct recent_writes *t, const void *key,
                                                               size_t klen, dw_lsn since) {
  if (t->first == t->end) return NULL;
  const uint64_t hash = key_hash(key, klen);
  uint64_t i = t->buckets[wrap(hash, t->cap)], r = t->ranges;
  while (i != NONE && i >= t->first) {
    const struct recent_write *c = change_at(t, i);
    if (c->hash == hash && c->klen == klen && memcmp(bytes_at(t, c->at), key, klen) == 0 &&
        (c->type != OP_DELETE || c->lsn <= since))
      break;
    i = c->older;
  }
  const bool found = i != NONE && i >= t->first;
  while (r != NONE && r >= t->first && (!found || r > i)) {
    const struct recent_write *c = change_at(t, r);
    if (c->lsn <= since && range_has(t, c, key, klen)) return c;
    r = c->older;
  }
  return found ? change_at(t, i) : NULL;
}

const struct recent_write *recent_writes_find(const struct recent_writes *t, const void *key, size_t klen) {
  return recent_writes_find_skipping_deletes(t, key, klen, UINT64_MAX);
}

/* Each pass takes one step in every bucket, so that the cache misses overlap. */
size_t recent_writes_prefetch(const struct recent_writes *t, uint64_t *hashes, size_t n) {
  const uint64_t *links[RECENT_PREFETCH_KEYS];
  if (t->first == t->end) return n;
  for (size_t i = 0; i < n; i++) __builtin_prefetch(links[i] = &t->buckets[wrap(hashes[i], t->cap)]);
  for (unsigned pass = 0; pass < PREFETCH_DEPTH; pass++) {
    const struct recent_write *entries[RECENT_PREFETCH_KEYS];
    size_t left = 0;
    for (size_t i = 0; i < n; i++) {
      entries[i] = *links[i] != NONE && *links[i] >= t->first ? change_at(t, *links[i]) : NULL;
      if (entries[i]) __builtin_prefetch(entries[i]), __builtin_prefetch(&entries[i]->kept);
    }
    for (size_t i = 0; i < n; i++) {
      if (entries[i] && entries[i]->hash == hashes[i]) {
        store_fetch(bytes_at(t, entries[i]->at));
      } else {
        hashes[left] = hashes[i];
        links[left++] = entries[i] ? &entries[i]->older : links[i];
      }
    }
    n = left;
  }
  return n;
}

size_t recent_writes_count_since(const struct recent_writes *t, dw_lsn since) {
  uint64_t low = t->first, high = t->end;
  while (low < high) {
    const uint64_t middle = low + (high - low) / 2;
    if (change_at(t, middle)->lsn > since)
      high = middle;
    else
      low = middle + 1;
  }
  return t->end - low;
}

const struct recent_write *recent_writes_newest(const struct recent_writes *t, size_t i, const uint8_t **key) {
  const struct recent_write *c = change_at(t, t->end - 1 - i);
  *key = bytes_at(t, c->at);
  return c;
}
