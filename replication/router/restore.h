/* Tells a restored cluster, which the router must follow, from a foreign cluster or a replaced primary. Does no I/O. */
#ifndef DW_ROUTER_RESTORE_H
#define DW_ROUTER_RESTORE_H

#include "replication/client/node_info.h"
#include "replication/router/balance.h"

#define RESTORE_WAIT_MS 3000u /* how long the router's own cluster must have been silent */

/* What the node at one address has said about itself. */
struct sighting {
  char cluster[DW_CLUSTER_ID_BYTES];
  uint64_t epoch;
  bool answers;   /* its last probe was answered */
  bool coexisted; /* it has answered for `cluster` while the router's primary was working */
};

/* It starts zeroed. */
struct restore_watch {
  struct sighting nodes[ROUTER_NODES];
  struct sighting own; /* the router's last primary, when it last answered as such */
  size_t own_node;
  uint64_t own_ms; /* when a node of that cluster last answered, in that epoch or a later one */
};

void restore_node_seen(struct restore_watch *, size_t node, const char *cluster, uint64_t epoch, uint64_t now_ms);
void restore_primary_seen(struct restore_watch *, size_t node, uint64_t now_ms); /* after restore_node_seen */
bool restore_own_is_gone(const struct restore_watch *, uint64_t now_ms);
/* True if the router must switch to `node`, which says that it is a primary. */
bool restore_detected(const struct restore_watch *, size_t node, uint64_t now_ms);

#endif
