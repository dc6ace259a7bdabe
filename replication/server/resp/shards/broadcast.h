/* Sends the messages of PUBLISH to the other shards. README.md has the rules. Each shard has its own thread and
 * connection, from the first message on, so a slow shard delays neither the publisher nor the others. */
#ifndef DW_RESP_SHARDS_BROADCAST_H
#define DW_RESP_SHARDS_BROADCAST_H

#include "replication/protocol/pubsub_item.h"

struct broadcast;
struct resp_loop;
struct resp_server;

struct broadcast *broadcast_create(struct resp_server *); /* NULL: out of memory */
void broadcast_free(struct broadcast *);                  /* call after the loops have ended; accepts NULL */

/* Queues a copy of a message for the other shards, and never blocks. On a follower, the message also goes to this
 * shard's primary, which sends it back. It then returns true, and the caller must not deliver the message. */
bool broadcast_publish(struct resp_loop *, const struct pubsub_item *, bool on_follower);
uint64_t
broadcast_dropped(struct broadcast *); /* counts a message once for each shard that has missed it; any thread */

#endif
