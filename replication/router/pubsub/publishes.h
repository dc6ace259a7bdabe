/* Sends PUBLISH and SPUBLISH, and decides whether they can be repeated.
 *
 * A message has no token, because it is not logged. It has an ID instead, by which the subscribers' routers drop a
 * duplicate (resp/pubsub/message_id.h). A repeat may not reach other subscribers, so the router avoids one where it
 * can: it learns from a replaced primary which messages that node has published. */
#ifndef DW_ROUTER_PUBLISHES_H
#define DW_ROUTER_PUBLISHES_H

#include "wal/base/bytes.h"

struct client;
struct request;

/* Subscribers remember each publisher ID. A client therefore has one only while it has open requests, and there are no
 * more IDs than clients that publish at the same moment. It starts zeroed. */
struct publishers {
  struct buf unused; /* the IDs that no client has; there is room for all */
  size_t count;
  uint64_t clock; /* the last sequence or attempt number */
};

/* Sends the request with an ID on the current link. Returns false if the caller must send it without one. */
bool publishes_send(struct client *, struct request *, const uint8_t *command);
/* Call before sending an EXEC whose transaction publishes. A repeat of it then publishes the messages again. */
void publishes_number_transaction(struct client *, struct request *);
/* False if sending the request again could deliver its message twice. */
bool publishes_may_send(const struct client *, const struct request *);
void publishes_release_id(struct client *); /* call when it has no more requests */
/* Call when the node has refused the request at index `first`. It publishes nothing after a refusal. */
void publishes_refused(struct client *, size_t first);
/* Call before giving up the link to a replaced primary. Keeps the replies to PUBLISH, which the router then answers
 * itself. Returns false while more of them can be expected. */
bool publishes_settle(struct client *);

#endif
