/* Gives a subscriber each keyspace event once, although several nodes may send it.
 *
 * Within one log, the position identifies an event. But a failover can drop commits, and a router then repeats the
 * unanswered ones at new positions. A subscriber is therefore disconnected unless the primary's log has the commit of
 * its last event. The events of a new primary wait until a probe has told where its epoch begins. */
#ifndef DW_ROUTER_EVENTS_H
#define DW_ROUTER_EVENTS_H

#include "replication/router/pubsub/subscription_state.h"

/* Call before reading the listeners, so that the state reflects the latest probes. */
void events_follow_epochs(struct client *c);
/* The next two are for an event whose ID is in `l->id`. That is zeroed if the node's release gives events no ID. */
bool events_await_probe(const struct client *c, const struct listener *l);
/* Returns true if the client must get the event. It may disconnect the client instead. */
bool events_admit(struct client *c, const struct listener *l);
void events_forget_cluster(struct client *c);

#endif
