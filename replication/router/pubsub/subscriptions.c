/* See subscriptions.h. */
#include "replication/router/pubsub/subscriptions.h"

#include <stdlib.h>

#include "replication/client/request.h"
#include "replication/protocol/pubsub_sharded.h"
#include "replication/router/client.h"
#include "replication/router/pubsub/commits.h"
#include "replication/router/pubsub/gaps.h"
#include "replication/router/pubsub/pubsub_frame.h"
#include "replication/server/resp/exec/closing.h"
#include "replication/server/resp/notify/key_events.h"

#define REDIAL_MS 100u
#define QUIET_MS 50u   /* after this silence, all that a failed node has sent has been read */
#define PROOF_MS 1000u /* the least silence after which a replaced primary that is down is given up */
#define ROUNDING_MS 2u /* of the router's clock and the node's */

static struct subscriptions *subscriptions_of(struct client *c) {
  if (c->subscriptions) return c->subscriptions;
  struct subscriptions *s = malloc(sizeof *s);
  struct channels *channels = s ? channels_create(1, NULL, NULL, NULL, NULL) : NULL;
  struct subscriber *confirmed = channels ? subscriber_create(channels, 0, NULL) : NULL;
  if (!confirmed) {
    channels_free(channels);
    free(s);
    c->wire.out_of_memory = true;
    return NULL;
  }
  *s = (struct subscriptions){.channels = channels,
                              .confirmed = confirmed,
                              .relayed = NO_NODE,
                              .asked = NO_NODE,
                              .echoing = NO_NODE,
                              .working_ms = c->router->v.now_ms};
  return c->subscriptions = s;
}

bool subscriptions_exist(const struct client *c) {
  return c->subscriptions && subscriber_bytes(c->subscriptions->confirmed);
}

bool subscriptions_match(const struct client *c, const struct cmd *publish) {
  const struct pubsub_item m = {.channel = publish->argv[1],
                                .channel_n = publish->argl[1],
                                .hops = cmd_is(publish, 0, "spublish") ? PUBSUB_SHARDED : 0};
  return subscriptions_exist(c) && m.channel_n <= PUBSUB_CHANNEL_MAX &&
         channels_audience(c->subscriptions->channels, &m);
}

void subscriptions_await_redirects(struct client *c) {
  if (subscriptions_of(c)) c->subscriptions->awaits_redirects = true;
  client_wake(c);
}

void subscriptions_move(struct client *to, struct client *from) {
  struct subscriptions *s = to->subscriptions = from->subscriptions;
  from->subscriptions = NULL;
  s->holds = false;
  for (size_t node = 0; node < ROUTER_NODES; node++)
    if (s->listeners[node]) s->listeners[node]->wire.owner = to;
}

/* The nodes learn the age of the subscriptions, and report a gap if they have published something since then. */
void subscriptions_copy(struct client *to, const struct client *from) {
  struct subscriptions *s = subscriptions_of(to);
  if (!s) return;
  s->subscribed_ms = from->subscriptions->subscribed_ms;
  for (enum topic_kind kind = TOPIC_CHANNEL; kind < TOPIC_KINDS; kind++)
    for (const struct topic_name *name = NULL; (name = subscriber_next(from->subscriptions->confirmed, kind, name));)
      if (subscriber_add(s->confirmed, name)) to->wire.out_of_memory = true;
}

/* ---- listeners ------------------------------------------------------------------------------------- */

bool subscriptions_connecting(const struct client *c, int node) {
  const struct listener *l = listener_at(c, node);
  return l && !l->heard;
}

static void send_mark(struct client *c, struct listener *l) {
  wire_command(&l->wire, "DW.ROUTED 0 MARK");
  if (!l->marks++) l->marked_ms = c->router->v.now_ms;
  wire_flush(&l->wire);
  if (l->wire.error[0]) client_wake(c);
}

void subscriptions_await_echo(struct client *c) {
  const int primary = c->router->v.primary;
  struct listener *l = c->subscriptions ? listener_at(c, primary) : NULL;
  if (!l) return;
  send_mark(c, l);
  c->subscriptions->echoing = primary;
}

bool subscriptions_await_messages(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  const struct listener *l = listener_at(c, s->echoing);
  if (!l || !l->marks || !c->router->v.nodes[s->echoing].up) s->echoing = NO_NODE;
  return s->echoing != NO_NODE;
}

