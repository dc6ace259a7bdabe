/* See publishes.h. */
#include "replication/router/pubsub/publishes.h"

#include <stdlib.h>

#include "replication/router/client.h"

void publishes_refused(struct client *c, size_t first) {
  if (!c->router->v.nodes[c->node].takes_listeners) return; /* one release added both */
  for (size_t i = first; i < c->sent; i++)
    if (request_at(c, i)->publishes) request_at(c, i)->attempts.in_flight = false;
}

/* The link's input stays in place, because the replies to other requests must not reach the client. */
bool publishes_settle(struct client *c) {
  struct link *l = c->links[c->node];
  const struct buf *in = &l->wire.in;
  size_t end = c->sent, i = c->head;
  while (end != c->head && !request_at(c, end - 1)->publishes) end--;
  if (i == end) return true;
  struct reply_scan scan = {0};
  struct scanned_reply reply;
  size_t own = l->setup + l->replayed + request_at(c, i)->prefix; /* replies to the router's commands */
  for (size_t at = 0; at < in->len && reply_scan(&scan, &node_replies, in->data + at, in->len - at, &reply) == DW_OK;
       at += reply.size) {
    const uint8_t type = in->data[at];
    if (type == '!') {
      publishes_refused(c, i);
      return true;
    }
    if (type == '@' || type == '>') continue;
    if (own) {
      own--;
      continue;
    }
    struct request *q = request_at(c, i);
    if (q->publishes) q->attempts.in_flight = false; /* after an error, nothing was published */
    if (q->publishes && type == ':') {
      q->route = TO_ROUTER;
      q->receivers = (uint32_t)strtoul((const char *)in->data + at + 1, NULL, 10);
    }
    if (++i == end) return true;
    own = request_at(c, i)->prefix;
  }
  return l->wire.error[0] || !c->router->v.nodes[c->node].up;
}
