/* See row_cache.h.
 *
 *   slots     8 per CPU cache line, which the key's hash selects. Each has 16 hash bits and a record's offset.
 *   records   klen, vlen, key, value. Immutable while a slot or a reader refers to them. If the files lack the
 *             key, vlen is ABSENT.
 *   versions  invalidation counters, each for a group of hashes. A ticket combines one of them with `all`. */
#include "engine/store/cache/row_cache.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "engine/store/prefetch_set.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/page_alloc.h"

#define MIN_BYTES (256u << 10)
#define MAX_BYTES (1ull << 40)
#define WAYS 8u
#define VERSIONS 4096u
#define CHUNKS_MIN 32u
#define CHUNK_MAX_BYTES ((size_t)1 << 20) /* limits how long an eviction can delay a write to the files */
#define SPARE 2u                          /* evict when fewer chunks than this are empty */
#define RECORD_MAX 16384u
#define LOCK_BATCH 64u /* records to invalidate or evict per lock acquisition */
#define UNIT 8u
#define OFFSET_MASK 0xffffffffffffull /* a slot's record offset, in UNITs, starting at 1 */

#define ABSENT UINT32_MAX

struct record {
  uint16_t klen;
  atomic_uchar found; /* had a hit since it was stored here */
  uint32_t vlen;
  uint8_t data[];
};

struct row_cache {
  atomic_uint_fast64_t *slots;
  size_t buckets; /* a power of two */
  uint8_t *records;
  size_t chunk_bytes;
  unsigned chunks;

  atomic_uint versions[VERSIONS];
  atomic_uint all; /* invalidation counter for all keys; odd while suspended */

  pthread_mutex_t mu;
  size_t *len;        /* bytes used in each chunk; mu guards this and the fields up to `seats` */
  uint64_t kept;      /* records inserted since the cache was last cleared */
  unsigned at, ready; /* the chunk being filled; the number of empty chunks after it */
  unsigned unused;    /* chunks that were never filled */
  unsigned hand;      /* selects the slot to replace in a full bucket */
  uint8_t *once;      /* admission filter, 8 bits per slot: hashes that were offered once */
  size_t once_count;

  struct {
    atomic_uint_fast64_t hits, misses;
    char pad[48]; /* avoids false sharing */
  } seats[READER_SEATS];
};

static atomic_uint_fast64_t *bucket_of(const struct row_cache *c, uint64_t hash) {
  return c->slots + (hash & (c->buckets - 1)) * WAYS;
}

static struct record *record_at(const struct row_cache *c, uint64_t slot) {
  return (struct record *)(void *)(c->records + ((slot & OFFSET_MASK) - 1) * UNIT);
}

static uint64_t slot_for(const struct row_cache *c, uint64_t hash, const struct record *r) {
  return hash >> 48 << 48 | ((uint64_t)((const uint8_t *)r - c->records) / UNIT + 1);
}

static bool may_be(uint64_t slot, uint64_t hash) {
  return slot && slot >> 48 == hash >> 48;
}

static size_t value_bytes(const struct record *r) {
  return r->vlen == ABSENT ? 0 : r->vlen;
}

static size_t record_bytes(size_t klen, size_t vlen) {
  return (sizeof(struct record) + klen + vlen + UNIT - 1) / UNIT * UNIT;
}

/* Returns the cache's overhead, excluding records. */
static size_t own_bytes(const struct row_cache *c) {
  return sizeof *c + c->buckets * WAYS * (sizeof *c->slots + 1) + c->chunks * sizeof *c->len;
}