static void send_change(struct listener *l, bool subscribes, const struct topic_name *name) {
  const char *command = pubsub_command(subscribes, name->kind);
  const void *argv[] = {command, name->bytes};
  if (resp_command_append(&l->wire.out, 2, argv, (size_t[]){strlen(command), name->n})) l->wire.out_of_memory = true;
}

static void open_listener(struct client *c, int node) {
  struct router *r = c->router;
  struct subscriptions *s = c->subscriptions;
  if (!s->listeners[node]) s->listeners[node] = calloc(1, sizeof(struct listener));
  struct listener *l = s->listeners[node];
  if (!l || l->open || r->v.now_ms < l->not_before_ms) return;
  *l = (struct listener){.wire = {.changed = client_wake, .owner = c},
                         .heard_ms = l->heard_ms,
                         .history = l->history,
                         .open = true,
                         .resumes = r->v.nodes[node].takes_resumes,
                         .reports_gaps = r->v.nodes[node].reports_gaps,
                         .trusts_eof = r->opt.trust_eof == TRUST_EOF_ALWAYS,
                         .late = !r->v.nodes[node].reports_gaps && subscriptions_exist(c)};
  wire_dial(&l->wire, r->transport, r->v.nodes[node].address, r->opt.node_tls);
  wire_command(&l->wire, "DW.ROUTED 0 ID %llu LISTENS", (unsigned long long)c->id);
  if (r->opt.trust_eof == TRUST_EOF_AUTO && r->v.nodes[node].tells_addresses)
    wire_command(&l->wire, "DW.ROUTED 0 ADDRESSES");
  const uint64_t since_ms = greatest(l->heard_ms, s->subscribed_ms) + ROUNDING_MS;
  const unsigned long long age_ms = greatest(r->v.now_ms, since_ms) - since_ms;
  if (l->reports_gaps)
    wire_command(&l->wire, "DW.ROUTED %llu RESUMES GAPS %llu", age_ms,
                 l->history.complete ? (unsigned long long)l->history.process : 0);
  else if (l->resumes)
    wire_command(&l->wire, "DW.ROUTED %llu RESUMES", age_ms);
  for (enum effect slot = 0; slot < SETUP_SLOTS; slot++)
    if (listeners_need(slot) && c->setup[slot].len) wire_put(&l->wire, c->setup[slot].data, c->setup[slot].len);
  for (enum topic_kind kind = TOPIC_CHANNEL; kind < TOPIC_KINDS; kind++)
    for (const struct topic_name *name = NULL; (name = subscriber_next(s->confirmed, kind, name));)
      send_change(l, true, name);
  send_mark(c, l);
}

static void open_listeners(struct client *c) {
  const struct router_view *v = &c->router->v;
  for (int node = 0; node < (int)v->node_count; node++) {
    const struct node_facts *n = &v->nodes[node];
    /* A node with one free slot for this client would refuse one of two connections that arrive together. */
    const bool link_connects = c->links[node] && c->links[node]->setup;
    /* A replaced primary that does not know it yet may publish requests that are long past. */
    const bool is_candidate = n->is_primary ? node == v->primary : !n->delayed;
    if (n->up && n->takes_listeners && is_candidate && !link_connects) open_listener(c, node);
  }
}

static void close_listener(struct client *c, int node, uint64_t pause_ms) {
  struct subscriptions *s = c->subscriptions;
  struct listener *l = s->listeners[node];
  gaps_check_end(c, l);
  wire_close(&l->wire);
  l->history.checked |= l->owes_proof;
  *l = (struct listener){
      .not_before_ms = c->router->v.now_ms + pause_ms, .heard_ms = l->heard_ms, .history = l->history};
  s->draining = false;
  if (s->relayed == node) s->relayed = NO_NODE;
  if (s->asked != node || s->answered) return;
  s->asked = NO_NODE; /* the client has seen nothing of the answer, so the request can be sent again */
  buf_free(&s->answer);
}

void subscriptions_forget_cluster(struct client *c) {
  commits_forget_cluster(c);
  c->subscriptions->listened.term = 0;
  for (int node = 0; node < (int)ROUTER_NODES; node++)
    if (listener_at(c, node)) close_listener(c, node, 0);
}

