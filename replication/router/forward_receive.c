/* Relays the nodes' replies to a client, and decides which of them end an attempt. See client.h. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/router/forward_links.h"
#include "replication/router/pubsub/publishes.h"
#include "replication/server/resp/exec/closing.h"
#include "replication/server/resp/exec/refused_multi.h"
#include "replication/util/error_reply.h"

static bool starts_with(const uint8_t *reply, size_t n, const char *text) {
  return n >= strlen(text) && memcmp(reply, text, strlen(text)) == 0;
}

/* The request must not run with the wrong user, database or read level. Only the primary's error is final, because a
 * follower may not know a new user yet, or may have too many clients. */
static bool take_setup_error(struct client *c, const uint8_t *reply, size_t n) {
  char text[400];
  const int length = snprintf(text, sizeof text, "%.*s\r\n", (int)(n < 300 ? n - 2 : 300), (const char *)reply);
  /* The user may no longer log in, or choose a setting of this connection, so no new link can have its state. */
  const bool state_lost =
      starts_with(reply, n, "-WRONGPASS ") || (c->links[c->node]->setup && starts_with(reply, n, "-NOPERM "));
  if (!c->on_primary) c->refused_by |= 1ull << c->node;
  forward_abandon_node(c, "the node refused the router's setup of the connection", false);
  if (!c->on_primary) return false;
  c->not_before_ms = 0;
  if (c->head == c->tail || request_at(c, c->head)->attempts.maybe_done) {
    c->not_before_ms = c->router->v.now_ms + retry_pause_ms(c->failures);
    return false;
  }
  const bool answered = request_at(c, c->head)->effect != LOADS_POLICIES;
  request_finish(c, text, (size_t)length, false);
  if (state_lost && answered) client_end(c, NULL);
  return false;
}

/* True if the error to a queued command shows that no attempt of its transaction has run. An earlier attempt may have
 * met another state, such as other permissions, or a node that knows more commands. */
static bool aborts_all_attempts(const struct client *c, const struct request *q, const uint8_t *error, size_t n) {
  return !forward_has_repeats(c) ||
         (q->known && c->router->v.nodes[c->node].takes_listeners && starts_with(error, n, "-ERR "));
}

static void take_result(struct client *c, const uint8_t *reply, size_t n) {
  struct router *r = c->router;
  const struct request *q = request_at(c, c->head);
  if (!c->sampled && !c->on_primary) {
    balance_sample(&r->v.candidates[c->node], r->now_us - c->began_us);
    breaker_success(&r->v.candidates[c->node], r->v.now_ms);
  }
  c->sampled = true;
  /* This reply may show writes that were acknowledged after the reads behind it arrived. */
  if (c->on_primary || q->blocks) c->min_ticket = read_point_ticket(&r->v.point);
  if (c->lane && reply[0] == '-' && lane_take_error(c, reply, n)) return;
  r->v.nodes[c->node].reads += q->reads && q->effect == NO_EFFECT;
  /* The node refuses such a prepare until the client connects again. */
  c->leaves |= q->prepares && starts_with(reply, n, "-CONFLICT ") && c->gap_epoch != r->v.nodes[c->node].gap_epoch;
  if (q->conflict && q->prepares) {
    static const char lost[] = "-CONFLICT nothing was prepared: the connection that watched the keys was lost\r\n";
    request_finish(c, lost, sizeof lost - 1, true);
    return;
  }
  if (q->effect == QUEUES && reply[0] == '-') c->multi_aborted |= aborts_all_attempts(c, q, reply, n);
  if (q->effect == EXECUTES && !q->prepares && c->multi_aborted &&
      (q->conflict || (q->attempts.maybe_done && reply[0] == '-'))) {
    static const char aborted[] = "-" FAILED_QUEUEING_ENDS "\r\n";
    request_finish(c, aborted, sizeof aborted - 1, true);
    return;
  }
  if (q->conflict || (q->effect == EXECUTES && !q->prepares && c->watch_lost && starts_with(reply, n, "-CONFLICT "))) {
    request_finish(c, c->resp3 ? "_\r\n" : "*-1\r\n", c->resp3 ? 3 : 5, true);
    return;
  }
  if (q->wrap && q->attempts.maybe_done && c->links[c->node]->repeating && !c->committed &&
      starts_with(reply, n, "-CONFLICT ")) { /* DW.REPEATING has revoked the token */
    /* The lost reply may have been MOVED. */
    if (c->lane && q->plan.slot != NO_SLOT && !lane_may_have_run_later(c)) {
      request_at(c, c->head)->attempts.maybe_done = false;
      lane_return_first(c);
      return;
    }
    static const char refused[] = "-TRYAGAIN nothing was done: the node refused the write, and its reason was lost\r\n";
    request_finish(c, refused, sizeof refused - 1, true);
    return;
  }
  /* An error without "@" before it is not the stored reply, so it says nothing about the earlier attempt. NOSCRIPT,
   * ERASED and RECHECK do, because the node looks for the token first. */
  if (q->attempts.maybe_done && reply[0] == '-' && !c->committed && !starts_with(reply, n, "-NOSCRIPT ") &&
      !starts_with(reply, n, "-ERASED ") && !starts_with(reply, n, "-RECHECK ")) {
    char text[400];
    r->v.in_doubt++;
    const int length =
        snprintf(text, sizeof text, "-INDOUBT the write may have taken effect; its retry failed: %.*s\r\n",
                 (int)(n < 300 ? n - 3 : 297), (const char *)reply + 1);
    request_finish(c, text, (size_t)length, true);
    return;
  }
  request_finish(c, reply, n, true);
}

