/* Keeps a subscriber from getting twice what a commit publishes: keyspace events, and the messages of a script.
 *
 * Within one log, the position identifies an event. But a failover can drop commits, and a router then repeats the
 * unanswered ones at new positions. A subscriber is therefore disconnected unless the primary's log has the last commit
 * that it has heard of. What a new primary's commits publish waits until a probe has told where its epoch begins. */
#ifndef DW_ROUTER_COMMITS_H
#define DW_ROUTER_COMMITS_H

#include "replication/router/pubsub/subscription_state.h"

/* Call before reading the listeners, so that the state reflects the latest probes. */
void commits_follow_epochs(struct client *c);
/* The next three are for the message whose ID is in `l->id`. That is zeroed if the node's release gives it no ID. */
bool commits_await_probe(const struct client *c, const struct listener *l);
/* These return true if the client must get it. They may disconnect the client instead. */
bool commits_admit_event(struct client *c, const struct listener *l);
bool commits_admit_message(struct client *c, const struct listener *l);
void commits_forget_cluster(struct client *c);

#endif
