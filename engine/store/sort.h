/* A batch's operations in key order; see sort.c. */
#ifndef DW_STORE_SORT_H
#define DW_STORE_SORT_H

#include "engine/store/store.h"
#include "wal/base/bytes.h"

/* Fewer operations are not worth it. */
#define STORE_SORT_MIN 64u

/* One operation: its bytes in the body, and its key's. */
struct sort_op {
  const uint8_t *record, *key;
  uint32_t record_bytes, klen;
};

struct sort_item {
  uint64_t prefix;          /* eight bytes of the key behind those that all begin with, as a number that sorts like them */
  const struct sort_op *op; /* in the order of arrival */
};

static inline bool sort_same_key(const struct sort_item *a, const struct sort_item *b) {
  return a->prefix == b->prefix && a->op->klen == b->op->klen && memcmp(a->op->key, b->op->key, a->op->klen) == 0;
}

/* The scratch that so many operations need. */
static inline size_t store_sort_bytes(size_t ops) {
  return ops * (sizeof(struct sort_op) + 2 * sizeof(struct sort_item));
}

/* The operations of valid bodies, `ops` in all, in the order of their keys, those of equal keys in the order that they
 * had. *items, *count of them, stand in `scratch`, which is the caller's, and point to the bodies. DW_NO_MEMORY,
 * DW_CORRUPT. */
int store_sort_items(const struct store_body *bodies, size_t n, size_t ops, struct buf *scratch,
                     const struct sort_item **items, size_t *count);

/* Appends the records of valid bodies, `ops` in all, to `out` in the order of their keys, those of equal keys in the
 * order that they had. `scratch` is the caller's, kept for the next time. DW_NO_MEMORY, DW_CORRUPT: `out` is spoiled.
 */
int store_sort(const struct store_body *bodies, size_t n, size_t ops, struct buf *scratch, struct buf *out);

#endif