struct row_cache *row_cache_new(uint64_t bytes) {
  struct row_cache *c = bytes < MIN_BYTES ? NULL : calloc(1, sizeof *c);
  if (!c) return NULL;
  if (bytes > MAX_BYTES) bytes = MAX_BYTES;
  for (c->buckets = 1; c->buckets * 2 * WAYS * sizeof *c->slots <= bytes / 8;) c->buckets *= 2;
  c->chunks = bytes / CHUNKS_MIN < CHUNK_MAX_BYTES ? CHUNKS_MIN : (unsigned)(bytes / CHUNK_MAX_BYTES);
  c->chunk_bytes = ((size_t)bytes - own_bytes(c)) / c->chunks / UNIT * UNIT;
  c->slots = pages_new(c->buckets * WAYS * sizeof *c->slots);
  c->once = pages_new(c->buckets * WAYS);
  c->records = pages_new(c->chunk_bytes * c->chunks);
  c->len = calloc(c->chunks, sizeof *c->len);
  c->ready = c->unused = c->chunks - 1;
  pthread_mutex_init(&c->mu, NULL);
  if (c->slots && c->once && c->records && c->len) return c;
  row_cache_free(c);
  return NULL;
}

void row_cache_free(struct row_cache *c) {
  if (!c) return;
  pages_free(c->slots, c->buckets * WAYS * sizeof *c->slots);
  pages_free(c->once, c->buckets * WAYS);
  pages_free(c->records, c->chunk_bytes * c->chunks);
  free(c->len);
  pthread_mutex_destroy(&c->mu);
  free(c);
}

/* ---- readers ------------------------------------------------------------------------------- */

/* Threads that share a slot may lose an increment. That is cheaper than an atomic addition. */
static void count(atomic_uint_fast64_t *n) {
  atomic_store_explicit(n, atomic_load_explicit(n, memory_order_relaxed) + 1, memory_order_relaxed);
}

static inline struct record *find(const struct row_cache *c, uint64_t hash, const void *key, size_t klen) {
  atomic_uint_fast64_t *slots = bucket_of(c, hash);
  for (unsigned i = 0; i < WAYS; i++) {
    const uint64_t slot = atomic_load_explicit(&slots[i], memory_order_acquire);
    if (!may_be(slot, hash)) continue;
    struct record *r = record_at(c, slot);
    if (r->klen == klen && memcmp(r->data, key, klen) == 0) return r;
  }
  return NULL;
}

bool row_cache_has(struct row_cache *c, uint64_t hash, const void *key, size_t klen) {
  return find(c, hash, key, klen) != NULL;
}

void row_cache_count_miss(struct row_cache *c, unsigned seat) {
  count(&c->seats[seat].misses);
}

bool row_cache_find(struct row_cache *c, unsigned seat, uint64_t hash, const void *key, size_t klen, const char **val,
                    size_t *vlen) {
  struct record *r = find(c, hash, key, klen);
  if (!r) {
    if (!store_reads.memory_only) row_cache_count_miss(c, seat);
    return false;
  }
  if (!atomic_load_explicit(&r->found, memory_order_relaxed)) atomic_store_explicit(&r->found, 1, memory_order_relaxed);
  *val = r->vlen == ABSENT ? NULL : (const char *)r->data + klen;
  *vlen = value_bytes(r);
  count(&c->seats[seat].hits);
  return true;
}

void row_cache_prefetch(struct row_cache *c, unsigned step, const uint64_t *hashes, size_t n) {
  for (size_t i = 0; i < n && step < 2; i++) {
    atomic_uint_fast64_t *slots = bucket_of(c, hashes[i]);
    if (!step) __builtin_prefetch(slots);
    for (unsigned w = 0; step && w < WAYS; w++) {
      const uint64_t slot = atomic_load_explicit(&slots[w], memory_order_relaxed);
      if (!may_be(slot, hashes[i])) continue;
      store_fetch(record_at(c, slot));
    }
  }
}

uint64_t row_cache_ticket(struct row_cache *c, uint64_t hash) {
  const uint64_t all = atomic_load_explicit(&c->all, memory_order_acquire);
  return all << 32 | atomic_load_explicit(&c->versions[hash % VERSIONS], memory_order_acquire);
}

/* Allocates space for a record, or returns NULL if no chunk is free. Requires mu. */
static struct record *reserve(struct row_cache *c, size_t bytes, bool *next) {
  if (c->len[c->at] + bytes > c->chunk_bytes) {
    if (!c->ready) return NULL;
    c->ready--;
    c->at = (c->at + 1) % c->chunks;
    if (c->unused) c->unused--;
    *next = true;
  }
  struct record *r = (struct record *)(void *)(c->records + c->at * c->chunk_bytes + c->len[c->at]);
  c->len[c->at] += bytes;
  return r;
}

