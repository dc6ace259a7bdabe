/* Delivers Pub/Sub messages within a server (docs/guides/pubsub.md).
 *
 * A PUBLISH takes effect in order with the connection's other replies. The messages of an EXEC or a script take
 * effect after its commit. Both go through delivery_publish, which sends each message two ways:
 *
 *   channels.h -> each subscriber's loop -> its output buffer
 *   pubsub_relay.h -> each follower -> its first loop -> its channels.h
 *
 * A shard also sends it to the other shards (shards/broadcast.h).
 *
 * The node itself publishes on +switch-master. While a loop has subscribers, its timer checks for a new primary.
 *
 * A subscriber either receives every message or is disconnected. It is disconnected if more than UNREAD_MAX bytes
 * wait for it, if a quarter of that waits for a minute, if --client-memory has no space for its messages, or if its
 * user is no longer allowed all of its subscriptions. A node that cannot follow until an operator acts disconnects
 * all subscribers except those of Sentinel's channels. */
#ifndef DW_RESP_PUBSUB_DELIVERY_H
#define DW_RESP_PUBSUB_DELIVERY_H

#include "replication/server/resp/command.h"
#include "replication/server/resp/pubsub/channels.h"

struct conn;
struct job;
struct resp_loop;
struct resp_metrics;
struct resp_server;

int delivery_start(struct resp_server *); /* call after creating the loops; DW_OK or DW_NO_MEMORY */
void delivery_stop(struct resp_server *); /* call before stopping the loops */
void delivery_metrics(struct resp_server *, struct resp_metrics *);

bool is_sentinel_channel(const uint8_t *channel,
                         size_t n); /* true for Sentinel's channels, where only the node may publish */

/* Runs "DW.ROUTED id PUBLISH channel message", or the same with SPUBLISH. */
enum handled publish_with_id(struct conn *, const struct cmd *);
/* Call inside MULTI. Returns false unless the command is "DW.ROUTED id EXEC". */
bool take_transaction_id(struct conn *, const struct cmd *);
/* Collects the messages of a transaction that an earlier attempt has committed. DW_OK or DW_NO_MEMORY. */
int repeat_transaction_messages(struct job *);

/* Call the following functions on the connection's loop. */
/* Ends its subscriptions to the sharded channels whose slots this shard does not serve, and tells the client. */
void unsubscribe_moved_channels(struct conn *);
/* Returns the number of matching subscriptions on this node. */
size_t delivery_publish(struct conn *, const struct pubsub_item *, const struct message_id *);
/* Call after it has committed. `token_lsn` is the LSN of that commit, or 0 if the job has no token. */
void delivery_publish_job(struct conn *, const struct job *, dw_lsn token_lsn);
/* Call if it may have committed. Its messages are not published, so the routers disconnect their subscribers. */
void delivery_abandon_job(const struct job *);
void delivery_open_backlog(struct resp_server *);                   /* call when a router connects */
void delivery_subscribed(struct conn *, const struct topic_name *); /* call after adding a new subscription */
void delivery_note_unsent(struct conn *);                           /* call after writing to a listener's socket */
/* Makes the connection's replies wait until the listeners' sockets have all messages so far. */
void delivery_hold_replies(struct conn *);
bool delivery_holds_replies(struct conn *); /* if so, the loop is woken when that may have changed */
void delivery_flushed(struct resp_loop *);  /* call after writing to the loop's sockets */
void delivery_answer_mark(struct conn *);   /* runs "DW.ROUTED 0 MARK" */
/* True if a router must send its PUBLISH again, because this node is not the primary or has refused an earlier request.
 */
bool delivery_refuses(const struct conn *);
int delivery_join(struct conn *);     /* creates its subscriber if it has none; DW_OK or DW_NO_MEMORY */
void delivery_leave(struct conn *);   /* frees the subscriber; for the last UNSUBSCRIBE, RESET and disconnection */
bool delivery_collect(struct conn *); /* moves its inbox to the output buffer; false: the connection was closed */
void delivery_after_publish(
    struct conn *);                    /* call after it has published; a former primary closes it after its replies */
void delivery_run(struct resp_loop *); /* call after a wake-up; delivers the waiting messages */

/* Call these around appending a message of at most `bytes` that answers no command. CLIENT REPLY does not suppress it.
 * False: there is no memory for it. */
bool delivery_begin_push(struct conn *, size_t bytes);
void delivery_end_push(struct conn *);
/* Closes a connection on purpose. A router is told so, because it would reconnect. */
void delivery_disconnect(struct conn *);
void delivery_disconnect_slow(struct conn *); /* closes a connection that would lose a message, and logs that */
/* The loop's timer runs while there have been more calls of the first function than of the second. */
void delivery_watch(struct resp_loop *);
void delivery_unwatch(struct resp_loop *);

#endif
