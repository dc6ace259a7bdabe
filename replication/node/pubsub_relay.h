/* Passes Pub/Sub messages (replication/protocol/pubsub_item.h) between a front end and its node. The node's loop
 * only copies messages between bounded queues. The front end's threads deliver them to subscribers.
 *
 *   primary:   pubsub_relay_publish --> `told` queue --loop--> every shipper
 *   follower:  receiver --loop--> every shipper, and the `heard` queue --wake--> pubsub_relay_take
 *
 * All functions may be called from any thread. */
#ifndef DW_NODE_PUBSUB_RELAY_H
#define DW_NODE_PUBSUB_RELAY_H

#include "replication/protocol/pubsub_item.h"

struct node; /* See engine_replication(). May be NULL for an engine without replication. */

void pubsub_relay_publish(
    struct node *, const struct pubsub_item *); /* On a primary, queues a copy of the message for the followers. */
/* Sets the callback that signals new messages. It is called with a lock held. Pass NULL to remove it; it is not
 * called after that returns. */
void pubsub_relay_listen(struct node *, void (*wake)(void *arg), void *arg);
struct buf pubsub_relay_take(struct node *);  /* Returns the queued items. The caller frees the buffer. */
uint64_t pubsub_relay_dropped(struct node *); /* Returns the number of items dropped because a queue was full. */

#endif