/* Returns true if this hash was offered before, and remembers it otherwise. Requires mu. */
static bool second_time(struct row_cache *c, uint64_t hash) {
  const size_t bits = 8 * c->buckets * WAYS, at = (hash >> 16) % bits;
  if (c->once[at / 8] >> at % 8 & 1) return true;
  c->once[at / 8] = (uint8_t)(c->once[at / 8] | 1u << at % 8);
  if (++c->once_count > bits / 16) { /* reset before false positives become common */
    memset(c->once, 0, bits / 8);
    c->once_count = 0;
  }
  return false;
}

/* Returns the key's existing slot, or else an empty one, or else one chosen round-robin. Requires mu. */
static atomic_uint_fast64_t *slot_to_take(struct row_cache *c, uint64_t hash, const void *key, size_t klen) {
  atomic_uint_fast64_t *slots = bucket_of(c, hash), *empty = NULL;
  for (unsigned i = 0; i < WAYS; i++) {
    const uint64_t slot = atomic_load_explicit(&slots[i], memory_order_relaxed);
    if (!slot) empty = &slots[i];
    if (!may_be(slot, hash)) continue;
    const struct record *r = record_at(c, slot);
    if (r->klen == klen && memcmp(r->data, key, klen) == 0) return &slots[i];
  }
  return empty ? empty : &slots[c->hand++ % WAYS];
}

bool row_cache_insert(struct row_cache *c, uint64_t ticket, uint64_t hash, const void *key, size_t klen,
                      const char *val, size_t vlen) {
  const size_t bytes = record_bytes(klen, vlen);
  bool next = false;
  if (ticket >> 32 & 1 || bytes > RECORD_MAX || bytes > c->chunk_bytes || pthread_mutex_trylock(&c->mu)) return false;
  struct record *r = NULL;
  if (ticket == row_cache_ticket(c, hash) && (c->unused || second_time(c, hash))) r = reserve(c, bytes, &next);
  if (r) {
    r->klen = (uint16_t)klen;
    r->vlen = val ? (uint32_t)vlen : ABSENT;
    atomic_init(&r->found, 0);
    memcpy(r->data, key, klen);
    if (val) memcpy(r->data + klen, val, vlen);
    atomic_store_explicit(slot_to_take(c, hash, key, klen), slot_for(c, hash, r), memory_order_release);
    c->kept++;
  }
  pthread_mutex_unlock(&c->mu);
  return next;
}

/* ---- writers ------------------------------------------------------------------------------- */

/* Requires mu. */
static void invalidate_one(struct row_cache *c, uint64_t hash) {
  atomic_uint_fast64_t *slots = bucket_of(c, hash);
  atomic_fetch_add_explicit(&c->versions[hash % VERSIONS], 1, memory_order_release);
  for (unsigned i = 0; i < WAYS; i++)
    if (may_be(atomic_load_explicit(&slots[i], memory_order_relaxed), hash))
      atomic_store_explicit(&slots[i], 0, memory_order_release);
}

/* Prefetches all buckets first, so that their CPU cache misses overlap. */
static void invalidate_batch(struct row_cache *c, const uint64_t *hashes, size_t n) {
  for (size_t i = 0; i < n; i++) __builtin_prefetch(bucket_of(c, hashes[i]));
  pthread_mutex_lock(&c->mu);
  for (size_t i = 0; i < n; i++) invalidate_one(c, hashes[i]);
  pthread_mutex_unlock(&c->mu);
}

/* The fast path for write-only workloads. Returns true if the cache is empty. */
static bool invalidate_if_empty(struct row_cache *c) {
  pthread_mutex_lock(&c->mu);
  const bool nothing = !c->kept;
  if (nothing) atomic_fetch_add(&c->all, 2); /* invalidates the tickets of readers that are about to insert */
  pthread_mutex_unlock(&c->mu);
  return nothing;
}

