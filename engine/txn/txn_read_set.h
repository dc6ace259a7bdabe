/* What a transaction has read, so that the log leader can ask whether others have written there since: keys, and ranges, in which
 * keys count that were not there. Both take memory for what was read once, however often; ranges that meet become one.
 *
 * The transaction's thread fills it, until it is closed; then whoever decides the write reads it. Where there is no memory to
 * note a key or range, all keys count as read: that costs a conflict, no wrong answer. */
#ifndef DW_TXN_READS_H
#define DW_TXN_READS_H

#include <stdatomic.h>

#include "engine/txn/conditional_write.h"
#include "wal/base/bytes.h"

struct txn_reads;

struct txn_reads *reads_create(const dw_point *at); /* one owner; NULL: no memory, and says so */
struct txn_reads *reads_ref(struct txn_reads *);
void reads_unref(struct txn_reads *); /* NULL is fine */

void reads_key(struct txn_reads *, const uint8_t *key, size_t klen); /* with its namespace */
/* All from `from` on, before `to`, which is open if NULL; users' keys. */
void reads_range(struct txn_reads *, const void *from, size_t from_n, const void *to, size_t to_n);
/* Nothing is noted from now on, or things are again. */
void reads_close(struct txn_reads *, bool closed);
size_t reads_bytes(const struct txn_reads *); /* of memory in use */

/* DW_OK: nobody has written there since. DW_CONFLICT: somebody has, or nobody can tell any more. */
int reads_hold(const struct txn_reads *, struct exact_view *);

/* `it`, of users' keys in the range, noting what it passes: from where a seek began up to where the steps have led. Takes `it` over,
 * also where it fails (DW_NO_MEMORY), and is an owner. txn_iter.c */
int reads_watch(struct txn_reads *, const dw_range *, struct store_iter *it, struct store_iter **out);

/* What an iterator has passed since its last seek. It stays here: the iterator may be gone, and who ends it be another thread. */
struct passage {
  struct passage *next;
  atomic_bool left; /* its iterator is gone */
  struct buf from, to;
  bool begun, open; /* open: to the end of all keys */
};
struct passage *reads_passage(struct txn_reads *); /* a new one, the reads'; NULL: no memory */
void reads_fold(struct txn_reads *, struct passage *); /* it ends, and may begin anew */
bool reads_closed(const struct txn_reads *);
void reads_everything(struct txn_reads *); /* there is no memory to say what */

#endif
