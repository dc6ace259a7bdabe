/* The public dw_remote: a connection, and the commands that it has queued for the next transaction. */
#ifndef DW_TWO_PHASE_REMOTE_PART_H
#define DW_TWO_PHASE_REMOTE_PART_H

#include "replication/two_phase/remote.h"

struct dw_remote {
  struct remote connection;
  uint32_t timeout_ms;
  struct buf queued;
  size_t queued_count;
  bool selects;        /* a queued command changes the database */
  bool incomplete;     /* dw_remote_queue has failed, so the part must not commit */
  uint64_t watched_on; /* the number of the connection that got the first WATCH, or 0 */
  char strings[];
};

/* Connects, and tries again until the deadline while the cluster may be in a failover. */
int remote_part_connect(dw_remote *, uint64_t deadline_ms);
/* Both need an open connection. On the decider, they also update its `gap_epoch`, in the same round trip. */
int remote_part_send_prepare(dw_remote *, const dw_token *id, const dw_prepare_options *);
int remote_part_receive_prepare(dw_remote *, bool is_decider, uint64_t deadline_ms);

#endif