/* Handles "!". Always returns false, because the link is closed. */
static bool take_refusal(struct client *c, struct link *l, uint8_t *reply, size_t n) {
  struct request *q = request_at(c, c->head);
  const bool answers_request = !l->setup && !l->replayed && !q->prefix;
  if (answers_request) {
    retry_attempt_ended(&q->attempts, reply + 1, n - 1);
    q->token_made &= q->attempts.maybe_done; /* an unused token may have become too old while the command blocked */
  }
  /* A node refuses to queue a command, or refuses for overload, before it looks at the next command. It has then run
   * none of the later ones. */
  const bool stopped = answers_request ? q->effect == QUEUES || starts_with(reply, n, "!OVERLOADED ")
                                       : !l->setup && l->replayed && c->multi_count;
  for (size_t i = c->head; i < c->sent && stopped; i++) request_at(c, i)->attempts.in_flight = false;
  publishes_refused(c, c->head);
  /* This is the result of a DW.WAIT. A repeat would end with TIMEOUT, which says that nothing was done. */
  const bool wait_ended = q->effect == WAITS_FOR_FOLLOWERS && starts_with(reply, n, "!INDOUBT ");
  /* The router can replace its own token if that is unused, but not the client's token or transaction id. */
  const bool keeps_token = !q->wrap || q->attempts.maybe_done;
  if (answers_request &&
      (wait_ended || (keeps_token && error_reply_parse(reply + 1, n - 1).reason == REASON_ID_TIME))) {
    reply[0] = '-';
    take_result(c, reply, n);
  }
  reply[n - 2] = 0;
  forward_abandon_node(c, (const char *)reply + 1, false);
  return false;
}

/* After a failover, all clients log in at once, and a node that has just started may not have its users yet. */
static bool setup_may_succeed_later(const uint8_t *error, size_t n) {
  return starts_with(error, n, "-TRYAGAIN ") || starts_with(error, n, "-LOADING ");
}

/* True if the reply is a refusal that another attempt may overcome. */
static bool is_refusal(const struct client *c, const uint8_t *reply, size_t n) {
  if (reply[0] != '-' || c->committed) return reply[0] == '!';
  return c->links[c->node]->setup && setup_may_succeed_later(reply, n);
}

/* Takes the reply to a MULTI that the router has sent again. Returns false if the link has been closed. */
static bool take_reopening(struct client *c, struct link *l, const uint8_t *reply, size_t n) {
  if (reply[0] == '-') return take_setup_error(c, reply, n);
  if (c->multi.len) wire_put(&l->wire, c->multi.data, c->multi.len);
  l->replayed = c->multi_count - 1;
  l->reopening = false;
  l->has_multi = true;
  return true;
}

