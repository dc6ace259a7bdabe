/* Disconnects a subscriber that may have missed something. A node that has been the primary owes its listener a proof
 * that all its messages have arrived: a mark that it answers as a follower, or a clean end of a connection that
 * passes no proxy. The mark must have been sent after the router learned of the node's epoch, because its answer can be
 * late. A node reports what a new listener has missed (gap_report.h), and from which position on it has the standby
 * events.
 *
 * A new listener names the node's process that last had all its subscriptions. Any other process has started since, and
 * sends all that it has kept. Otherwise the node goes by an age, which a delay can falsify, so anything older that a
 * primary has published counts as a gap. */
#ifndef DW_ROUTER_GAPS_H
#define DW_ROUTER_GAPS_H

#include "replication/router/pubsub/subscription_state.h"

/* `kinds` is a set of enum missed. As with Redis, the end of the connection tells the client of the gap. */
void gaps_close_if_missed(struct client *c, unsigned kinds);
/* Takes any simple string before the first mark. One of them may be the reply to DW.ROUTED ADDRESSES. */
void gaps_take_addresses(struct listener *l, dw_bytes reply);
/* Makes a node owe a proof while the probes find it to be a primary. */
void gaps_note_role(struct listener *l, const struct node_facts *n);
void gaps_check_end(struct client *c, const struct listener *l);
/* Call before using the events or the position of a node that has taken the place of the primary. */
void gaps_check_standby(struct client *c, const struct listener *l);
/* True if a node other than this one may yet turn out to have lost earlier messages. */
bool gaps_await_proof(const struct client *c, int node);
/* A primary that has come and gone without a listener cannot report what was missed. `primary` may be NULL. */
void gaps_check_succession(struct client *c, const struct listener *primary);
/* A new primary must have published all classes of events that the last one did, from the client's position on. Both
 * must be of a release that reports them. */
void gaps_check_classes(struct client *c);
/* `position` is 0 unless the node has answered as the primary. `answering`: the mark ends the answer to a request. */
void gaps_take_mark(struct client *c, int node, uint64_t position, bool answering);

#endif
