/* Prepared transactions: one cluster's part in a two-phase commit. The conventions of dabbawal.h apply.
 *
 * A transaction over several clusters has one id, from dw_prepared_make_id. Its participants are numbered from 0.
 * Participant 0 is the decider: its commit or abort is the decision for all. The steps are:
 *
 *   1. Prepare on the decider, then on the others. Unless all return DW_OK, abort on every participant.
 *   2. Commit on the decider. If the result is in doubt, repeat the commit or call dw_prepared_decision. Do not abort.
 *   3. Commit on the other participants.
 *   4. For each of those, dw_prepared_confirm on the decider, and then dw_prepared_forget on the participant.
 *
 * A participant that knows the decider's addresses does step 4 itself, and also step 3 if the caller has died.
 * Any thread may call these functions. Those that write need the primary, block like dw_write, and have its errors. */
#ifndef DABBAWAL_PREPARED_H
#define DABBAWAL_PREPARED_H

#include "dabbawal_links.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_MAX_PARTICIPANTS 64u
#define DW_MAX_PREPARED_BYTES 4194304u /* of one participant's writes as encoded, and likewise of its locked keys */
#define DW_MAX_PREPARED_RANGES 64u     /* the separate key ranges that it has read or deleted */
#define DW_MAX_PREPARED 10000u         /* transactions that are prepared in one cluster at a time */
/* A prepare is accepted for this long after its id was made, and an outcome is remembered for at least as long. */
#define DW_PREPARED_ID_MS 3600000u
#define DW_CLUSTER_ID_BYTES 33u /* 32 hex digits and the terminator */

/* Flags. */
#define DW_PREPARED_ACCEPT_RISK 1u /* go on although a failover can lose the step; the disk is still synced */
#define DW_PREPARED_FORCE 2u       /* an operator's choice, which may contradict the decision. Implies the flag above */

/* A zeroed struct or NULL means that the application keeps the decision itself, so nothing is resolved for it. */
typedef struct {
  const char *decider;                /* the cluster id of participant 0, dw_status.cluster_id in lower-case hex */
  uint32_t participant, participants; /* this cluster's number, and how many there are; both 0 without a decider */
  /* How this cluster reaches the decider, as in dw_link_options. If `remotes` is NULL, it does not try to. */
  const char *remotes, *user, *credentials;
  unsigned flags; /* DW_PREPARED_ACCEPT_RISK, which then also holds for the later steps in this cluster */
  uint64_t reserved[4];
} dw_prepare_options;

/* Makes the id of a new transaction from the cluster's time, on the primary of its decider. An id from dw_token_make
 * works too, but a decider with a gap in its history (dw_history) then answers DW_TXN_UNKNOWN if it has no record of
 * it. The id is also the best idempotency token for linked keys (docs/guides/tokens.md). Errors: as dw_token_make. */
DW_API int dw_prepared_make_id(dw_engine *, dw_token *id);

/* Validates the transaction like dw_txn_commit, stores its writes without making them visible, and locks the keys and
 * ranges that it has read or written. It waits for the disk, and for enough followers that no failover can lose it.
 * The transaction ends as with dw_txn_commit. dw_added gives the values that its counters will have, and relative TTLs
 * count from now. A prepared transaction never times out.
 *
 * A write to a locked key waits up to its timeout, and then returns DW_TIMEOUT with LSN 0 and a message that names the
 * transaction. Later writes of the same thread wait behind it, so that they stay in order. Other threads do not wait.
 *
 *   DW_CONFLICT              the validation failed, the id was aborted, or a transaction with a later id holds a lock
 *   DW_TIMEOUT               with LSN 0, a lock was not released in time. With an LSN, it may be prepared: abort it
 *   DW_NOT_ENOUGH_FOLLOWERS  also if the cluster is in async mode or degraded, unless the flags accept the risk
 *   DW_NOT_HOME              it uses a linked key whose merge rule does not name this cluster as the home,
 *                            or a range with linked keys
 *   DW_STALE                 the id is older than DW_PREPARED_ID_MS, or more than an hour ahead of the decider's time,
 *                            or it predates a gap in the decider's history
 *   DW_OVERLOADED            DW_MAX_PREPARED transactions, 1,024 ranges or 256 MiB of locks are prepared already,
 *                            or a Redis user has used up its share
 *   DW_INVALID               the id is in use, a limit is exceeded, or the batch has an idempotency token
 *   DW_UNSUPPORTED           not all nodes support two-phase commit yet */
DW_API int dw_txn_prepare(dw_txn *, const dw_write_options *, const dw_token *id, const dw_prepare_options *, dw_lsn *);