/* After a refusal, the node refuses the rest of the transaction. The router does that instead if the node's release
 * does not, or if it has already sent that rest. Returns false if the link has been closed. */
static bool take_multi(struct client *c, struct link *l, const uint8_t *reply, size_t n) {
  const enum replies replies = request_at(c, c->head)->replies;
  take_result(c, reply, n);
  l->has_multi = reply[0] != '-';
  if (l->has_multi) return true;
  const bool node_refuses = c->router->v.nodes[c->node].checks_gaps;
  l->refuses = client_parse_again(c, replies) && node_refuses;
  if (l->refuses) return true;
  for (size_t i = c->head; node_refuses && i < c->sent && request_at(c, i)->refused; i++)
    request_at(c, i)->attempts.in_flight = false;
  if (c->sent != c->head) forward_abandon_node(c, "the node refused MULTI", false);
  c->watch_lost |= c->watching;
  forward_close_links(c, NO_NODE);
  return false;
}

/* Tells a RESP2 link that the target of its invalidations is gone. A node would close the client's connection. */
static bool is_empty_push(const uint8_t *reply, size_t n) {
  return starts_with(reply, n, ">0\r\n");
}

static void take_push(struct client *c, const uint8_t *push, size_t n) {
  if (c->resp3 && !is_empty_push(push, n))
    wire_put(&c->wire, push, n);
  else
    client_end(c, NULL);
}

/* An idle link gets the replies to its setup, and can be the target of another client's invalidations. Returns false
 * if it must be closed. */
static bool take_idle_reply(struct client *c, int node, const uint8_t *reply, size_t n) {
  struct link *l = c->links[node];
  if (reply[0] == '>') {
    take_push(c, reply, n);
    return true;
  }
  if (l->setup && reply[0] != '-' && reply[0] != '!') {
    l->setup--;
    return true;
  }
  if (node != c->router->v.primary || reply[0] != '-' || setup_may_succeed_later(reply, n)) return false;
  c->idle_refused_term = c->router->primary_term; /* each attempt would add a line to the node's logs */
  /* The session must not stay out of the reach of CLIENT KILL, and work again once its user is enabled. */
  if (starts_with(reply, n, "-WRONGPASS ")) client_end(c, NULL);
  return false;
}

/* Returns false if the link must be closed. */
static bool read_idle_link(struct client *c, int node) {
  struct link *l = c->links[node];
  struct buf *in = &l->wire.in;
  struct scanned_reply reply;
  size_t at = 0;
  int rc = DW_OK;
  for (; at < in->len && (rc = reply_scan(&l->scan, &node_replies, in->data + at, in->len - at, &reply)) == DW_OK;
       at += reply.size)
    if (!take_idle_reply(c, node, in->data + at, reply.size)) return false;
  if (at) buf_consume(in, at);
  if (reports_kill(in)) client_end(c, NULL);
  if (l->setup) wire_flush(&l->wire);
  return rc != DW_CORRUPT && !l->wire.error[0] && l->epoch == c->router->v.mark.epoch;
}

/* Returns false if the link has been closed. */
static bool take_script_reply(struct client *c, struct link *l, const uint8_t *reply, size_t n) {
  struct router *r = c->router;
  if (starts_with(reply, n, "-NOAUTH ")) { /* the node closes the link if a script is long or the login was revoked */
    c->lacks_login = true;
    forward_drop_link(c);
    return false;
  }
  l->scripts--;
  if (starts_with(reply, n, "-NOPERM ")) known_scripts_deny(&r->scripts, &c->setup[SETS_LOGIN], r->primary_term);
  known_scripts_take_reply(&r->scripts, (struct slice){reply, n}, r->primary_term, script_cache_bytes(r));
  return true;
}

