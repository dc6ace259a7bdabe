/* A daemon's part of the handover before a clean shutdown (coordinated_hand_over). A follower of an older release does
 * not understand the request on its replication port, so the daemon sends DW.PROMOTE HANDOVER to its client address.
 * With TLS, the primary authenticates with its node certificate. */
#ifndef DW_HANDOVER_H
#define DW_HANDOVER_H

#include "dabbawal.h"

struct dial_access;
struct failover_run;

/* Blocks for at most a few seconds, during which the node keeps serving clients. Does nothing unless the node is the
 * primary. */
void handover_before_stop(dw_engine *, struct failover_run *, const struct dial_access *, dw_log_fn, void *log_arg);

#endif
