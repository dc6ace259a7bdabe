/* See row_cache.h.
 *
 *   slots     8 per CPU cache line, which the key's hash selects. Each has 16 hash bits and a record's offset.
 *   records   klen, vlen, key, value. If the files lack the key, vlen is ABSENT. Only row_cache_update changes the
 *             value of a record that a slot refers to, and nothing changes its key.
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
#define LOCK_BATCH 64u /* records to update, remove or evict per lock acquisition */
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

static bool can_hold(const struct row_cache *c, size_t bytes) {
  return bytes <= RECORD_MAX && bytes <= c->chunk_bytes;
}

static void set_value(struct record *r, const void *val, size_t vlen) {
  r->vlen = val ? (uint32_t)vlen : ABSENT;
  if (val) memcpy(r->data + r->klen, val, vlen);
}

/* Returns NULL if no chunk is free. Requires mu. */
static struct record *add(struct row_cache *c, uint64_t hash, const void *key, size_t klen, const void *val,
                          size_t vlen, bool *next) {
  struct record *r = reserve(c, record_bytes(klen, vlen), next);
  if (!r) return NULL;
  r->klen = (uint16_t)klen;
  atomic_init(&r->found, 0);
  memcpy(r->data, key, klen);
  set_value(r, val, vlen);
  atomic_store_explicit(slot_to_take(c, hash, key, klen), slot_for(c, hash, r), memory_order_release);
  c->kept++;
  return r;
}

bool row_cache_insert(struct row_cache *c, uint64_t ticket, uint64_t hash, const void *key, size_t klen,
                      const char *val, size_t vlen) {
  bool next = false;
  if (ticket >> 32 & 1 || !can_hold(c, record_bytes(klen, vlen)) || pthread_mutex_trylock(&c->mu)) return false;
  if (ticket == row_cache_ticket(c, hash) && (c->unused || second_time(c, hash)))
    (void)add(c, hash, key, klen, val, vlen, &next);
  pthread_mutex_unlock(&c->mu);
  return next;
}

/* ---- writers ------------------------------------------------------------------------------- */

/* Requires mu. */
static void void_tickets(struct row_cache *c, uint64_t hash) {
  atomic_uint *version = &c->versions[hash % VERSIONS];
  atomic_store_explicit(version, atomic_load_explicit(version, memory_order_relaxed) + 1, memory_order_release);
}

/* Requires mu. */
static void remove_key(struct row_cache *c, uint64_t hash) {
  atomic_uint_fast64_t *slots = bucket_of(c, hash);
  for (unsigned i = 0; i < WAYS; i++)
    if (may_be(atomic_load_explicit(&slots[i], memory_order_relaxed), hash))
      atomic_store_explicit(&slots[i], 0, memory_order_release);
}

/* Returns true if a new record would evict no other, now or from the next chunks. Requires mu. */
static bool has_unused_space(const struct row_cache *c, uint64_t hash) {
  const atomic_uint_fast64_t *slots = bucket_of(c, hash);
  for (unsigned i = 0; c->unused > SPARE && i < WAYS; i++)
    if (!atomic_load_explicit(&slots[i], memory_order_relaxed)) return true;
  return false;
}

/* Written keys may never be read, so they cause no eviction unless they replace a record that had a hit. Requires
 * mu. */
static void update_key(struct row_cache *c, uint64_t hash, const struct wal_op *op, bool *next) {
  struct record *old = find(c, hash, op->key, op->klen);
  const size_t bytes = record_bytes(op->klen, op->vlen);
  if (old && op->type == OP_PUT && bytes == record_bytes(old->klen, value_bytes(old))) {
    set_value(old, op->val, op->vlen);
    return;
  }
  if (old) remove_key(c, hash);
  const bool was_read = old && atomic_load_explicit(&old->found, memory_order_relaxed);
  if (op->type != OP_PUT || !can_hold(c, bytes) || !row_cache_is_for(op->key[0])) return;
  if (!was_read && !has_unused_space(c, hash)) return;
  struct record *r = add(c, hash, op->key, op->klen, op->val, op->vlen, next);
  if (r && was_read) atomic_store_explicit(&r->found, 1, memory_order_relaxed);
}

/* Updates the keys of a body, or removes them if `grew` is NULL. */
static void change_keys(struct row_cache *c, const struct store_body *body, row_cache_grew_fn grew, void *arg) {
  const bool updates = grew != NULL;
  struct wal_op ops[LOCK_BATCH];
  uint64_t hashes[LOCK_BATCH];
  for (size_t off = 0, n = LOCK_BATCH; n == LOCK_BATCH;) {
    bool next = false;
    for (n = 0; n < LOCK_BATCH && body_next_op(body->data, body->n, &off, &ops[n]) == DW_OK; n++)
      hashes[n] = key_hash(ops[n].key, ops[n].klen);
    for (unsigned step = 0; step < 1u + updates; step++) row_cache_prefetch(c, step, hashes, n);
    pthread_mutex_lock(&c->mu);
    for (size_t i = 0; i < n; i++) {
      void_tickets(c, hashes[i]);
      if (updates)
        update_key(c, hashes[i], &ops[i], &next);
      else
        remove_key(c, hashes[i]);
    }
    pthread_mutex_unlock(&c->mu);
    if (next) grew(arg);
  }
}

void row_cache_update(struct row_cache *c, const struct store_body *body, struct readers *readers,
                      row_cache_grew_fn grew, void *arg) {
  readers_await(readers); /* earlier readers may not have seen the memtable, and may be using the old values */
  change_keys(c, body, grew, arg);
}

void row_cache_suspend(struct row_cache *c, const struct store_body *bodies, size_t n) {
  pthread_mutex_lock(&c->mu);
  atomic_fetch_add(&c->all, 1);
  for (size_t i = 0; !bodies && c->kept && i < c->buckets * WAYS; i++)
    atomic_store_explicit(&c->slots[i], 0, memory_order_relaxed);
  if (!bodies) c->kept = 0;
  const bool is_empty = !c->kept;
  pthread_mutex_unlock(&c->mu);
  for (size_t i = 0; !is_empty && i < n; i++) change_keys(c, &bodies[i], NULL, NULL);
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
