/* Keeps a client's Pub/Sub subscriptions across changes of the primary.
 *
 * Besides its links, a subscriber has a listener connection to every node that could become the primary. A node sends
 * a listener only the messages that originate there (DW.ROUTED LISTENS), so each message arrives once, even before the
 * router knows of a new primary. One listener at a time is relayed. Before another takes over, a mark (a request that
 * is answered after all earlier messages) drains the first, which keeps the messages in order.
 *
 * After a crash, a node sends a listener what it may have missed (DW.ROUTED RESUMES, resp/pubsub/recovery.h). Keyspace
 * events have positions, by which the router drops those that the former primary has sent (commits.h).
 *
 * The client is disconnected if a gap cannot be excluded (gaps.h).
 *
 * The primary answers the client's commands. What it confirms is recorded, and repeated on the other listeners. */
#ifndef DW_ROUTER_SUBSCRIPTIONS_H
#define DW_ROUTER_SUBSCRIPTIONS_H

#include <stdbool.h>
#include <stddef.h>

struct client;
struct cmd;
struct subscriptions;

bool subscriptions_exist(const struct client *);
bool subscriptions_match(const struct client *, const struct cmd *publish);
/* A node sends a client its own message before the reply to its next command. Call this after answering a request that
 * has published such a message. subscriptions_await_messages is then true until the message has been relayed. */
void subscriptions_await_echo(struct client *);
/* Keeps listeners open even without subscriptions, so that CLIENT TRACKING REDIRECT finds the client on any node. */
void subscriptions_await_redirects(struct client *);
/* Works on the first request, whose route is TO_LISTENER. Returns true if it has been answered. */
bool subscriptions_answer(struct client *);

/* These require that client.subscriptions is not NULL. */
void subscriptions_run(struct client *); /* opens listeners and relays their messages */
bool subscriptions_await_messages(struct client *);
/* True until the node has answered on a new listener. Until then, it counts the listener towards --max-clients. */
bool subscriptions_connecting(const struct client *, int node);
void subscriptions_send_setting(struct client *, const void *command, size_t n);
void subscriptions_forget_cluster(struct client *); /* closes the listeners, and keeps the subscriptions */
/* The client `to` must have none. With the first, it must have the same router. */
void subscriptions_move(struct client *to, struct client *from);
void subscriptions_copy(struct client *to, const struct client *from);
void subscriptions_trim(struct client *);
size_t subscriptions_memory(const struct client *);

void subscriptions_close(struct client *);

#endif