static void take_interrupted(struct client *c, const uint8_t *reply, size_t n) {
  struct request *q = request_at(c, c->head);
  if (c->blocking.revokes && starts_with(reply, n, "-CONFLICT ")) {
    reply = (const uint8_t *)(c->resp3 ? "_\r\n" : "*-1\r\n");
    n = c->resp3 ? 3 : 5;
  }
  const bool nothing = reply[0] == '_' || starts_with(reply, n, "*-1");
  if (nothing && c->blocking.renews) {
    q->attempts.in_flight = q->attempts.maybe_done = q->token_made = false;
    c->blocking.delayed = true;
    c->sent = c->head;
    c->sent_at = c->head_at;
  } else {
    take_result(c, reply, n);
    if (nothing && client_input_ended(c)) client_end(c, NULL); /* as on a node, the later commands do not run */
  }
  forward_drop_link(c);
}

/* Takes a reply that precedes that of a group's EXEC. After an error in a first attempt, the node has run neither the
 * group nor anything that follows it. In a repeat, EXEC reports the error. Returns false if the link has been closed.
 */
static bool take_group_reply(struct client *c, struct request *q, const uint8_t *reply) {
  q->prefix--;
  if (reply[0] == '+' || (reply[0] == '-' && q->attempts.maybe_done)) return true;
  c->groups_declined |= reply[0] == '-';
  for (size_t i = c->head; i < c->sent; i++) request_at(c, i)->attempts.in_flight = false;
  forward_abandon_node(c, "the node refused a group of writes", false);
  return false;
}

/* A node does not store the long reply to a write that changed nothing. Such a write can run again with a new token,
 * unless it could then see a later write of the client. */
static bool may_run_again(const struct client *c, const uint8_t *reply, size_t n) {
  if (!c->committed || !c->had_no_effect || !starts_with(reply, n, "-TRYAGAIN ")) return false;
  for (size_t i = c->head + 1; i < c->tail; i++) {
    const struct attempts *later = &request_at(c, i)->attempts;
    if (later->maybe_done || (later->changes && later->in_flight)) return false;
  }
  return request_at(c, c->head)->wrap;
}

/* True if the reply is a redirect that the client cannot pass to a front. A follower may not have the latest map, and
 * the router may not know yet that the cluster is a shard. */
static bool is_early_redirect(const struct client *c, const uint8_t *reply, size_t n) {
  return reply[0] == '-' && !(c->lane && c->on_primary) && reply_redirects(c, reply, n);
}

static bool take_early_redirect(struct client *c, struct request *q) {
  q->attempts.in_flight = false;
  c->is_redirected = true;
  forward_abandon_node(c, "the node does not serve the slot", false);
  return false;
}

/* Returns false if the link has been closed. */
static bool take_reply(struct client *c, struct link *l, uint8_t *reply, size_t n) {
  if (reply[0] == '@') {
    const uint64_t lsn = strtoull((const char *)reply + 1, NULL, 10);
    c->committed = true;
    c->had_no_effect = !lsn;
    if (!lsn) return true;
    c->last_lsn = lsn;
    c->last_epoch = l->epoch;
    mark_acknowledged(&c->router->v.mark, c->last_lsn);
    return true;
  }
  if (c->pinned && !is_empty_push(reply, n)) {
    if (reply[0] == '!') reply[0] = '-';
    wire_put(&c->wire, reply, n);
    return true;
  }
  if (reply[0] == '>') {
    take_push(c, reply, n);
    return true;
  }
  if (c->head == c->tail || (c->head == c->sent && !l->setup && !l->replayed)) {
    forward_abandon_node(c, "the node sent a reply that no request asked for", true);
    return false;
  }
  struct request *q = request_at(c, c->head);
  if (q->group.size && q->prefix && !l->setup && !l->replayed) return take_group_reply(c, q, reply);
  if (is_refusal(c, reply, n)) return take_refusal(c, l, reply, n);
  if (l->setup || (!l->replayed && q->prefix)) {
    const bool no_login = !l->setup && starts_with(reply, n, "-NOAUTH "); /* the request gets the same error */
    if (no_login) l->has_level = false;
    /* A user who may not write has no writes to keep in order, and each repeat gets its own error. */
    const bool cannot_write =
        l->setup == 1 && l->repeating && (starts_with(reply, n, "-NOPERM ") || starts_with(reply, n, "-NOAUTH "));
    if (reply[0] == '-' && !no_login && !cannot_write) return take_setup_error(c, reply, n);
    --*(l->setup ? &l->setup : &q->prefix);
  } else if (l->replayed) {
    l->replayed--;
    if (l->scripts && !take_script_reply(c, l, reply, n)) return false;
    if (l->reopening && !l->replayed && !take_reopening(c, l, reply, n)) return false;
  } else if (q->blocks && c->blocking.lookups) {
    blocking_take_lookup(c, l, reply, n);
  } else if (is_early_redirect(c, reply, n)) {
    return take_early_redirect(c, q);
  } else if (may_run_again(c, reply, n)) {
    q->attempts.in_flight = q->attempts.maybe_done = q->token_made = false;
    forward_abandon_node(c, "the reply was not stored", false);
    return false;
  } else if (l->interrupted || (q->blocks && c->blocking.revokes)) {
    take_interrupted(c, reply, n);
    return false;
  } else if (q->effect == OPENS_MULTI) {
    if (!take_multi(c, l, reply, n)) return false;
  } else {
    l->revoked = starts_with(reply, n, "-NOAUTH ") && c->setup[SETS_LOGIN].len && q->effect != LOADS_POLICIES;
    take_result(c, reply, n);
  }
  c->committed = false;
  return true;
}

