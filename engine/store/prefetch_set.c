/* See prefetch_set.h. */
#include "engine/store/prefetch_set.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/index/key_hash.h"

#define MAX_BUCKETS 4096u

_Thread_local struct store_reads store_reads;

struct prefetch_set *prefetch_set_create(size_t keys, size_t max_bytes) {
  size_t buckets = 8;
  while (buckets < keys && buckets < MAX_BUCKETS) buckets *= 2;
  const size_t bytes = sizeof(struct prefetch_set) + buckets * sizeof(struct prefetch_entry *);
  struct prefetch_set *s = calloc(1, bytes);
  if (!s) return NULL;
  s->tail = &s->first;
  s->mask = buckets - 1;
  s->max_bytes = max_bytes;
  atomic_init(&s->bytes, bytes);
  return s;
}

void prefetch_set_free(struct prefetch_set *s) {
  for (struct prefetch_entry *e; s && (e = s->first);) {
    s->first = e->next;
    free(e->val);
    free(e);
  }
  free(s);
}

static void *allocate(struct prefetch_set *s, size_t n) {
  const bool fits = atomic_fetch_add_explicit(&s->bytes, n, memory_order_relaxed) + n <= s->max_bytes;
  void *p = fits ? malloc(n) : NULL;
  if (!p) atomic_fetch_sub_explicit(&s->bytes, n, memory_order_relaxed);
  return p;
}

static const struct prefetch_entry *find(const struct prefetch_set *s, uint64_t hash, const void *key, size_t klen) {
  const struct prefetch_entry *e = s->buckets[hash & s->mask];
  while (e && (e->hash != hash || e->klen != klen || memcmp(e->key, key, klen) != 0)) e = e->next_in_bucket;
  return e;
}

const struct prefetch_entry *prefetch_set_find(const struct prefetch_set *s, const void *key, size_t klen) {
  return find(s, key_hash(key, klen), key, klen);
}

struct prefetch_entry *prefetch_set_add(struct prefetch_set *s, const void *key, size_t klen) {
  const uint64_t hash = key_hash(key, klen);
  struct prefetch_entry *e = find(s, hash, key, klen) ? NULL : allocate(s, sizeof *e + klen);
  if (!e) return NULL;
  *e = (struct prefetch_entry){.next_in_bucket = s->buckets[hash & s->mask], .hash = hash, .klen = klen};
  memcpy(e->key, key, klen);
  s->buckets[hash & s->mask] = *s->tail = e;
  s->tail = &e->next;
  s->count++;
  return e;
}

bool prefetch_set_keep(struct prefetch_set *s, struct prefetch_entry *e, const char *val, size_t vlen) {
  if (!(e->val = allocate(s, vlen + 1))) return false;
  if (vlen) memcpy(e->val, val, vlen);
  e->vlen = vlen;
  return true;
}
