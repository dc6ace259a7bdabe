/* A fixed-size index of the key ranges that may contain keys with a TTL, and of the earliest expiry time in each.
 *
 * The spans are sorted and disjoint. While there are few keys, each has its own span. When the map is full, it merges
 * the neighbours with the longest common prefix, so "lock:" and "session:" stay separate from the "order:" keys between
 * them.
 *
 * The map is conservative: every added key lies in a span that is due no later than the key, until that span is
 * removed. This module does no I/O and no locking. */
#ifndef DW_ENGINE_EXPIRY_EXPIRY_MAP_H
#define DW_ENGINE_EXPIRY_EXPIRY_MAP_H

#include "dabbawal.h"

#define EXPIRY_SPANS 1024u
#define EXPIRY_KEY_BYTES 64u

/* A namespace and a key prefix, padded with zeros. It represents all keys that have the same padded prefix. */
struct expiry_key {
  uint8_t bytes[EXPIRY_KEY_BYTES];
};
struct expiry_span {
  struct expiry_key first, last; /* both inclusive, and in the same namespace */
  uint64_t due_ms;
};
struct expiry_map { /* set n to 0 to initialize */
  uint32_t n;
  struct expiry_span spans[EXPIRY_SPANS];
};

void expiry_key_make(struct expiry_key *, uint8_t ns, const void *key, size_t klen);
/* Adds a span and merges it with the spans that it overlaps. */
void expiry_map_add(struct expiry_map *, const struct expiry_span *);
const struct expiry_span *expiry_map_earliest(const struct expiry_map *); /* NULL if the map is empty */
void expiry_map_remove(struct expiry_map *, const struct expiry_span *);  /* the span must point into the map */
/* Returns the span's key range without the namespace. The result points into the span and into `end`. */
dw_range expiry_span_range(const struct expiry_span *, struct expiry_key *end);

#endif
