/* Prepared transactions, for the rest of the engine and for replication. engine/prepared/README.md has the
 * design. Every step is a conditional write, and needs data format 2 (engine_format_ahead). */
#ifndef DW_ENGINE_PREPARED_PREPARED_H
#define DW_ENGINE_PREPARED_PREPARED_H

#include "dabbawal_prepared.h"
#include "engine/conditional/conditional_write.h"

/* ---- preparing ------------------------------------------------------------------------------------- */

/* Returns DW_INVALID for a bad id or bad options, which may be NULL. Any thread may call it. */
int prepare_check(const dw_token *id, const dw_prepare_options *);

/* Call this first in a decide function, and return its error. The write is then prepared instead of committed: its own
 * operations and those of `out` are stored, and their keys are locked together with all keys that the function reads or
 * checks through the view. The arguments must stay valid until the write completes. The write has the results of
 * dw_txn_prepare. If the function returns an error, nothing is prepared. */
int write_view_prepare(struct write_view *, const dw_token *id, const dw_prepare_options *);
/* Returns true if `allows` accepts each key and range that such a write has read so far, and would therefore lock. */
bool prepare_reads_only(struct write_view *, bool (*allows)(const void *arg, const dw_lock *), const void *arg);

/* ---- the later steps ------------------------------------------------------------------------------- */

enum prepared_action { PREPARED_COMMIT, PREPARED_ABORT, PREPARED_DECISION, PREPARED_CONFIRM, PREPARED_FORGET };

/* The arguments of the public function with the action's name. */
struct prepared_step {
  enum prepared_action action;
  dw_token id;
  unsigned flags;
  char decider[DW_CLUSTER_ID_BYTES];
  uint32_t participant;
  bool predates_gap;     /* only for the asker of a question: as in its dw_prepared */
  bool discards;         /* only for an abort: see prepared_discard */
  write_decide_fn check; /* may be NULL. It runs first, with the step as its argument, and its error refuses the step */
  dw_txn_state state;    /* the result; valid once the write has completed with DW_OK */
  bool has_scanned;      /* private: it has scanned for expired outcomes, from `expired_from` on */
  dw_token expired_from;
};
/* A write_decide_fn whose argument is a step, which it also checks. The write must have no other operations. Submit it
 * with PRIORITY_EXEMPT, so that overload cannot refuse it. If it is the write's own decide function, and not
 * called by another one, the write overtakes those of its stream that wait for a lock. */
int prepared_step_decide(void *step, struct write_view *, dw_batch *out);

/* Drops a prepared transaction like a forced abort. If it began before a gap, it may have committed in the lost
 * history, so its outcome stays unknown. Blocks, and has the errors of dw_prepared_abort. */
int prepared_discard(dw_engine *, const dw_token *id);

/* ---- reading; any thread, on any node -------------------------------------------------------------- */

/* Calls `fn` for each entry of dw_prepared_list until it returns an error. Without read options, it costs nothing until
 * the first prepare. */
int prepared_each(dw_engine *, const dw_read_options *, int (*fn)(void *arg, const dw_prepared *), void *arg);

/* Makes dw_txn_prepare call `wake` after its write, for whatever resolves transactions in the background. */
void prepared_on_prepare(dw_engine *, void (*wake)(dw_engine *));

/* ---- for decide functions -------------------------------------------------------------------------- */

/* Gets the id of the user who prepared the transaction. Returns DW_NOT_FOUND unless dw_prepared_list would list it. */
int prepared_owner(struct write_view *, const dw_token *id, uint32_t *user_id);

#endif
