/* Tracks which key ranges of the store's files hold deleted values, and selects those that are worth a compaction.
 *
 * The sizes are estimates. An error costs disk space or CPU time, never data. Pure; the caller does the locking. */
#ifndef DW_ENGINE_STORE_ROCKSDB_DELETED_RANGES_H
#define DW_ENGINE_STORE_ROCKSDB_DELETED_RANGES_H

#include <stddef.h>
#include <stdint.h>

#define GARBAGE_SPANS 512u
#define GARBAGE_KEY_BYTES 64u /* longer keys are shortened in a way that widens their span */

struct garbage_key {
  uint8_t n;
  char bytes[GARBAGE_KEY_BYTES + 1];
};

struct garbage_span {
  struct garbage_key first, last; /* both inclusive */
  uint64_t bytes;                 /* estimated size of the deleted values */
};

/* A zeroed struct is an empty list. */
struct garbage {
  size_t n;
  uint64_t bytes; /* sum over all spans */
  struct garbage_span spans[GARBAGE_SPANS];
};

/* Copies the keys. */
struct garbage_span garbage_span(const void *first, size_t first_n, const void *last, size_t last_n, uint64_t bytes);
/* If the list is full, its lighter neighboring spans are merged first. */
void garbage_add(struct garbage *, const struct garbage_span *);
void garbage_sort(struct garbage *); /* by first key */

struct garbage_cost {
  const uint64_t *begin, *end; /* for each span: bytes in the files before its first key, and before its last key */
  uint64_t overhead;           /* bytes that any compaction rewrites, however narrow its range is */
  uint64_t ratio;              /* rewrite at most this many bytes to free one byte */
  uint64_t min_bytes;          /* never compact to free fewer bytes */
};
/* Finds the longest run of spans that starts at index `from` of a sorted list and is worth one compaction. Returns its
 * length and sets *run to its union. Returns 0 if there is no such run. */
size_t garbage_select(const struct garbage *, size_t from, const struct garbage_cost *, struct garbage_span *run);

#endif
