/* Tracks the coordinator's health from its answers, and logs one line when a problem starts and one when it ends. It
 * distinguishes two problems: the coordinator is unreachable, or it answers but rejects writes. In the second case
 * the primary can still renew its lease, but no node can take over. No I/O and no locking. */
#ifndef DW_FAILOVER_COORDINATOR_HEALTH_H
#define DW_FAILOVER_COORDINATOR_HEALTH_H

#include "dabbawal.h"
#include "replication/failover/coordinator.h"
#include "replication/failover/machine.h"

struct coordinator_health {
  dw_log_fn log; /* may be NULL */
  void *log_arg;
  bool heard;   /* the coordinator has answered at least once */
  bool silent;  /* the coordinator is unreachable */
  int no_write; /* the error with which writes are rejected; DW_OK if they are accepted */
  int doubt;    /* error of the last write; the next answer shows whether only writes fail */
  char doubt_why[300];
  bool said_history, said_size, said_version;
  struct coord_survey survey;
};

/* Records the result of a request. `rc` and `why` are as in struct failover_answer. */
void coordinator_health_record(struct coordinator_health *, enum failover_action_kind, int rc, const char *why);
void coordinator_health_surveyed(struct coordinator_health *, const struct coord_survey *);
/* Overwrites the report's health fields. The failover machine's own values change with every answer. */
void coordinator_health_report(const struct coordinator_health *, struct failover_report *);

#endif