void subscriptions_send_setting(struct client *c, const void *command, size_t n) {
  for (int node = 0; node < (int)c->router->v.node_count; node++) {
    struct listener *l = listener_at(c, node);
    if (!l) continue;
    wire_put(&l->wire, command, n);
    send_mark(c, l);
  }
}

/* ---- messages and replies -------------------------------------------------------------------------- */

/* Makes `node` the one that is relayed. Returns false while earlier messages may still come from another. */
static bool take_over(struct client *c, int node) {
  struct subscriptions *s = c->subscriptions;
  const struct router *r = c->router;
  if (s->relayed == node) return node != r->v.primary || !gaps_await_proof(c, node);
  if (s->asked != NO_NODE || gaps_await_proof(c, node)) return false;
  struct listener *old = listener_at(c, s->relayed);
  if (old && r->v.nodes[s->relayed].up) {
    if (!s->draining) send_mark(c, old);
    s->draining = true;
    if (old->marks && r->v.now_ms - old->marked_ms < r->opt.timeout_ms) return false;
  } else if (old && r->v.now_ms - old->heard_ms < QUIET_MS) {
    return false;
  }
  s->relayed = node;
  s->draining = false;
  return true;
}

/* Calls `take` for each reply and message of the answer. */
static void walk_answer(struct client *c, void (*take)(struct client *, const struct pubsub_frame *, dw_bytes)) {
  const struct buf *answer = &c->subscriptions->answer;
  struct reply_scan scan = {0};
  struct scanned_reply reply;
  for (size_t at = 0;
       at < answer->len && reply_scan(&scan, &node_replies, answer->data + at, answer->len - at, &reply) == DW_OK;
       at += reply.size) {
    const struct pubsub_frame frame = pubsub_frame_parse(answer->data + at, reply.size);
    take(c, &frame, (dw_bytes){answer->data + at, reply.size});
  }
}

static void record_change(struct client *c, const struct pubsub_frame *frame, dw_bytes bytes) {
  struct subscriptions *s = c->subscriptions;
  const bool subscribes = frame->kind == FRAME_SUBSCRIBED;
  (void)bytes;
  if ((!subscribes && frame->kind != FRAME_UNSUBSCRIBED) || !frame->name.bytes) return;
  if (subscribes) s->subscribed_ms = c->router->v.now_ms, s->answer_subscribes = true;
  if (!subscribes)
    subscriber_remove(s->confirmed, &frame->name);
  else if (subscriber_add(s->confirmed, &frame->name))
    c->wire.out_of_memory = true;
  for (int node = 0; node < (int)c->router->v.node_count; node++) {
    struct listener *l = node == s->asked ? NULL : s->listeners[node];
    if (l && subscribes) l->history.complete = false;
    if (l && l->open) send_change(l, subscribes, &frame->name);
  }
}

static void take_answer(struct client *c) {
  c->subscriptions->answered = true;
  walk_answer(c, record_change);
  for (int node = 0; node < (int)c->router->v.node_count; node++) {
    struct listener *l = listener_at(c, node);
    if (l && l->wire.out.len) send_mark(c, l);
  }
}

/* A node that did not answer the UNSUBSCRIBE may still have sent messages, which the client would take for replies. */
static bool is_expected(const struct client *c, const struct pubsub_frame *frame) {
  if (frame->kind == FRAME_INVALIDATION) return c->resp3 || subscriptions_exist(c);
  return subscriber_has(c->subscriptions->confirmed, &frame->name);
}

/* A follower may not know a new user yet, so only the primary's verdict is final. */
static void take_error(struct client *c, int node, const uint8_t *reply, size_t n) {
  const struct router_view *v = &c->router->v;
  const bool is_primary = node == v->primary && primary_is_up(v);
  if (is_primary && pubsub_access_denied(reply, n)) client_end(c, NULL);
  close_listener(c, node, is_primary ? REDIAL_MS : 10 * REDIAL_MS);
}

static bool hold_has_ended(const struct client *c) {
  return c->head >= c->subscriptions->held_until || c->head == c->sent || request_at(c, c->head)->blocks;
}

/* A request in flight may have published the message, and a node would send its reply first. Requests that are sent
 * later do not count, so that a steady pipeline cannot hold messages back. */
