/* What was logged last, by key: the newest change of each key in a stretch of the log that ends where the log does. It belongs to
 * whoever has the log role, who adds what he is about to append and asks before he does. Pure.
 *
 *   floor                                    end of the log
 *     | ... nothing is known |  change change change ...  |
 *
 * Changes are kept in log order in a ring; the oldest leave when there is no more room, and the floor rises with them. Each
 * stands in a bucket by the hash of its key, with a link to the one before it there, so the first that fits is the newest, and who
 * leaves need not be taken out: a link that leads below the oldest ends the search.
 */
#ifndef DW_CHANGES_H
#define DW_CHANGES_H

#include "wal/format.h"

struct changes;

struct change {
  dw_lsn lsn;
  uint64_t hash;
  uint64_t older; /* number of the one before it in its bucket */
  uint64_t at;    /* of the key in the ring, then the value if it is kept */
  uint32_t klen, vlen;
  uint8_t type; /* OP_*; of a range the value is its end */
  bool kept;    /* the value is there */
};

/* max_bytes: of memory, all included; it begins with little. Larger values than value_bytes are not kept. NULL: no memory. */
struct changes *changes_create(size_t max_bytes, uint32_t value_bytes);
void changes_destroy(struct changes *);
/* Forgets everything: from now on it knows what comes behind `floor`. */
void changes_clear(struct changes *, dw_lsn floor);
/* Without memory it forgets in place of failing. LSNs never fall. */
void changes_add(struct changes *, dw_lsn, const struct wal_op *);
dw_lsn changes_floor(const struct changes *); /* of changes up to here nothing is known */
size_t changes_bytes(const struct changes *); /* of memory in use */

/* The newest change of this key (with its namespace byte), which may be a range that it lies in; NULL: none behind the floor.
 * Valid, as its bytes, until the next add. */
const struct change *changes_find(const struct changes *, const void *key, size_t klen);
/* As changes_find, but it skips deletes of this single key that are later than `since`. */
const struct change *changes_find_skipping_deletes(const struct changes *, const void *key, size_t klen, dw_lsn since);
const uint8_t *changes_value(const struct changes *, const struct change *); /* if kept */

size_t changes_behind(const struct changes *, dw_lsn since); /* so many are known of behind it */
/* The last one, from 0 on, and its key, with the value behind that if it is kept. Valid until the next add. */
const struct change *changes_last(const struct changes *, size_t i, const uint8_t **key);

#endif
