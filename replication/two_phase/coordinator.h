/* Decides the steps of one transaction over several clusters. It does no I/O. The driver sends each request that
 * coordinator_next gives, and reports exactly one answer for it: DW_TIMEOUT or DW_IO if none came. */
#ifndef DW_TWO_PHASE_COORDINATOR_H
#define DW_TWO_PHASE_COORDINATOR_H

#include <stdbool.h>

#include "dabbawal_prepared.h"

#define COORDINATOR_RETRY_MS 100u

enum coordinator_phase {
  COORDINATOR_PREPARE, /* on all participants */
  COORDINATOR_DECIDE,  /* a commit on participant 0 */
  COORDINATOR_COMMIT,  /* on the others */
  COORDINATOR_CONFIRM, /* the request goes to participant 0, and confirms the participant that it names */
  COORDINATOR_ABORT,
  COORDINATOR_DONE
};

struct coordinator {
  enum coordinator_phase phase; /* the kind of all requests; it changes only while none is in flight */
  dw_txn_state state;           /* the outcome as far as it is known */
  int rc;                       /* the result of dw_commit_across */
  uint64_t deadline_ms;         /* of the phase */
  uint64_t retry_ms;            /* no request is repeated before this time */
  /* The rest is private. The sets have one bit for each participant. */
  uint64_t all, unsent, in_flight, failed, may_be_prepared;
  uint32_t timeout_ms;
  bool confirms;
};

/* `confirms` is true if the participants cannot reach participant 0, so that the caller confirms their commits. */
void coordinator_init(struct coordinator *, uint32_t participants, bool confirms, uint32_t timeout_ms, uint64_t now_ms);
/* Returns false if there is nothing to send now: wait for an answer or, if none is outstanding, until retry_ms. */
bool coordinator_next(struct coordinator *, uint64_t now_ms, uint32_t *participant);
/* Gives the answer to report for a prepare that the decider has accepted. It takes the decider's dw_history.gap_epoch
 * from before any prepare was sent, and from after this one. */
int coordinator_check_decider(uint64_t gap_before, uint64_t gap_after);
/* Returns true if the message of this answer is the best explanation of the coordinator's `rc` so far. */
bool coordinator_answer(struct coordinator *, uint64_t now_ms, uint32_t participant, int rc);

#endif
