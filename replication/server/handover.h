/* Hands the primary role to a follower before a clean shutdown, as `dabbawal switchover` does. Writes then pause for
 * tens of milliseconds instead of waiting for a failover.
 *
 * failover_run_heirs ranks the candidates by the coordinator's view of priority, health and pause state. The primary
 * tries each candidate that is streaming and lags by less than a second: it sends PING and then DW.PROMOTE HANDOVER
 * to the candidate's client address. If no candidate is ready or time runs out, the primary stops anyway and
 * automatic failover elects a successor. If a follower has no client address, the primary first waits until its last
 * writes have been shipped.
 *
 * With TLS, the primary authenticates with its node certificate. The PING detects a hung follower, which must not
 * find an old promotion command in its socket when it resumes. */
#ifndef DW_HANDOVER_H
#define DW_HANDOVER_H

#include "dabbawal.h"

struct dial_access;
struct failover_run;

/* Blocks for at most a few seconds, during which the node keeps serving clients. Does nothing unless the node is the
 * primary. */
void handover_before_stop(dw_engine *, struct failover_run *, const struct dial_access *, dw_log_fn, void *log_arg);

#endif
