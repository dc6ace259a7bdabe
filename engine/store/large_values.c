#include "engine/store/large_values.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "wal/base/status.h"

#define SETS 8192u
#define WAYS 8u /* one cache line */
#define UNIT 4096u
#define DELETED 0x8000u /* in the size: the value is gone; the entry counts as empty and is not saved */

/* An entry has 48 bits of the key's hash, followed by the size in UNITs in 16 bits (64 MiB is 16384). An empty entry
 * is 0. */
struct large_values {
  atomic_uint_fast64_t at[SETS][WAYS];
  atomic_uint_fast64_t changes;
  atomic_bool any; /* a large value was recorded at some time */
};

struct large_values *large_values_create(void) {
  return calloc(1, sizeof(struct large_values)); /* pages that are not used take no memory */
}

void large_values_free(struct large_values *l) {
  free(l);
}

bool large_values_any(const struct large_values *l) {
  return l && atomic_load_explicit(&l->any, memory_order_relaxed);
}

static uint64_t size_of(uint64_t entry) {
  return entry & DELETED ? 0 : (entry & 0xffff) * UNIT;
}

static void put(struct large_values *l, atomic_uint_fast64_t *at, uint64_t entry) {
  if (atomic_load_explicit(at, memory_order_relaxed) == entry) return;
  atomic_store_explicit(at, entry, memory_order_relaxed);
  atomic_fetch_add_explicit(&l->changes, 1, memory_order_relaxed);
}

void large_values_note(struct large_values *l, uint64_t hash, size_t size) {
  const bool large = size >= LARGE_VALUE_BYTES;
  if (!l || (!large && !large_values_any(l))) return;
  atomic_uint_fast64_t *set = l->at[hash % SETS], *least = set;
  const uint64_t units = (size + UNIT - 1) / UNIT,
                 entry = large ? hash >> 16 << 16 | (units < DELETED ? units : DELETED - 1) : 0;
  for (unsigned i = 0; i < WAYS; i++) {
    const uint64_t now = atomic_load_explicit(&set[i], memory_order_relaxed);
    if (now && now >> 16 == hash >> 16) {
      put(l, &set[i], large ? entry : now | DELETED);
      return;
    }
    if (size_of(now) < size_of(atomic_load_explicit(least, memory_order_relaxed))) least = &set[i];
  }
  if (!large || size_of(atomic_load_explicit(least, memory_order_relaxed)) > size) return;
  put(l, least, entry);
  atomic_store_explicit(&l->any, true, memory_order_relaxed);
}

size_t large_values_size(const struct large_values *l, uint64_t hash) {
  if (!large_values_any(l)) return 0;
  const atomic_uint_fast64_t *set = l->at[hash % SETS];
  for (unsigned i = 0; i < WAYS; i++) {
    const uint64_t now = atomic_load_explicit(&set[i], memory_order_relaxed);
    if (now && now >> 16 == hash >> 16) return size_of(now);
  }
  return 0;
}

size_t large_values_take_deleted(struct large_values *l, uint64_t hash) {
  if (!large_values_any(l)) return 0;
  atomic_uint_fast64_t *set = l->at[hash % SETS];
  for (unsigned i = 0; i < WAYS; i++) {
    uint_fast64_t now = atomic_load_explicit(&set[i], memory_order_relaxed);
    if (now & DELETED && now >> 16 == hash >> 16 && atomic_compare_exchange_strong(&set[i], &now, 0))
      return size_of(now ^ DELETED);
  }
  return 0;
}

uint64_t large_values_changes(const struct large_values *l) {
  return l ? atomic_load_explicit(&l->changes, memory_order_relaxed) : 0;
}

/* The saved form is a sequence of pairs: set number (u16), entry (u64). */
#define SAVED_BYTES 10u

int large_values_save(const struct large_values *l, struct buf *out) {
  int rc = DW_OK;
  for (uint32_t s = 0; s < SETS; s++) {
    for (unsigned i = 0; i < WAYS && rc == DW_OK; i++) {
      const uint64_t now = atomic_load_explicit(&l->at[s][i], memory_order_relaxed);
      uint8_t saved[SAVED_BYTES];
      put_u16(saved, (uint16_t)s);
      put_u64(saved + 2, now);
      if (size_of(now)) rc = buf_append(out, saved, sizeof saved);
    }
  }
  return rc;
}

void large_values_load(struct large_values *l, const void *from, size_t n) {
  for (const uint8_t *p = from; l && n >= SAVED_BYTES; p += SAVED_BYTES, n -= SAVED_BYTES) {
    const uint64_t entry = get_u64(p + 2);
    /* The hash's low bits are the set number. The rest of its low 16 bits are not stored. */
    large_values_note(l, entry >> 16 << 16 | get_u16(p) % SETS, (size_t)size_of(entry));
  }
}
