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
#ifndef DW_CHANGES_H
#define DW_CHANGES_H

#include "wal/format.h"

struct changes;

struct change {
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
struct changes *changes_create(size_t max_bytes, uint32_t value_bytes);
void changes_destroy(struct changes *);
/* Drops all entries. From now on, the index tracks the writes after `floor`. */
void changes_clear(struct changes *, dw_lsn floor);
/* Adds an operation. LSNs must not decrease. If memory is short, drops old entries instead of failing. */
void changes_add(struct changes *, dw_lsn, const struct wal_op *);
dw_lsn changes_floor(const struct changes *); /* writes up to this LSN are not tracked */
size_t changes_bytes(const struct changes *); /* the memory in use */

/* Returns the newest write to this key, which includes its namespace byte. The result may be a range delete that
 * covers the key. Returns NULL if there is none after the floor. The entry and its bytes are valid until the next
 * add. */
const struct change *changes_find(const struct changes *, const void *key, size_t klen);
/* Like recent_writes_find, but skips deletes of this single key that are later than `since`. */
const struct change *changes_find_skipping_deletes(const struct changes *, const void *key, size_t klen, dw_lsn since);
const uint8_t *changes_value(const struct changes *, const struct change *); /* only if `kept` is set */

size_t changes_behind(const struct changes *, dw_lsn since); /* the number of entries after `since` */
/* Returns the i-th newest entry, counting from 0, and its key. The value follows the key if it is kept. Both are
 * valid until the next add. */
const struct change *changes_last(const struct changes *, size_t i, const uint8_t **key);

#endif
