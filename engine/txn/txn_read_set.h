/* The keys and ranges that a transaction has read. The log leader checks them for conflicting writes. A range also
 * covers keys that did not exist. Repeated reads use no extra memory, and ranges that touch are merged.
 *
 * The transaction's thread fills the set until it is closed. After that, the thread that evaluates the write reads it.
 * If there is no memory to record a read, all keys count as read. That may cause a false conflict, but never misses
 * one. */
#ifndef DW_ENGINE_TXN_TXN_READ_SET_H
#define DW_ENGINE_TXN_TXN_READ_SET_H

#include <stdatomic.h>

#include "engine/conditional/conditional_write.h"
#include "wal/base/bytes.h"

struct txn_reads;

/* Returns a set with one reference. If out of memory, sets the error and returns NULL. */
struct txn_reads *read_set_create(const dw_point *at);
struct txn_reads *read_set_ref(struct txn_reads *);
void read_set_unref(struct txn_reads *); /* accepts NULL */

void read_set_add_key(struct txn_reads *, const uint8_t *key, size_t klen); /* the key includes its namespace */
/* Adds the range [from, to) of user keys. If `to` is NULL, the range has no upper bound. */
void read_set_add_range(struct txn_reads *, const void *from, size_t from_n, const void *to, size_t to_n);
/* Closes or reopens the set. A closed set ignores further reads. */
void read_set_close(struct txn_reads *, bool closed);
size_t read_set_bytes(const struct txn_reads *); /* the memory in use */

/* Returns DW_OK if nothing in the set was written since it was read. Returns DW_CONFLICT if something was, or if
 * that can no longer be determined. */
int read_set_validate(const struct txn_reads *, struct write_view *);
/* Locks everything in the set, for a write that prepares. Returns the errors of prepare_note_read. */
int read_set_lock(const struct txn_reads *, struct write_view *);

/* Wraps `it`, an iterator over a range of user keys, so that everything from a seek to the current position is added
 * to the set. Takes ownership of `it`, even on failure (DW_NO_MEMORY). The wrapper holds a reference to the set.
 * Implemented in txn_iter.c. */
int read_set_wrap_iter(struct txn_reads *, const dw_range *, struct store_iter *it, struct store_iter **out);

/* The range that an iterator has scanned since its last seek. The read set owns it, because the iterator may be
 * destroyed first, possibly by another thread. */
struct range_scan {
  struct range_scan *next;
  atomic_bool left; /* the iterator was destroyed */
  struct buf from, to;
  bool begun, open; /* open: the range has no upper bound */
};
struct range_scan *read_set_new_scan(struct txn_reads *);        /* returns an unused scan; NULL if out of memory */
void read_set_end_scan(struct txn_reads *, struct range_scan *); /* adds the scan to the set and resets it */
bool read_set_closed(const struct txn_reads *);
void read_set_add_all(struct txn_reads *); /* marks all keys as read, when out of memory */

#endif
