/* Anchors (replication/protocol/audit_anchor.h) on their way to the primary's daemon.
 *
 *   a daemon's own --anchors_tell--> the node's --a follower's tick--> upstream, and that node's
 *   those of followers ------------>            --anchors_take-------> the primary's daemon
 *
 * Nothing is acknowledged, and what can't be sent is dropped: they are told again. */
#ifndef DW_REPLICATION_NODE_ANCHORS_H
#define DW_REPLICATION_NODE_ANCHORS_H

#include "replication/protocol/audit_anchor.h"

struct node; /* engine_replication() */

/* Any thread. */
void anchors_tell(struct node *, const struct anchor *);
void anchors_take(struct node *, struct anchors *);

/* Loop thread. */
void anchors_heard(struct node *, const uint8_t *encoded, uint32_t count);
void anchors_pump(struct node *);

#endif