void row_cache_invalidate(struct row_cache *c, const struct store_body *bodies, size_t n) {
  if (invalidate_if_empty(c)) return;
  uint64_t hashes[LOCK_BATCH];
  size_t count = 0;
  for (size_t i = 0; i < n; i++) {
    size_t off = 0;
    struct wal_op op;
    while (body_next_op(bodies[i].data, bodies[i].n, &off, &op) == DW_OK) {
      hashes[count++] = key_hash(op.key, op.klen);
      if (count == LOCK_BATCH) invalidate_batch(c, hashes, count), count = 0;
    }
  }
  invalidate_batch(c, hashes, count);
}

void row_cache_suspend(struct row_cache *c, const struct store_body *bodies, size_t n) {
  pthread_mutex_lock(&c->mu);
  atomic_fetch_add(&c->all, 1);
  for (size_t i = 0; !bodies && c->kept && i < c->buckets * WAYS; i++)
    atomic_store_explicit(&c->slots[i], 0, memory_order_relaxed);
  if (!bodies) c->kept = 0;
  pthread_mutex_unlock(&c->mu);
  if (bodies) row_cache_invalidate(c, bodies, n);
}

void row_cache_resume(struct row_cache *c) {
  atomic_fetch_add(&c->all, 1);
}

/* ---- eviction ------------------------------------------------------------------------------ */

bool row_cache_needs_eviction(struct row_cache *c) {
  pthread_mutex_lock(&c->mu);
  const bool wants = c->ready < SPARE;
  pthread_mutex_unlock(&c->mu);
  return wants;
}

/* Clears the record's slot, or points it to a copy if the record had a hit. Requires mu. */
static void evict_record(struct row_cache *c, struct record *r, size_t bytes, size_t *moved) {
  const uint64_t hash = key_hash(r->data, r->klen), slot = slot_for(c, hash, r);
  atomic_uint_fast64_t *slots = bucket_of(c, hash);
  for (unsigned i = 0; i < WAYS; i++) {
    if (atomic_load_explicit(&slots[i], memory_order_relaxed) != slot) continue;
    bool next;
    /* Copy at most 3/4 of a chunk, to leave space for new records. */
    struct record *copy =
        atomic_load_explicit(&r->found, memory_order_relaxed) && *moved + bytes <= c->chunk_bytes / 4 * 3
            ? reserve(c, bytes, &next)
            : NULL;
    if (copy) {
      copy->klen = r->klen;
      copy->vlen = r->vlen;
      atomic_init(&copy->found, 0);
      memcpy(copy->data, r->data, r->klen + value_bytes(r));
      *moved += bytes;
    }
    atomic_store_explicit(&slots[i], copy ? slot_for(c, hash, copy) : 0, memory_order_release);
    return;
  }
}

void row_cache_evict(struct row_cache *c, struct readers *readers) {
  size_t done = 0, moved = 0;
  pthread_mutex_lock(&c->mu);
  const unsigned chunk = (c->at + c->ready + 1) % c->chunks;
  while (done < c->len[chunk]) {
    for (unsigned i = 0; i < LOCK_BATCH && done < c->len[chunk]; i++) {
      struct record *r = (struct record *)(void *)(c->records + chunk * c->chunk_bytes + done);
      const size_t bytes = record_bytes(r->klen, value_bytes(r));
      evict_record(c, r, bytes, &moved);
      done += bytes;
    }
    pthread_mutex_unlock(&c->mu);
    pthread_mutex_lock(&c->mu);
  }
  pthread_mutex_unlock(&c->mu);
  readers_await(readers);
  pthread_mutex_lock(&c->mu);
  c->len[chunk] = 0;
  c->ready++;
  pthread_mutex_unlock(&c->mu);
}

void row_cache_stats(struct row_cache *c, struct store_cache_state *s) {
  *s = (struct store_cache_state){0};
  for (unsigned i = 0; i < READER_SEATS; i++) {
    s->hits += atomic_load_explicit(&c->seats[i].hits, memory_order_relaxed);
    s->misses += atomic_load_explicit(&c->seats[i].misses, memory_order_relaxed);
  }
  pthread_mutex_lock(&c->mu);
  if (c->at || c->len[0]) s->bytes = own_bytes(c) + (c->chunks - c->unused) * c->chunk_bytes;
  pthread_mutex_unlock(&c->mu);
}
