/* Tells a restored cluster, which the router must follow, from a foreign cluster or a replaced primary. Does no I/O. */
#ifndef DW_ROUTER_RESTORE_H
#define DW_ROUTER_RESTORE_H

#include "replication/client/node_info.h"
#include "replication/router/balance.h"

#define RESTORE_WAIT_MS 3000u /* how long the router's own cluster must have been silent */

/* What a node says about itself. */
struct node_claim {
  char cluster[DW_CLUSTER_ID_BYTES];
  uint64_t epoch;
  uint64_t id; /* 0 if its release does not report it */
  bool is_primary, has_lease;
};

/* What the router knows about the node at one address. */
struct sighting {
  struct node_claim said;
  bool answers;   /* its last probe was answered */
  bool coexisted; /* it has answered for its cluster while the router's primary was working */
  bool accepted;  /* the operator has chosen it */
  /* A bit for each address whose node it has had, and for each that it has then removed, since `own` fell silent */
  uint64_t kept, removed;
};

/* It starts zeroed. */
struct restore_watch {
  struct sighting nodes[ROUTER_NODES];
  struct node_claim own; /* the router's last primary; `has_lease` if it had the lease at any time in its epoch */
  size_t own_node;
  uint64_t own_ms; /* when a node of that cluster last answered, in that epoch or a later one */
};

/* `removed_ids` lists the nodes that an operator has removed. Its data is NULL if the node does not report them. */
void restore_node_seen(struct restore_watch *, size_t node, const struct node_claim *, dw_bytes removed_ids,
                       uint64_t now_ms);
void restore_primary_seen(struct restore_watch *, size_t node, uint64_t now_ms); /* after restore_node_seen */
bool restore_own_is_gone(const struct restore_watch *, uint64_t now_ms);
/* True if the router must switch to `node`, which says that it is a primary. */
bool restore_detected(const struct restore_watch *, size_t node, uint64_t now_ms);
/* The operator says that the router's own cluster or epoch will not return. Returns NULL if restore_detected will
 * choose a primary at its next answer, and otherwise the reason why not. */
const char *restore_accept(struct restore_watch *, uint64_t now_ms);

#endif
