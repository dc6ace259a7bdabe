/* A fixed-size index of the key ranges that may contain keys with a TTL, and of the earliest expiry time in each.
 *
 * The spans are sorted and disjoint. While there are few keys, each has its own span. When the map is full, it merges
 * the neighbours with the longest common prefix, so "lock:" and "session:" stay separate from the "order:" keys between
 * them.
 *
 * The map is conservative: every added key lies in a span that is due no later than the key, until that span is
 * removed. This module does no I/O and no locking. */
#ifndef DW_DUE_MAP_H
#define DW_DUE_MAP_H

#include "dabbawal.h"

#define DUE_SPANS 1024u
#define DUE_KEY_BYTES 64u

/* A namespace and a key prefix, padded with zeros. It represents all keys that have the same padded prefix. */
struct due_key {
  uint8_t bytes[DUE_KEY_BYTES];
};
struct due_span {
  struct due_key first, last; /* both inclusive, and in the same namespace */
  uint64_t due_ms;
};
struct due_map { /* set n to 0 to initialize */
  uint32_t n;
  struct due_span spans[DUE_SPANS];
};

void due_key_make(struct due_key *, uint8_t ns, const void *key, size_t klen);
/* Adds a span and merges it with the spans that it overlaps. */
void due_map_note(struct due_map *, const struct due_span *);
const struct due_span *due_map_earliest(const struct due_map *); /* NULL if the map is empty */
void due_map_remove(struct due_map *, const struct due_span *);  /* the span must point into the map */
/* Returns the span's key range without the namespace. The result points into the span and into `end`. */
dw_range due_span_range(const struct due_span *, struct due_key *end);

#endif
