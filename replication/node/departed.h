/* Passes the nodes that have held the data and are not connected from each node to its followers. Before a cluster's
 * first erasure its log has no roster, so a newer node could not learn of them otherwise. Transport thread only. */
#ifndef DW_NODE_DEPARTED_H
#define DW_NODE_DEPARTED_H

#include "replication/node/node.h"

void departed_heard(struct node *, const struct roster *);
/* Sends the members and the departed nodes to all followers, if the members have changed or more nodes have left. */
void departed_tell_all(struct node *, bool members_changed);
void departed_tick(struct node *); /* the same if the roster has changed */
void departed_tell(struct peer *); /* the same for a new connection */

#endif
