/* See resolution.h. */
#include "replication/two_phase/resolution.h"

#include <string.h>

bool resolution_question(const dw_prepared *p, struct prepared_step *question) {
  const bool prepared = p->state == DW_TXN_PREPARED;
  *question = (struct prepared_step){.action = prepared ? PREPARED_DECISION : PREPARED_CONFIRM,
                                     .id = p->id,
                                     .flags = p->flags & DW_PREPARED_ACCEPT_RISK,
                                     .participant = p->participant,
                                     .predates_gap = prepared && p->predates_gap};
  memcpy(question->decider, p->decider, sizeof question->decider);
  if (!p->decider[0] || (p->participant && !p->remotes[0])) return false;
  /* The decider may have forgotten a commit that the original of a restored cluster has confirmed. */
  if (prepared) return !p->restored && p->age_ms >= RESOLUTION_AFTER_MS;
  return p->state == DW_TXN_COMMITTED && p->participant;
}

bool resolution_step(const struct prepared_step *answered, struct prepared_step *step) {
  const dw_txn_state state = answered->state;
  *step = (struct prepared_step){.action = answered->action == PREPARED_CONFIRM ? PREPARED_FORGET
                                           : state == DW_TXN_COMMITTED          ? PREPARED_COMMIT
                                                                                : PREPARED_ABORT,
                                 .id = answered->id,
                                 .flags = answered->flags};
  /* This cluster may have committed and confirmed in the part of its history that is lost. */
  if (answered->predates_gap && state == DW_TXN_FORGOTTEN) return false;
  return answered->participant && state != DW_TXN_UNKNOWN && state != DW_TXN_PREPARED;
}
