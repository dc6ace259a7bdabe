/* Connects keyspace notifications (key_events.h) and client-side caching (tracking.h) to the commits that the node
 * applies. While neither is in use, the engine reports no commits. */
#ifndef DW_RESP_NOTIFY_NOTIFY_H
#define DW_RESP_NOTIFY_NOTIFY_H

#include <stdint.h>

struct notifications;
struct resp_server;

int notifications_start(struct resp_server *); /* call after delivery_start; DW_OK or DW_NO_MEMORY */
void notifications_stop(
    struct resp_server *); /* call before stopping the loops; accepts a server that could not start */
void notifications_free(struct resp_server *); /* call after the loops have ended; likewise */
void notifications_tune(
    struct resp_server *); /* call after the server's options have changed, from one thread at a time */
uint64_t notifications_gaps(const struct resp_server *); /* how often events were lost; any thread */

/* For routers: a number that differs after each start and is never 0, the classes of events that are published, and
 * the position (pubsub/message_id.h) at which one was last added. */
uint64_t notifications_process(const struct resp_server *);
uint32_t notifications_classes(const struct resp_server *);
uint64_t notifications_from(const struct resp_server *);

#endif