/* Both release the locks, are as durable as the prepare, and may be repeated; a repeat returns LSN 0. They return
 * DW_CONFLICT if the transaction has the opposite outcome, and DW_STALE if its id is so old that the outcome is no
 * longer known. An abort of an unknown id is remembered, so that its prepare fails; if the id predates a gap, it
 * returns DW_DIVERGED instead. A commit of an unknown id is DW_NOT_FOUND. A decider with a gap in its history
 * (dw_history) refuses to commit or abort an earlier transaction with DW_DIVERGED, unless forced.
 */
DW_API int dw_prepared_commit(dw_engine *, const dw_write_options *, const dw_token *id, unsigned flags, dw_lsn *);
DW_API int dw_prepared_abort(dw_engine *, const dw_write_options *, const dw_token *id, unsigned flags, dw_lsn *);

/* The numbers are stored. */
typedef enum {
  DW_TXN_UNKNOWN,  /* this is not the decider, or it may have lost the decision (dw_history). Ask an operator */
  DW_TXN_PREPARED, /* not decided yet */
  DW_TXN_COMMITTED,
  DW_TXN_ABORTED,
  /* It was aborted long ago, or every participant has confirmed its commit. So a participant on which it is still
   * prepared must abort it, unless the transaction predates a gap in that participant's history. */
  DW_TXN_FORGOTTEN
} dw_txn_state;

/* On the decider: gives the decision, and aborts the transaction if there is none. Never gives DW_TXN_PREPARED.
 * `decider` is the cluster id that the prepare named. */
DW_API int dw_prepared_decision(dw_engine *, const dw_write_options *, const dw_token *id, const char *decider,
                                unsigned flags, dw_txn_state *);
/* On the decider: records that a participant has committed. The decision is kept until all have. Call it again later if
 * it gives DW_TXN_PREPARED. DW_TXN_ABORTED means that the participant's commit contradicts the decision. */
DW_API int dw_prepared_confirm(dw_engine *, const dw_write_options *, const dw_token *id, const char *decider,
                               uint32_t participant, unsigned flags, dw_txn_state *);
/* Removes a committed transaction from the list, once the decider has the confirmation. Does nothing if it is not
 * listed. Returns DW_CONFLICT if it is still prepared, and on the decider unless it is forced, because a participant
 * that has not committed yet would later abort. */
DW_API int dw_prepared_forget(dw_engine *, const dw_write_options *, const dw_token *id, unsigned flags);

typedef struct {
  dw_token id;
  dw_txn_state state;
  unsigned flags;                    /* of all its steps */
  int restored;                      /* it predates a restore, or a gap on its decider: an operator must finish it */
  uint64_t prepared_ms, finished_ms; /* cluster time since the Unix epoch; 0 if it has not happened */
  uint64_t age_ms;                   /* since the later of the two */
  uint32_t participant, participants;
  uint64_t unconfirmed;              /* after a commit: bit i is set while participant i's confirmation is missing */
  uint32_t locks;                    /* keys and ranges */
  uint32_t user_id;                  /* of the Redis user who prepared it, or 0 */
  char decider[DW_CLUSTER_ID_BYTES]; /* this and the next three are empty if the prepare did not give them */
  char remotes[DW_LINK_REMOTES_BYTES];
  char user[DW_LINK_NAME_BYTES], credentials[DW_LINK_NAME_BYTES];
  uint64_t predates_gap; /* 1 if it began before the gap that dw_history_get reports, or before a restore */
  uint64_t reserved[3];
} dw_prepared;

/* Lists the prepared transactions, and then the committed ones that wait for a confirmation, each in the order of their
 * ids. Copies at most `cap`, and sets *count to the number of all. `out` may be NULL if `cap` is 0. These three work on
 * any node, and have the errors of dw_get. */
DW_API int dw_prepared_list(dw_engine *, const dw_read_options *, dw_prepared *out, size_t cap, size_t *count);
/* Also finds an outcome that is still remembered; it has only its id, state, flags and finish time.
 * Errors: DW_NOT_FOUND. */
DW_API int dw_prepared_get(dw_engine *, const dw_read_options *, const dw_token *id, dw_prepared *out);

typedef struct {
  unsigned database;
  int written;  /* otherwise it was only read, and other prepared transactions may read it too */
  int is_range; /* from `key` up to but not including `end`. An empty bound is open */
  dw_bytes key, end;
} dw_lock;
/* Calls `fn` for each lock of a prepared transaction, until it returns a value other than DW_OK, which is then
 * returned. The lock is valid during the call. */
DW_API int dw_prepared_locks(dw_engine *, const dw_read_options *, const dw_token *id,
                             int (*fn)(void *arg, const dw_lock *), void *arg);

DW_API const char *dw_txn_state_name(dw_txn_state); /* a static string, such as "committed" */

#ifdef __cplusplus
}
#endif

#endif
