/* Tracks the newest membership record in an engine's log and store, and writes new ones.
 *
 * A record takes effect when it is appended to the log, on the primary and on followers, whether or not it is
 * committed or applied. Truncating the log takes it back. The functions may be called from any thread. */
#ifndef DW_ENGINE_MEMBERSHIP_MEMBERSHIP_H
#define DW_ENGINE_MEMBERSHIP_MEMBERSHIP_H

#include "engine/membership/member_record.h"
#include "wal/format.h"

struct wal_block;

#define MEMBERSHIP_RECORD_KEY "record" /* in NS_MEMBERS */

/* ---- These take no lock, so the caller may hold any. ------------------------------------------ */

/* Increases whenever another record, or none, takes effect. */
uint64_t engine_membership_changes(dw_engine *);
/* Returns the number of voters in the record, or 0 if there is no record. */
uint32_t engine_voters(const dw_engine *);
/* Returns true if other nodes take part in promotions: there is a record, or the `peers` option is set. */
bool engine_clustered(const dw_engine *);
/* Returns the acknowledgements that a write needs by default: those of the record, or else of the `acks` option. */
uint32_t engine_default_acks(const dw_engine *);
/* Returns this node's failover priority. It is 0 if there is a record in which the node is not a voter. */
uint32_t engine_priority(const dw_engine *);

/* ---- These take the engine's mutex. ----------------------------------------------------------- */

/* Copies the newest record and its LSN. Returns false if there is none. The LSN is 0 for a record from the store. */
bool engine_membership_get(dw_engine *, struct member_record *, dw_lsn *lsn);
/* Returns true if this node knows that its log is committed up to `lsn`. */
bool engine_membership_committed(dw_engine *, dw_lsn lsn);

/* Queues the record on a primary, without blocking. The first record also enables the membership feature. The record
 * commits only when replication reports it in ack_marks.membership_lsn. Errors: those of dw_write_try, and DW_LOCKED
 * while an earlier record has no result. */
int engine_membership_write(dw_engine *, const struct member_record *, uint32_t timeout_ms);
/* Returns false while that write is in progress. Otherwise stores its result and LSN, as of dw_write, and sets this
 * thread's error message. */
bool engine_membership_written(dw_engine *, int *rc, dw_lsn *lsn);
/* Stops the logged writes from waiting for more followers than the forced record allows, before that record is logged.
 * The first record needs this, because the upgrade to format 2 comes first and waits for those writes. */
void engine_membership_override(dw_engine *, const struct member_record *forced);
/* Queues a small write, whose block header tells the followers durably that the record is committed. */
int engine_membership_confirm(dw_engine *, uint64_t version);

static inline bool block_has_membership(const struct block_header *h) {
  return (h->flags & BLOCK_FEATURE_MEMBERSHIP) != 0;
}
/* Decodes the record in such a block. Errors: DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY. */
int membership_of_block(const struct wal_block *, struct member_record *);

#endif
