/* Serves a client of a sharded deployment. README.md explains the design.
 *
 * The client that owns the connection is the front. It parses requests and keeps the session, but has no links. For
 * each shard that it uses, it has a lane: a client of that shard's router, whose connection is only a buffer.
 *
 * These functions are for the rest of the router. Use them on the loop thread only. */
#ifndef DW_ROUTER_SHARDS_FRONT_H
#define DW_ROUTER_SHARDS_FRONT_H

#include "engine/collections/collection.h"
#include "replication/router/shards/plan.h"

struct client;
struct request;

/* front.c. The first two take an ordinary client of a cluster that has become a shard. */
bool front_may_begin(const struct client *);               /* false while it should first get replies on its own link */
void front_begin(struct client *);                         /* ends the client if it cannot become a front */
void front_classify(const struct cmd *, struct request *); /* after request_classify */
void front_run(struct client *);                           /* takes the place of forward_send */
bool front_subscribes(const struct client *);
size_t front_memory(const struct client *); /* of its lanes and of the replies that wait for their turn */
void front_close(struct client *);          /* ends its lanes; does nothing unless the client is a front */

/* lanes.c. All but the first take a lane. */
bool reply_redirects(const struct client *, const uint8_t *reply, size_t n); /* a node's own MOVED or CLUSTERDOWN */
void lane_classify(struct client *, struct request *);                       /* call when the request joins the queue */
void lane_parse_again(struct client *);
/* Gives the lane's router a script that only the router of another shard has. */
void lane_find_script(struct client *, struct slice digest);
/* For the DW.OUTCOME of a blocking command or a transaction. It points into the front, and may have no data. */
struct slice lane_outcome_key(struct client *);
bool lane_is_held_back(const struct client *);
/* True if the request must not be sent, because its slot is moving. lane_return_first then gives it back. */
bool lane_recalls(const struct client *, const struct request *);
void lane_return_first(struct client *); /* the first request must have no attempt in flight */
/* True if a write that follows the first request, and has its slot, may have run. */
bool lane_may_have_run_later(const struct client *);
/* Call when the reply to the first request is an error. Returns true if the lane no longer has that request. */
bool lane_take_error(struct client *, const uint8_t *error, size_t n);
void lane_add_to_reply(struct client *, const void *bytes, size_t n);
void lane_take_reply(struct client *, const uint8_t *reply, size_t n, bool from_node); /* for request_finish */

#endif
