/* News (replication/protocol/pubsub_item.h) between a front end and its node. The node's loop only copies it, from one bounded queue to the
 * next: who listens, and how many, is the business of the front end's own threads.
 *
 *   primary:   herald_tell --> `told` --loop--> every shipper
 *   follower:  receiver --loop--> every shipper, and `heard` --wake--> herald_take
 *
 * Any thread. */
#ifndef DW_REPLICATION_HERALD_H
#define DW_REPLICATION_HERALD_H

#include "replication/protocol/pubsub_item.h"

struct node; /* engine_replication(). NULL is fine: an engine that is alone */

void herald_tell(struct node *, const struct news *); /* to the followers, if this is a primary; copied */
/* `wake` is called, with a lock held, when there is something to take. NULL: no more once this returns. */
void herald_listen(struct node *, void (*wake)(void *arg), void *arg);
struct buf herald_take(struct node *);  /* items; the caller frees them */
uint64_t herald_dropped(struct node *); /* how often a queue had no room for an item */

#endif
