/* The numbers that a node uses to decide whether writes and promotions have enough nodes. They supplement dw_status,
 * so that a tool can work out the effect of stopping a node. */
#ifndef DW_HEALTH_QUORUM_REPORT_H
#define DW_HEALTH_QUORUM_REPORT_H

#include "replication/membership/peer_ids.h"

struct quorum_report {
  uint32_t promises;  /* Promises needed to promote this node, including its own. 0 if the report has not been computed
                         yet. */
  uint32_t sync_acks; /* The most followers that a recent sync write waited for (engine/commit/recent_acks.h). */
  uint64_t ack_timeout_ms;
  uint64_t version;                    /* Of the membership record; 0 if there is none. */
  uint64_t version_ns, version_age_ms; /* When this node first had that version, and how long ago that was. */
  bool votes;                          /* This node is a voter of the record. */
  uint32_t count; /* The number of other members, or without a record, of other addresses in `peers`. */
  struct quorum_peer {
    char address[DW_ADDRESS_BYTES];
    uint64_t node_id;     /* For a voter of the record, its id. Otherwise the node that last answered here, or 0. */
    uint64_t replaced_by; /* The id of another node, or data directory, that answers at a voter's address; or 0. */
    bool learner;
  } peer[PEER_IDS_MAX];
};

/* Copies the report as of the node's last tick. May be called from any thread. */
void quorum_report_get(dw_engine *, struct quorum_report *);

#endif
