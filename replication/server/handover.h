/* A primary that is told to stop lets a follower take over first: the same handover as `dabbawal switchover`, asked for
 * by the primary itself, so that writes wait for tens of milliseconds and not for a failover.
 *
 *   signal --> failover_run_heirs: who may lead, the best first (the coordinator's view: priority, health, pause)
 *          --> each that streams and lags by less than a second: PING, then DW.PROMOTE HANDOVER at its client address
 *          --> it is primary: stop. Nobody is ready, or the time is over: stop all the same, the coordinator finds one
 *
 * With TLS the node's own certificate is its log-in there. The PING is for a node that hangs: it must not find an order in its socket when it wakes.
 */
#ifndef DW_CMD_HANDOVER_H
#define DW_CMD_HANDOVER_H

#include "dabbawal.h"

struct dial_access;
struct failover_run;

/* Takes a few seconds at most. The node serves on meanwhile; nothing happens on one that does not lead. */
void handover_before_stop(dw_engine *, struct failover_run *, const struct dial_access *, dw_log_fn, void *log_arg);

#endif
