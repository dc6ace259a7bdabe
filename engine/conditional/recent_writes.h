/* An index by key of the most recent writes in the log, for conflict detection and for reading unapplied values. The
 * holder of the log role owns it: it looks keys up, then adds the operations that it is about to append. This module
 * does no I/O and no locking.
 *
 *                            floor                       end of the log
 *     ... not tracked ...      |  write  write  write ...  |
 *
 * Entries are kept in log order in a ring buffer. When the buffer is full, the oldest entries are dropped and the floor
 * rises. Each entry is in a hash bucket and links to the previous entry of that bucket, so the first match is the
 * newest. Dropped entries need not be unlinked, because a link to an entry older than the oldest one ends the
 * search. */
#ifndef DW_ENGINE_CONDITIONAL_RECENT_WRITES_H
#define DW_ENGINE_CONDITIONAL_RECENT_WRITES_H

#include "wal/format.h"

struct recent_writes;

struct recent_write {
  dw_lsn lsn;
  uint64_t hash;
  uint64_t older; /* the sequence number of the previous entry in the bucket */
  uint64_t at;    /* the position of the key in the ring; the value follows if it is kept */
  uint32_t klen, vlen;
  uint8_t type; /* OP_*; for a range delete, the value is the end of the range */
  bool kept;    /* the value is stored */
};

/* Creates an index that starts small and grows to at most max_bytes in total. Values larger than value_bytes are not
 * stored. Returns NULL if out of memory. */
struct recent_writes *recent_writes_create(size_t max_bytes, uint32_t value_bytes);
void recent_writes_destroy(struct recent_writes *);
/* Drops all entries. From now on, the index tracks the writes after `floor`. */
void recent_writes_clear(struct recent_writes *, dw_lsn floor);
/* Adds an operation. LSNs must not decrease. If memory is short, drops old entries instead of failing. */
void recent_writes_add(struct recent_writes *, dw_lsn, const struct wal_op *);
void recent_writes_add_key(struct recent_writes *, dw_lsn, const struct wal_op *); /* the same, but keeps no value */
dw_lsn recent_writes_floor(const struct recent_writes *); /* writes up to this LSN are not tracked */
size_t recent_writes_bytes(const struct recent_writes *); /* the memory in use */

/* Returns the newest write to this key, which includes its namespace byte. The result may be a range delete that
 * covers the key. Returns NULL if there is none after the floor. The entry and its bytes are valid until the next
 * add. */
const struct recent_write *recent_writes_find(const struct recent_writes *, const void *key, size_t klen);
/* Like recent_writes_find, but skips deletes and range deletes that are later than `since`. */
const struct recent_write *recent_writes_find_skipping_deletes(const struct recent_writes *, const void *key,
                                                               size_t klen, dw_lsn since);
const uint8_t *recent_writes_value(const struct recent_writes *,
                                   const struct recent_write *); /* only if `kept` is set */

#define RECENT_PREFETCH_KEYS 16u
/* Fetches the newest entries for at most that many key hashes into the CPU's cache. Moves the hashes that it has not
 * found to the front, and returns their number. */
size_t recent_writes_prefetch(const struct recent_writes *, uint64_t *hashes, size_t n);

size_t recent_writes_count_since(const struct recent_writes *, dw_lsn since); /* the number of entries after `since` */
/* Returns the i-th newest entry, counting from 0, and its key. The value follows the key if it is kept. Both are
 * valid until the next add. */
const struct recent_write *recent_writes_newest(const struct recent_writes *, size_t i, const uint8_t **key);

#endif
