/* Which keys have large values, as a hint.
 *
 * How large a value is RocksDB says once all of it has been read and checked, a tenth of a second for the largest. Who serves others
 * meanwhile asks here first. What is written is noted as it comes, what was written before as soon as somebody has read it. The table
 * has a fixed size: where there are more such keys than it holds, the largest stay. So a key that is not here may still have a large
 * value, and, since only hashes are kept, one that is here a small one; both cost time and nothing else.
 *
 * Any thread, no locks. NULL is an empty table that takes nothing. */
#ifndef DW_LARGE_VALUES_H
#define DW_LARGE_VALUES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/base/bytes.h"

#define LARGE_VALUE_BYTES ((size_t)256 << 10) /* to read less takes no longer than a small command's way here and back */

struct large_values;

struct large_values *large_values_create(void); /* NULL: no memory */
void large_values_free(struct large_values *);
/* The key with this hash has a value of `size` bytes now; 0: or none. */
void large_values_note(struct large_values *, uint64_t hash, size_t size);
/* About its size, rounded up; 0: it is not known to be large. */
size_t large_values_size(const struct large_values *, uint64_t hash);
/* If the key's large value was deleted or replaced by a small one, returns its size, once. Otherwise returns 0. */
size_t large_values_take_deleted(struct large_values *, uint64_t hash);
bool large_values_any(const struct large_values *); /* false: all are small, as far as is known */

/* As bytes to be kept beside the values. What `load` does not understand it leaves out. */
uint64_t large_values_changes(const struct large_values *); /* another number: there is something new to save */
int large_values_save(const struct large_values *, struct buf *out);
void large_values_load(struct large_values *, const void *from, size_t n);

#endif
