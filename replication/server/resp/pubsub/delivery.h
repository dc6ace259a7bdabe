/* The way of published messages through a server (docs/guides/pubsub.md).
 *
 *   PUBLISH, in its turn among the connection's replies --\                 /--> channels.h --> each subscriber's loop --> output
 *   a job's news (EXEC, scripts), once it is committed ----+-- post_publish
 *                                                                           \--> pubsub_relay.h --> followers, their first loop, channels.h
 *
 * One channel has the node's own news: +switch-master. Each loop looks for another primary by its timer, while anybody there listens.
 *
 * A subscriber hears all or is disconnected: when more than UNREAD_MAX wait for it, a quarter of that for a minute, or more than
 * --client-memory has room for. So is one who may not hear all of it any more. A node that cannot follow until an operator acts
 * disconnects all subscribers except those of Sentinel's channels. */
#ifndef DW_RESP_POST_H
#define DW_RESP_POST_H

#include "replication/server/resp/pubsub/channels.h"

struct conn;
struct resp_loop;
struct resp_metrics;
struct resp_server;

int post_start(struct resp_server *); /* its loops are there. DW_NO_MEMORY */
void post_stop(struct resp_server *); /* before they end */
void post_metrics(struct resp_server *, struct resp_metrics *);

bool post_is_sentinels(const uint8_t *channel, size_t n); /* only the node itself publishes there */

/* Any thread. One message, or items of pubsub_item.h. Return for how many subscriptions of this node they are. */
size_t post_publish(struct resp_server *, const struct news *);
size_t post_publish_all(struct resp_server *, const struct buf *items);

/* The connection's loop. */
int post_join(struct conn *);     /* it has a subscriber from here on. DW_NO_MEMORY */
void post_leave(struct conn *);   /* and none from here on: its last UNSUBSCRIBE, RESET, or it is gone */
bool post_collect(struct conn *); /* its inbox goes into the output buffer. False: it is disconnected */
void post_published(struct conn *);    /* at a former primary it is closed after its replies */
void post_deliver(struct resp_loop *); /* after a wake-up */

#endif