static bool follows_replies(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  if (!s->holds) s->held_until = c->sent;
  s->holds = true;
  return !hold_has_ended(c);
}

static bool is_event(const struct listener *l, const struct pubsub_frame *frame) {
  if (frame->kind != FRAME_MESSAGE) return false;
  return l->resumes ? l->id.publisher == EVENT_PUBLISHER : !l->id.publisher && topic_may_have_key_events(&frame->name);
}

static bool admit(struct client *c, const struct listener *l, const struct pubsub_frame *frame) {
  if (!l->resumes) c->subscriptions->events_end = 0; /* its events have no positions */
  if (is_event(l, frame)) return commits_admit_event(c, l);
  if (l->id.publisher == SCRIPT_PUBLISHER) return commits_admit_message(c, l);
  const int rc = l->id.publisher ? seen_messages_add(&c->subscriptions->seen, &l->id) : DW_OK;
  c->wire.out_of_memory |= rc == DW_NO_MEMORY;
  return rc == DW_OK;
}

/* `position` is 0 unless the node has answered as the primary. */
static void take_mark(struct client *c, int node, uint64_t position) {
  struct subscriptions *s = c->subscriptions;
  struct listener *l = s->listeners[node];
  const bool answering = s->asked == node && !s->answered;
  gaps_take_mark(c, node, position, answering);
  l->ready = true;
  l->marks -= l->marks > 0;
  l->late &= l->marks > 0;
  l->history.complete |= !l->marks;
  l->history.checked = false;
  /* The node has answered as a follower, but may have been the primary after that, so more of its messages may come.
   * The other nodes' messages wait until this node has answered a new mark. */
  if (l->owes_proof && l->reports_gaps && !position && !l->marks && c->router->v.nodes[node].up) send_mark(c, l);
  if (answering) take_answer(c);
}

/* Returns false if the frame has to wait, or if the listener has been closed. */
static bool take_frame(struct client *c, int node, const uint8_t *bytes, size_t n) {
  struct subscriptions *s = c->subscriptions;
  struct listener *l = s->listeners[node];
  const bool answering = s->asked == node && !s->answered;
  l->heard = true;
  l->heard_ms = c->router->v.now_ms;
  if (bytes[0] == '@') {
    take_mark(c, node, strtoull((const char *)bytes + 1, NULL, 10));
    return true;
  }
  if (bytes[0] == '+' && !l->ready) gaps_take_addresses(l, (dw_bytes){bytes + 1, n - 3});
  if (bytes[0] == ':' && !l->ready) { /* the reply to RESUMES GAPS */
    const uint64_t process = strtoull((const char *)bytes + 1, NULL, 10);
    if (process != l->history.process) l->history = (struct listener_history){.process = process}, l->epoch = 0;
    return true;
  }
  const struct pubsub_frame frame = pubsub_frame_parse(bytes, n);
  if (frame.kind == FRAME_GAP_REPORT) {
    l->lacks_events = greatest(l->lacks_events, frame.gaps.lacks_events);
    l->earlier |= frame.gaps.earlier;
    if (frame.gaps.missed) gaps_close_if_missed(c, frame.gaps.missed);
    return true;
  }
  if (frame.kind == FRAME_MESSAGE_ID) {
    l->id = frame.id;
    return true;
  }
  const bool is_message = frame.kind == FRAME_MESSAGE || frame.kind == FRAME_INVALIDATION;
  if (is_message && (follows_replies(c) || !take_over(c, node))) {
    l->waits = true;
    return false;
  }
  if ((is_event(l, &frame) || l->id.publisher == SCRIPT_PUBLISHER) && commits_await_probe(c, l)) {
    l->waits = s->awaits_probe = true;
    return false;
  }
  if (frame.kind == FRAME_MESSAGE) {
    l->owes_proof = true;
    gaps_check_standby(c, l);
  }
  const bool drops = c->closing || (is_message && !admit(c, l, &frame));
  if (is_message) l->id = (struct message_id){0};
  if (drops) return true;
  if (is_message ? s->answer.len > 0 : answering) {
    if (buf_append(&s->answer, bytes, n)) c->wire.out_of_memory = true;
  } else if (is_message) {
    if (is_expected(c, &frame)) wire_put(&c->wire, bytes, n);
  } else if (bytes[0] == '-' || bytes[0] == '!') {
    take_error(c, node, bytes, n);
  }
  return l->open;
}

