/* See publishes.h. */
#include "replication/router/pubsub/publishes.h"

#include <stdlib.h>
#include <uv.h>

#include "replication/router/client.h"
#include "replication/server/resp/pubsub/message_id.h"

/* Counts nanoseconds and never repeats a value, so a sequence number also tells when its message was first sent. */
static uint64_t next_number(struct router *r) {
  return r->publishers.clock = greatest(r->publishers.clock + 1, r->now_us * 1000);
}

static bool take_id(struct client *c) {
  struct publishers *all = &c->router->publishers;
  if (all->unused.len) {
    all->unused.len -= sizeof c->publisher;
    c->publisher = get_u64(all->unused.data + all->unused.len);
    return true;
  }
  uint64_t id;
  if (buf_reserve(&all->unused, (all->count + 1) * sizeof id) || uv_random(NULL, NULL, &id, sizeof id, 0, NULL))
    return false;
  all->count++;
  c->publisher = id | 1;
  return true;
}

void publishes_release_id(struct client *c) {
  struct buf *unused = &c->router->publishers.unused;
  put_u64(unused->data + unused->len, c->publisher);
  unused->len += sizeof c->publisher;
  c->publisher = 0;
}

static bool is_remembered(const struct router *r, const struct request *q) {
  return q->sequence && r->now_us / 1000 < q->sequence / 1000000 + PUBLISH_REPEAT_MS;
}

static void put_id(struct client *c, struct request *q) {
  const uint64_t number = next_number(c->router);
  /* A refused message keeps its number, or subscribers would take the repeats behind it for duplicates. */
  if (!q->attempts.maybe_done && !is_remembered(c->router, q)) q->sequence = number;
  uint8_t id[MESSAGE_ID_BYTES];
  message_id_encode(&(struct message_id){c->publisher, q->sequence, q->attempts.maybe_done ? number : 0, 0}, id);
  struct wire *w = &c->links[c->node]->wire;
  if (resp_bulk(&w->out, id, sizeof id)) w->out_of_memory = true;
}

void publishes_number_transaction(struct client *c, struct request *q) {
  struct router *r = c->router;
  if (!r->v.nodes[c->node].takes_resumes || (q->attempts.maybe_done && !is_remembered(r, q)) ||
      !(c->publisher || take_id(c))) {
    q->sequence = 0; /* this attempt may publish without IDs, so no later one may repeat the messages */
    return;
  }
  static const char start[] = "*3\r\n$9\r\nDW.ROUTED\r\n", end[] = "$4\r\nEXEC\r\n";
  struct wire *w = &c->links[c->node]->wire;
  wire_put(w, start, sizeof start - 1);
  put_id(c, q);
  wire_put(w, end, sizeof end - 1);
  r->publishers.clock += q->messages;
  q->prefix++;
}

bool publishes_send(struct client *c, struct request *q, const uint8_t *command) {
  struct router *r = c->router;
  q->attempts.has_token = r->opt.tokens && r->v.nodes[c->node].takes_listeners && (c->publisher || take_id(c));
  if (!q->attempts.has_token) return false;
  static const char start[] = "*5\r\n$9\r\nDW.ROUTED\r\n";
  struct wire *w = &c->links[c->node]->wire;
  const uint8_t *words = (const uint8_t *)memchr(command, '\n', q->size) + 1;
  wire_put(w, start, sizeof start - 1);
  put_id(c, q);
  wire_put(w, words, q->size - (size_t)(words - command));
  return true;
}

bool publishes_may_send(const struct client *c, const struct request *q) {
  const struct router *r = c->router;
  if (!q->attempts.maybe_done) return true;
  return r->v.primary != NO_NODE && r->v.nodes[r->v.primary].takes_listeners && is_remembered(r, q);
}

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
    i += greatest(q->group.size, 1); /* a group of writes has one reply */
    if (i == end) return true;
    own = request_at(c, i)->prefix;
  }
  return l->wire.error[0] || !c->router->v.nodes[c->node].up;
}
