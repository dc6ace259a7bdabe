/* Tracks the newest membership record in an engine's log and store, and writes new ones.
 *
 * A record takes effect when it is appended to the log, on the primary and on followers, whether or not it is
 * committed or applied. Truncating the log takes it back. role/quorum.h has what follows from it, such as the number
 * of voters. Any thread may call the functions, without the commit mutex. */
#ifndef DW_ENGINE_MEMBERSHIP_MEMBERSHIP_H
#define DW_ENGINE_MEMBERSHIP_MEMBERSHIP_H

#include "engine/membership/member_record.h"
#include "engine/role/quorum.h"

struct wal_block;

#define MEMBERSHIP_RECORD_KEY "record" /* in NS_MEMBERS */

/* Copies the newest record and its LSN. Returns false if there is none. The LSN is 0 for a record from the store. */
bool engine_membership_get(dw_engine *, struct member_record *, dw_lsn *lsn);
/* Like engine_membership_get, for a small part of the record. */
bool engine_membership_summary(dw_engine *, struct member_summary *);
/* If the record overrides the option ("peers", "acks", "priority" or "region"), returns the command that changes the
 * value instead, as static text. Otherwise returns NULL. */
const char *engine_option_override(dw_engine *, const char *option);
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

/* Another module may register, in its `init`, a check that can refuse a record. It runs after engine_membership_writing
 * has become true. */
typedef int (*membership_check_fn)(dw_engine *, const struct member_record *);
void membership_set_check(dw_engine *, membership_check_fn);
bool engine_membership_writing(dw_engine *);

/* Decodes the record in a block for which block_changes_quorum is true. With NULL, it only checks that there is one.
 * Errors: DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY. */
int membership_of_block(const struct wal_block *, struct member_record *);

#endif