static bool is_gone(const struct client *c, int node) {
  const struct router_view *v = &c->router->v;
  const struct listener *l = listener_at(c, node);
  const uint64_t timeout_ms = c->router->opt.timeout_ms;
  const bool must_prove = l->owes_proof && !l->waits && node != v->primary;
  if (!v->nodes[node].address[0]) return true;
  if (v->nodes[node].up) return must_prove && l->marks && v->now_ms - greatest(l->marked_ms, l->heard_ms) > timeout_ms;
  if (must_prove)
    return v->now_ms - greatest(l->down_ms, l->heard_ms) > greatest(PROOF_MS, c->router->opt.read_timeout_ms);
  /* A node that hangs must not deliver a message after its repeat has been forgotten. */
  return (c->subscriptions->asked == node && node != v->primary) || v->now_ms - l->down_ms > timeout_ms;
}

static void read_listener(struct client *c, int node) {
  const struct router_view *v = &c->router->v;
  struct listener *l = listener_at(c, node);
  if (!l) return;
  struct buf *in = &l->wire.in;
  struct scanned_reply reply;
  size_t at = 0;
  int rc = DW_OK;
  l->waits = false;
  while (!c->closing && at < in->len &&
         (rc = reply_scan(&l->scan, &node_replies, in->data + at, in->len - at, &reply)) == DW_OK &&
         take_frame(c, node, in->data + at, reply.size))
    at += reply.size;
  if (!l->open) return;
  struct subscriptions *s = c->subscriptions;
  if (node == s->relayed && l->history.process == s->source.process) s->source.end = s->events_end;
  buf_consume(in, at);
  if (reports_kill(in)) client_end(c, NULL);
  wire_read(&l->wire, true); /* first, so that a failed write does not discard what a crashed node has sent */
  wire_flush(&l->wire);
  const struct node_facts *n = &v->nodes[node];
  const bool has_returned = n->up && l->down_ms;
  l->down_ms = n->up ? 0 : l->down_ms ? l->down_ms : v->now_ms;
  gaps_note_role(l, n);
  const bool can_prove = l->owes_proof && n->up && !n->is_primary && v->now_ms - l->marked_ms >= QUIET_MS;
  /* An idle connection would not notice that the node's machine has restarted. A node that is down gets no mark,
   * because unread input would turn its crash into a reset. */
  if (rc == DW_CORRUPT || is_gone(c, node) || (l->wire.error[0] && !l->waits))
    close_listener(c, node, REDIAL_MS);
  else if (!l->marks && (has_returned || can_prove))
    send_mark(c, l);
}

/* Each node must have the standby events from the client's position on, which a mark on the primary advances. */
static void update_position(struct client *c, struct listener *primary) {
  struct subscriptions *s = c->subscriptions;
  const struct router_view *v = &c->router->v;
  for (int node = 0; node < (int)v->node_count && !primary->marks && v->now_ms >= s->next_position_ms; node++) {
    const struct listener *l = listener_at(c, node);
    if (!l || greatest(l->lacks_events, v->nodes[node].events_from) <= s->events_end) continue;
    s->next_position_ms = v->now_ms + REDIAL_MS;
    send_mark(c, primary);
  }
}

void subscriptions_run(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  const struct router_view *v = &c->router->v;
  const int first = s->relayed;
  commits_follow_epochs(c);
  s->awaits_probe = false;
  read_listener(c, first);
  for (int node = 0; node < (int)v->node_count; node++) /* a former primary has the older messages */
    if (node != first && node != v->primary) read_listener(c, node);
  if (v->primary != first) read_listener(c, v->primary);
  if (c->closing) return;
  s->holds = s->holds && !hold_has_ended(c);
  if (subscriptions_exist(c) || s->awaits_redirects) open_listeners(c);
  struct listener *l = primary_is_up(v) ? listener_at(c, v->primary) : NULL;
  gaps_check_succession(c, l);
  gaps_check_classes(c);
  /* An idle primary is relayed too, so that it is drained before the next one. */
  if (l && l->ready && !l->waits && take_over(c, v->primary) && !gaps_await_proof(c, v->primary)) {
    gaps_check_standby(c, l);
    if (l->resumes) update_position(c, l);
  }
  if (!subscriptions_exist(c) || (l && !l->marks && !s->awaits_probe)) s->working_ms = v->now_ms;
  if (v->now_ms - s->working_ms > c->router->opt.timeout_ms || (subscriptions_exist(c) && primary_needs_pinning(v)))
    client_end(c, NULL);
}

