/* One transaction over several clusters, with two-phase commit. The conventions of dabbawal.h apply. See
 * docs/guides/two-phase-commit.md; dabbawal_prepared.h has the single steps. */
#ifndef DABBAWAL_TWO_PHASE_H
#define DABBAWAL_TWO_PHASE_H

#include "dabbawal_prepared.h"

#ifdef __cplusplus
extern "C" {
#endif

/* A connection to the primary of a cluster of daemons, which follows failovers. It never moves to another cluster, so
 * open a new one after a restore from a backup. One thread uses it at a time. */
typedef struct dw_remote dw_remote;

typedef struct {
  const char *user; /* logs in with the password of `credentials_dir`; NULL means "default" */
  /* The path of a directory with the files that dw_link_options describes. NULL means no password and no TLS. */
  const char *credentials_dir;
  unsigned database;
  uint32_t timeout_ms; /* for finding the primary, and for the reply to dw_remote_call; 0 means 10 s */
  uint64_t reserved[4];
} dw_remote_options;

/* Connects. `remotes` is "host:port[,host:port...]": the Redis ports of the nodes that may be primary, or of routers.
 * The options may be NULL, and all strings are copied. Errors: DW_INVALID (also if the login is refused), DW_IO,
 * DW_TIMEOUT, DW_READ_ONLY (no node is the primary), DW_NOT_FOUND (no credentials), DW_NO_MEMORY. */
DW_API int dw_remote_open(const char *remotes, const dw_remote_options *, dw_remote **);
DW_API void dw_remote_close(dw_remote *); /* accepts NULL */
/* Runs a Redis command now, such as WATCH or GET. `reply` may be NULL. It gets the text of a string or number, or the
 * RESP2 encoding of an array, and is valid until the next use of the connection. Returns DW_NOT_FOUND for a null reply,
 * and for an error reply the nearest code, or DW_INVALID. After DW_IO or DW_TIMEOUT, the command may have run.
 * Commands that change the connection's state, such as MULTI and SELECT, are refused; WATCH and UNWATCH are allowed. */
DW_API int dw_remote_call(dw_remote *, const dw_bytes *arguments, size_t count, dw_bytes *reply);
/* Adds a Redis command to this cluster's part of the next dw_commit_across. It copies the command and sends nothing.
 * A SELECT lasts until the end of that part. Errors: DW_INVALID, DW_NO_MEMORY. */
DW_API int dw_remote_queue(dw_remote *, const dw_bytes *arguments, size_t count);
/* Drops the queued commands and the watched keys. dw_commit_across does so too, whatever it returns. */
DW_API void dw_remote_discard(dw_remote *);

/* One cluster's part: either a transaction with its engine, or a connection with its queued commands. */
typedef struct {
  dw_engine *engine;
  dw_txn *txn; /* destroy it afterwards */
  dw_remote *remote;
} dw_participant;

typedef struct {
  /* How the other participants reach the first one if the caller dies, as in dw_prepare_options. If `remotes` is NULL,
   * they use the addresses of its dw_remote and of its cluster's nodes, and need `credentials` if the dw_remote has
   * any. `remotes` is required if the first one is an engine and another one is remote. */
  const char *remotes, *user, *credentials;
  uint32_t timeout_ms; /* for each step: preparing, deciding, and committing or aborting the others; 0 means 10 s */
  unsigned flags;      /* DW_PREPARED_ACCEPT_RISK */
  uint64_t reserved[4];
} dw_across_options;

typedef struct {
  dw_token id;
  dw_txn_state state;                /* DW_TXN_COMMITTED, DW_TXN_ABORTED or DW_TXN_UNKNOWN */
  char decider[DW_CLUSTER_ID_BYTES]; /* the first participant's cluster id, for dw_prepared_decision or DW.DECISION */
  uint64_t reserved[4];
} dw_across_result;

/* Commits up to DW_MAX_PARTICIPANTS parts, all or none. The first participant stores the decision. The options and the
 * result may be NULL. It blocks. DW_OK means that a strong read on every participant sees the writes. After an error,
 * the result's state is:
 *
 *   DW_TXN_ABORTED    nothing was done. The code is that of the refusal; after DW_CONFLICT, read again and retry
 *   DW_TXN_COMMITTED  DW_TIMEOUT: a participant could not be reached, and commits later. DW_DIVERGED: a participant
 *                     has lost the transaction, or an operator has aborted it there
 *   DW_TXN_UNKNOWN    DW_TIMEOUT or DW_DIVERGED: the first participant has not told its decision. Ask it for that
 *
 * So only DW_TIMEOUT and DW_DIVERGED can mean that the transaction takes effect.
 * Errors: those of dw_txn_prepare and dw_remote_open. */
DW_API int dw_commit_across(const dw_participant *, size_t count, const dw_across_options *, dw_across_result *);

/* Finishes the transactions between these engines that had no `remotes`, which a crash has interrupted. Call it after
 * opening them or after a promotion, while no dw_commit_across runs on them. Errors: as dw_prepared_commit, and
 * DW_INVALID if two engines are in the same cluster. */
DW_API int dw_recover_across(dw_engine *const *engines, size_t count);

#ifdef __cplusplus
}
#endif

#endif
