/* Relays audit log anchors (replication/protocol/audit_anchor.h) to the primary's daemon.
 *
 * Each node collects anchors from its own daemon (anchors_add_pending) and from its followers (anchors_received). A
 * follower sends them upstream at each tick (anchors_pump). On the primary, the daemon collects them (anchors_take).
 *
 * Anchors are not acknowledged. Those that cannot be sent are dropped, because nodes resend them. */
#ifndef DW_NODE_AUDIT_ANCHOR_RELAY_H
#define DW_NODE_AUDIT_ANCHOR_RELAY_H

#include "replication/protocol/audit_anchor.h"

struct node; /* See engine_replication(). */

/* Any thread. */
void anchors_add_pending(struct node *, const struct anchor *);
void anchors_take(struct node *, struct anchors *);

/* Loop thread. */
void anchors_received(struct node *, const uint8_t *encoded, uint32_t count);
void anchors_pump(struct node *);

#endif
