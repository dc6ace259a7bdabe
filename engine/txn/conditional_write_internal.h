/* The interface between the log leader (log_step.c) and the evaluation of conditional writes (conditional_write.c). */
#ifndef DW_EXACT_TURN_H
#define DW_EXACT_TURN_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

struct exact_turn {
  /* The leader sets these while it holds the engine's mutex. */
  struct request_list *group; /* in: the requests taken from the queue; out: the requests to log */
  struct wal_pos applied;
  dw_lsn written;             /* the last LSN in the log */
  uint64_t epoch, now_ns, wall_ns;

  struct request_list decided; /* not logged; each is answered once its `after` is committed, or at once if that is 0 */
  struct request_list later;   /* go back to the front of the queue until waits_for is applied */
  dw_lsn waits_for;
};

/* Returns true if the group has conditional writes, or if recent writes must be tracked. */
bool exact_concerns(const dw_engine *, const struct request_list *group);
void exact_decide(dw_engine *, struct exact_turn *); /* requires the log role; call it without the engine's mutex */

#endif
