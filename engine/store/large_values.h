/* A table of hints about which keys have large values.
 *
 * RocksDB reports a value's size only after reading and verifying all of it, which takes about 100 ms for the
 * largest values. A thread that also serves other clients checks this table first. A size is recorded when the value
 * is written, or when an older value is first read.
 *
 * The table has a fixed size and keeps the largest entries, so an unlisted key may still have a large value. It
 * stores only hashes, so a listed key may have a small value. Either mistake costs only time.
 *
 * The functions are thread-safe and lock-free. Except in large_values_save, NULL acts as an empty table that ignores
 * updates. */
#ifndef DW_ENGINE_STORE_LARGE_VALUES_H
#define DW_ENGINE_STORE_LARGE_VALUES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/base/bytes.h"
#include "wal/base/hash.h"

#define LARGE_VALUE_BYTES ((size_t)256 << 10) /* a smaller value is read within the round trip of a small command */

struct large_values;

struct large_values *large_values_create(void); /* returns NULL if memory runs out */
void large_values_free(struct large_values *);
/* Records that the key with this hash now has a value of `size` bytes. Pass 0 for a deleted key. */
void large_values_note(struct large_values *, uint64_t hash, size_t size);
/* Returns the value's approximate size, rounded up, or 0 if it is not known to be large. */
size_t large_values_size(const struct large_values *, uint64_t hash);
/* If the key's large value was deleted or replaced by a small one, returns its size, once. Otherwise returns 0. */
size_t large_values_take_deleted(struct large_values *, uint64_t hash);
bool large_values_any(const struct large_values *); /* false if no large value has been recorded */

/* Like large_values_note, but hashes the key if that is necessary. The table is stored, so it cannot use key_hash. */
static inline void large_values_note_key(struct large_values *l, const void *key, size_t klen, size_t size) {
  if (size >= LARGE_VALUE_BYTES || large_values_any(l)) large_values_note(l, hash64(key, klen), size);
}

/* Serialization, so that the table can be kept in the store. large_values_load ignores data that it does not
 * understand. */
uint64_t
large_values_changes(const struct large_values *); /* a counter that changes when there is something new to save */
int large_values_save(const struct large_values *, struct buf *out);
void large_values_load(struct large_values *, const void *from, size_t n);

#endif
