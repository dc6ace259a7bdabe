/* What the log leader (log_step.c) and the deciding of exact writes (conditional_write.c) hand each other. */
#ifndef DW_EXACT_TURN_H
#define DW_EXACT_TURN_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

struct exact_turn {
  /* set by the leader, under mu */
  struct request_list *group; /* in: all that were taken; out: those to be logged */
  struct wal_pos applied;
  dw_lsn written;             /* the log's end */
  uint64_t epoch, now_ns, wall_ns;

  struct request_list decided; /* nothing is logged of them; `after` says when they may be answered, 0: now */
  struct request_list later;   /* back into the queue, in front of it, until waits_for is applied */
  dw_lsn waits_for;
};

/* Has the leader anything to decide or to note? */
bool exact_concerns(const dw_engine *, const struct request_list *group);
void exact_decide(dw_engine *, struct exact_turn *); /* the log role's, without mu */

#endif
