/* Determines whether another node could be promoted if the primary failed now. It is evaluated continuously, so that
 * operators are warned in advance. No I/O.
 *
 * A promotion needs promotion_need() promises. Neither an unavailable node nor the failed primary gives one. The new
 * primary has every write that was acknowledged by enough followers to include one of the nodes that promise. An
 * individual write may wait for fewer followers, whatever the nodes' settings are; the result mentions this.
 */
#ifndef DW_ELECTION_FAILOVER_READINESS_H
#define DW_ELECTION_FAILOVER_READINESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dabbawal.h"

#define READINESS_TEXT_BYTES 400u

/* One for each other voter, or without a membership record, for each address in `peers`. */
struct failover_readiness_peer {
  const char *address;
  uint64_t node_id; /* the node at this address; 0 if none has ever answered */
  bool self;        /* the address leads to this node, which does not know it as its own */
  bool primary;
  bool replaced;    /* another node answers at this voter's address */
  bool there;       /* connected, and has data */
  const char *name; /* NULL: it has none, or it is not known */
};

struct failover_readiness_input {
  const struct failover_readiness_peer *peer;
  size_t peers;
  bool recorded;  /* the peers come from a membership record */
  bool no_vote;   /* this node is not one of the voters */
  bool follower;  /* this node gives a promise itself, if it is a voter */
  bool blind;     /* no primary is telling this follower which nodes are available */
  size_t need;    /* promises needed, unless `by_region` */
  bool by_region; /* the available voters are enough because of their regions (voters_outnumber_by_region) */
  uint32_t
      sync_acks; /* most acknowledgements that a sync write waits for, by node or per-write settings; 0 if none waits */
  uint32_t least_acks; /* fewest acknowledgements that a write waits for; 0 if some do not wait */
};

struct failover_readiness {
  enum { READINESS_NO_PEERS, READINESS_UNKNOWN, READINESS_NOT_READY, READINESS_READY } state;
  char text[READINESS_TEXT_BYTES]; /* begins with "ready", or gives the obstacle */
  bool one_voter;                  /* with READINESS_NO_PEERS: the cause is the membership record */
  bool may_lose; /* with READINESS_READY: some writes wait for too few followers to survive a failover */
};

/* Copies the result of a running engine. Without replication, its text is "". Any thread. See node/status/. */
void failover_readiness_get(dw_engine *, struct failover_readiness *);

void failover_readiness_check(const struct failover_readiness_input *, struct failover_readiness *);

#endif
