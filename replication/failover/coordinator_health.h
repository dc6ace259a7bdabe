/* How the coordinator does, from what it answers: one line of log at each end of a trouble, and a state that stays
 * while it lasts. Two troubles are told apart: it does not answer, and it answers but takes no writes - then renewals
 * go on and a primary keeps its lease, but nobody can take over. Pure.
 */
#ifndef DW_CMD_FAILOVER_HEALTH_H
#define DW_CMD_FAILOVER_HEALTH_H

#include "dabbawal.h"
#include "replication/failover/coordinator.h"
#include "replication/failover/machine.h"

struct failover_health {
  dw_log_fn log; /* NULL: nobody */
  void *log_arg;
  bool heard;   /* it has answered once */
  bool silent;  /* it does not answer */
  int no_write; /* it takes no writes, for this reason; DW_OK: it does */
  int doubt;    /* a write failed for this reason: the next answer tells whether only writes do */
  char doubt_why[300];
  bool said_history, said_size, said_version;
  struct coord_survey survey;
};

/* A request of this kind was answered, or has failed: as in struct failover_answer. */
void failover_health_heard(struct failover_health *, enum failover_action_kind, int rc, const char *why);
void failover_health_surveyed(struct failover_health *, const struct coord_survey *);
/* Puts it in place of the machine's own view, which changes with each answer. */
void failover_health_report(const struct failover_health *, struct failover_report *);

#endif
