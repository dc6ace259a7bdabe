/* Named consumers of the change feed. Their positions are records in NS_CONSUMERS, so every node has them.
 *
 *   name      -> flags:u8 retain_bytes:u64 acknowledged_ms:u64 lsn:u64 epoch:u64 history:u64{4}
 *                [gap_after:u64 [common_lsn:u64 common_nodes:u64]]
 *   0x00      -> count:u64 last_write:u64 before_writes:u64
 *   0x00 0x01 -> zero:u8{24} (name_hash:u64 lsn:u64)*
 *
 * The last record lists where the most recently removed consumers were, newest first. Once it is full, any name may
 * be missing from it. Older releases take it for a summary, which its zeros make harmless.
 *
 * Every commit of a consumer also writes the summary record. The commits after `before_writes` and up to `last_write`
 * are all of this kind, so they do not count as lag. Later releases may append fields to the first two records.
 *
 * Consumers need no required feature. A node of an older release stores the records and retains no log for them. A
 * reader then gets an error, and never misses a commit silently. */
#ifndef DW_ENGINE_FEED_CONSUMERS_H
#define DW_ENGINE_FEED_CONSUMERS_H

#include "dabbawal_feed.h"
#include "engine/log_readers/common_history.h"
#include "wal/wal.h"

/* What a consumer that was created at the present may have missed, until its first acknowledgement. */
struct consumer_gap {
  bool exists; /* it was removed and created again, and has missed the commits from `after` to its position */
  dw_lsn after;
  bool unknown_name; /* the cluster had no record of the name, but any new epoch may have dropped one */
};

/* Returns the epoch after which the consumer's reader must be told of failovers. */
static inline uint64_t consumer_known_epoch(const dw_position *p, const struct consumer_gap *gap) {
  return gap->unknown_name ? 0 : p->epoch;
}

/* Reads a consumer's record from this node's store, without its lag. The common history is that of its last
 * acknowledgement. Errors: DW_NOT_FOUND, DW_INVALID (the name). */
int consumer_find(dw_engine *, const char *name, dw_consumer *, struct consumer_gap *, struct common_history *);

/* Returns true if the commit creates this consumer with a snapshot. `tag` is the cluster's value tag. */
bool consumer_commit_requests_snapshot(const struct wal_commit *, uint64_t tag, const char *name);

static inline bool is_consumer_commit(const struct wal_commit *c) {
  struct wal_op op;
  size_t at = 0;
  return body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK && op.key[0] == NS_CONSUMERS;
}

#endif
