/* What a node counts with when it asks whether writes and promotions have enough nodes: beside dw_status, which has no
 * room for it. With it somebody else can work out what would be if a node were gone. */
#ifndef DW_REPLICATION_QUORUM_REPORT_H
#define DW_REPLICATION_QUORUM_REPORT_H

#include "replication/membership/peer_ids.h"

struct quorum_report {
  uint32_t promises;  /* that its promotion needs, its own among them; 0: it has not looked yet, and nothing is known */
  uint32_t sync_acks; /* the most followers that writes in mode sync have waited for of late (engine/commit/recent_acks.h) */
  uint64_t ack_timeout_ms;
  uint32_t count; /* addresses in `peers`, without its own */
  struct {
    char address[DW_ADDRESS_BYTES];
    uint64_t node_id; /* who answered there last; 0: nobody ever has */
  } peer[PEER_IDS_MAX];
};

void quorum_report_get(dw_engine *, struct quorum_report *); /* any thread; as of the node's last tick */

#endif
