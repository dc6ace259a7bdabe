/* Where values with deadlines may stand, and when the first of each place ends, in memory that does not grow with their
 * number: spans of keys, in order, none touching another. While there are few, each key has its own. When there is no more
 * room those neighbours are joined whose keys have most in common, so "lock:" and "session:" stay apart from the orders
 * between them.
 *
 * It errs on one side only: every key that was noted lies in a span that is due no later than the key, until that is taken.
 * Pure. */
#ifndef DW_DUE_MAP_H
#define DW_DUE_MAP_H

#include "dabbawal.h"

#define DUE_SPANS 1024u
#define DUE_KEY_BYTES 64u

/* The namespace and how a key begins, filled up with zeros: it stands for all keys that come to the same. */
struct due_key {
  uint8_t bytes[DUE_KEY_BYTES];
};
struct due_span {
  struct due_key first, last; /* both included, of one namespace */
  uint64_t due_ms;
};
struct due_map { /* empty with n = 0 */
  uint32_t n;
  struct due_span spans[DUE_SPANS];
};

void due_key_make(struct due_key *, uint8_t ns, const void *key, size_t klen);
void due_map_note(struct due_map *, const struct due_span *);
const struct due_span *due_map_earliest(const struct due_map *); /* NULL: it is empty */
void due_map_remove(struct due_map *, const struct due_span *);  /* one of its own */
/* Its keys, without their namespace; the range points into the span and into `end`. */
dw_range due_span_range(const struct due_span *, struct due_key *end);

#endif