/* ---- the client's requests ------------------------------------------------------------------------- */

static void ask_primary(struct client *c) {
  const struct router_view *v = &c->router->v;
  open_listeners(c);
  struct listener *l = primary_is_up(v) ? listener_at(c, v->primary) : NULL;
  if (!l || !take_over(c, v->primary) || l->marks) return;
  wire_put(&l->wire, c->wire.in.data + c->head_at, request_at(c, c->head)->size);
  send_mark(c, l);
  c->subscriptions->asked = v->primary;
}

/* A switchover may follow the confirmation at once. Nodes in other regions and slow nodes are not waited for. */
static bool others_are_ready(const struct client *c) {
  const struct router *r = c->router;
  for (int node = 0; node < (int)r->v.node_count; node++) {
    const struct listener *l = listener_at(c, node);
    if (l && l->marks && !l->waits && r->v.nodes[node].up && (!r->opt.region[0] || r->v.candidates[node].local) &&
        r->v.now_ms - l->marked_ms < r->opt.read_timeout_ms)
      return false;
  }
  return true;
}

/* CLIENT REPLY suppresses neither messages nor confirmations. */
static void relay(struct client *c, const struct pubsub_frame *frame, dw_bytes bytes) {
  if (c->lane && frame->kind != FRAME_MESSAGE && frame->kind != FRAME_INVALIDATION)
    lane_add_to_reply(c, bytes.data, bytes.size);
  else if (frame->kind != FRAME_REPLY || !request_at(c, c->head)->muted)
    wire_put(&c->wire, bytes.data, bytes.size);
}

bool subscriptions_answer(struct client *c) {
  struct subscriptions *s = subscriptions_of(c);
  if (s && s->asked == NO_NODE) ask_primary(c);
  if (!s || !s->answered || !others_are_ready(c)) return false;
  for (int node = 0; s->answer_subscribes && node < (int)c->router->v.node_count; node++) {
    struct listener *l = listener_at(c, node);
    if (l && l->marks && !l->waits && node != s->asked) l->late = true;
  }
  s->answer_subscribes = false;
  walk_answer(c, relay);
  buf_free(&s->answer);
  s->asked = NO_NODE;
  s->answered = false;
  request_at(c, c->head)->muted = true;
  request_finish(c, "+OK\r\n", 5, true);
  /* In RESP2, a subscriber can run nothing that needs a link. */
  if (!c->resp3 && c->node == NO_NODE && subscriptions_exist(c)) forward_close_links(c, NO_NODE);
  client_wake(c); /* other listeners may have waited for this */
  return true;
}

/* ---- memory ---------------------------------------------------------------------------------------- */

void subscriptions_trim(struct client *c) {
  seen_messages_expire(&c->subscriptions->seen, c->router->v.now_ms);
  for (int node = 0; node < (int)c->router->v.node_count; node++)
    if (listener_at(c, node)) wire_trim(&c->subscriptions->listeners[node]->wire);
}

size_t subscriptions_memory(const struct client *c) {
  const struct subscriptions *s = c->subscriptions;
  size_t bytes = sizeof *s + subscriber_bytes(s->confirmed) + s->answer.cap + seen_messages_memory(&s->seen);
  for (size_t node = 0; node < c->router->v.node_count; node++)
    if (s->listeners[node]) bytes += sizeof(struct listener) + wire_memory(&s->listeners[node]->wire);
  return bytes;
}

void subscriptions_close(struct client *c) {
  struct subscriptions *s = c->subscriptions;
  if (!s) return;
  for (size_t node = 0; node < ROUTER_NODES; node++) {
    if (s->listeners[node]) wire_close(&s->listeners[node]->wire);
    free(s->listeners[node]);
  }
  subscriber_free(s->confirmed);
  channels_free(s->channels);
  seen_messages_free(&s->seen);
  buf_free(&s->answer);
  free(s);
  c->subscriptions = NULL;
}
