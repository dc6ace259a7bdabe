/* A table of operations in memory, in the order in which they were written, that readers find without a lock: one of the two
 * parts in which front.c has what was written last.
 *
 *   bytes     the operations as they came, one behind the other
 *   entries   one for each, numbered from 1; those whose hashes end alike are a list, the newest first
 *   heads     where each list begins
 *
 * A write becomes visible as a whole, when `visible` moves past its operations. What a head leads to stays as it is until the
 * part is cleared, for which its owner waits until nobody is left who may be looking at it.
 *
 * For iterators its operations are put in key order as well, in runs (run.h).
 */
#ifndef DW_STORE_PART_H
#define DW_STORE_PART_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/store/large_values.h"
#include "engine/store/run.h"
#include "engine/store/store.h"
#include "wal/base/bytes.h"

#define PART_MAX_BYTES (2ull << 30) /* entries have 32 bits for a place */
#define SORT_OPS 32768u             /* so many new ones are put in order while a part fills */

struct part_entry;

struct part_size {
  size_t bytes;
  uint32_t ops, heads; /* heads: a power of two */
};

/* Written to by its owner alone, one thread at a time, as are `runs` and sorted_*, which have a lock of their own. */
struct part {
  struct part_size size;
  struct run_bytes *in; /* NULL: there was no memory for them when it was cleared */
  size_t len, cap;      /* cap: more than its size for a large write */
  struct part_entry *entries;
  uint32_t count;
  atomic_uint visible; /* as many entries are */
  atomic_uint *heads;
  struct runs runs; /* in key order, the first sorted_* of bytes and entries */
  size_t sorted_len;
  uint32_t sorted_count;
};

struct part_size part_size_for(uint64_t bytes); /* not more than PART_MAX_BYTES */

int part_init(struct part *, const struct part_size *); /* of a zeroed one; DW_NO_MEMORY: it wants part_free all the same */
void part_free(struct part *);                           /* a zeroed one is fine */

/* Empties it, and gives memory back where little of it was in use. The runs first; iterators keep those that they have, and the
 * bytes with them. */
void part_clear_runs(struct part *);
void part_clear(struct part *);
int part_ready(struct part *); /* has bytes, or gets them: DW_NO_MEMORY */

bool part_fits(const struct part *, size_t bytes, uint64_t ops);
/* Makes an empty one larger, for a write that none has room for, and as much as usual besides. DW_NO_MEMORY. */
int part_grow(struct part *, size_t bytes);
/* Valid bodies that fit. Notes in `large` (or NULL) which values are. */
void part_add(struct part *, const struct store_body *, size_t n, struct large_values *large);

/* The last visible operation on the key. Any thread. */
bool part_find(const struct part *, uint64_t hash, const void *key, size_t klen, struct wal_op *);
/* Likewise among the first `visible`, which were visible once. */
bool part_find_in(const struct part *, uint32_t visible, uint64_t hash, const void *key, size_t klen, struct wal_op *);

/* Its steps of a store's `ahead`: where a key's list begins, its first entry, the operation. Any thread. */
void part_ahead(const struct part *, unsigned step, const uint64_t *hashes, size_t n);

/* Puts in key order what it has up to `len` and `count`, as far as it is not. DW_NO_MEMORY. */
int part_sort(struct part *, size_t len, uint32_t count, struct buf *scratch);

#endif