static void read_link(struct client *c, struct link *l) {
  struct buf *in = &l->wire.in;
  struct scanned_reply reply;
  size_t at = 0;
  int rc = DW_OK;
  if (in->len != l->seen) c->heard_ms = c->router->v.now_ms;
  while (!c->closing && at < in->len &&
         (rc = reply_scan(&l->scan, &node_replies, in->data + at, in->len - at, &reply)) == DW_OK) {
    if (!take_reply(c, l, in->data + at, reply.size)) return;
    at += reply.size;
  }
  buf_consume(in, at);
  l->seen = in->len;
  if (reports_kill(in) || (l->revoked && l->wire.error[0])) {
    client_end(c, NULL);
    return;
  }
  if (rc == DW_CORRUPT || l->wire.error[0])
    forward_abandon_node(c, l->wire.error[0] ? l->wire.error : "the node sent a malformed reply", true);
}

/* True if followers could serve all requests that are in flight. */
static bool followers_could_serve(const struct client *c) {
  for (size_t i = c->head; i == c->head || i < c->sent; i++) {
    const struct request *q = request_at(c, i);
    if (q->route != TO_ANY && (q->route != TO_READER || q->level.kind >= READ_STRONG)) return false;
  }
  return !c->multi_count && !c->watching && !client_tracks(c);
}

void forward_receive(struct client *c) {
  const struct router_view *v = &c->router->v;
  if (c->node != NO_NODE) {
    /* An acknowledgement from a replaced primary must not reach the client: the new primary may lack the write. */
    if (forward_link_is_current(c))
      read_link(c, c->links[c->node]);
    else if (publishes_settle(c))
      forward_abandon_node(c, "the primary has changed", false);
  }
  if (c->node != NO_NODE && !c->on_primary && c->head != c->tail &&
      v->now_ms - c->heard_ms > c->router->opt.read_timeout_ms)
    forward_abandon_node(c, "the follower did not answer within --read-timeout", true);
  if (c->node != NO_NODE && c->head != c->tail && c->on_primary && !primary_is_up(v) && followers_could_serve(c))
    forward_abandon_node(c, "the primary is not available", false);
  /* Transactions, watches, tracking and pinned connections keep their link between requests. */
  if (c->node != NO_NODE && c->head == c->sent && !c->pinned && !client_tracks(c) && !c->multi_count && !c->watching &&
      !c->links[c->node]->setup && !c->links[c->node]->replayed && !c->links[c->node]->fresh &&
      !c->links[c->node]->refuses)
    forward_leave_node(c);
  for (uint64_t rest = c->linked; rest; rest &= rest - 1) {
    const int node = __builtin_ctzll(rest);
    if (node != c->node && !read_idle_link(c, node)) forward_close_link(c, node);
  }
}
