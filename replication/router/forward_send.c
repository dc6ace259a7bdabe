/* Chooses a node for a client's requests, sends them, and sends them again after a failure. See client.h. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/txn/token_internal.h"
#include "replication/router/forward_links.h"
#include "replication/router/pubsub/publishes.h"

#define FOLLOWER_WAIT_MS 50u   /* how long a follower may wait to reach the read level */
#define FOLLOWER_TURN_US 5000u /* after this time, a client that never stops sending chooses a follower again */
#define FOLLOWER_ATTEMPTS 2u   /* before a read goes to the primary */

typedef unsigned long long ull;

/* An extra byte can say whether this is a repeat, which a linked cluster that has lost writes needs to know. */
static void put_token(struct link *l, const struct request *q, bool tells_attempt) {
  wire_put(&l->wire, tells_attempt ? "$17\r\n" : "$16\r\n", 5);
  wire_put(&l->wire, q->token.bytes, sizeof q->token.bytes);
  if (tells_attempt) wire_put(&l->wire, q->attempts.maybe_done ? "R" : "F", 1);
  wire_put(&l->wire, "\r\n", 2);
}

static void put_outcome(struct client *c, struct link *l, const struct request *q) {
  static const char name[] = "$10\r\nDW.OUTCOME\r\n";
  const struct slice key = c->lane ? lane_outcome_key(c) : (struct slice){0};
  wire_put(&l->wire, key.data ? "*3\r\n" : "*2\r\n", 4);
  wire_put(&l->wire, name, sizeof name - 1);
  put_token(l, q, false);
  if (key.data && resp_bulk(&l->wire.out, key.data, key.n)) l->wire.out_of_memory = true;
}

/* A new link watches nothing, so a watched transaction must not run on it. But if its EXEC was already sent, it may
 * have run. DW.OUTCOME revokes the token unless it did, so that the repeated EXEC gets the first reply or CONFLICT. */
static void revoke_watched_exec(struct client *c, struct link *l) {
  for (size_t i = c->head; c->watch_lost && i < c->tail; i++) {
    const struct request *q = request_at(c, i);
    if (q->effect == UNWATCHES || q->effect == DISCARDS) return;
    if (q->effect != EXECUTES) continue;
    if (!q->attempts.maybe_done || !q->wrap) return;
    put_outcome(c, l, q);
    l->setup++;
    return;
  }
}

static bool repeats_token(const struct request *q) {
  return q->wrap && q->attempts.maybe_done;
}

/* A write that the node refused leaves its token unused. If the refusal was lost, the repeat would run after the later
 * writes that succeeded, and overwrite them. DW.REPEATING revokes such tokens, so that the repeat fails instead. */
static void revoke_skipped_writes(struct client *c, struct link *l) {
  size_t count = 0;
  char start[48];
  for (size_t i = c->head; i < c->tail; i++) {
    count += repeats_token(request_at(c, i));
    request_at(c, i)->needs_new_link = false;
  }
  if (count < 2) return;
  wire_put(&l->wire, start, (size_t)snprintf(start, sizeof start, "*%zu\r\n$12\r\nDW.REPEATING\r\n", count + 1));
  for (size_t i = c->head; i < c->tail; i++)
    if (repeats_token(request_at(c, i))) put_token(l, request_at(c, i), false);
  l->setup++;
  l->repeating = true;
}

/* A node of an earlier release runs what follows a refused MULTI, which would run a repeated group without its token.
 */
static void check_multi_for_groups(const struct client *c, struct link *l) {
  size_t i = c->head;
  while (i != c->tail && !(request_at(c, i)->group.size && request_at(c, i)->attempts.maybe_done)) i++;
  if (i == c->tail) return;
  wire_command(&l->wire, "MULTI\r\nDISCARD");
  l->setup += 2;
}

/* Changes when the client may need other scripts, or the primary may have lost them. */
static uint64_t scripts_version(const struct client *c) {
  return c->named_scripts.version + c->router->primary_term;
}

static bool must_load_scripts(const struct client *c, const struct link *l) {
  return c->on_primary && c->uses_scripts && !c->lacks_login && l->scripts_version != scripts_version(c);
}

/* A script cannot be loaded inside a transaction, so the transaction starts again on a new link. That would lose
 * watched and tracked keys. */
static bool must_reopen_for_scripts(struct client *c) {
  return c->multi_count && !c->watching && !client_tracks(c) && must_load_scripts(c, c->links[c->node]) &&
         known_scripts_missing(&c->router->scripts, &c->named_scripts, c->router->primary_term);
}

/* The link must have no open transaction, and must await no replies except those of its setup. */
static void load_scripts(struct client *c, struct link *l) {
  struct router *r = c->router;
  if (!must_load_scripts(c, l)) return;
  const bool may_ask = r->v.nodes[r->v.primary].has_scan_after &&
                       !known_scripts_denied(&r->scripts, &c->setup[SETS_LOGIN], r->primary_term);
  if (known_scripts_load(&r->scripts, &c->named_scripts, r->primary_term, may_ask, &l->wire.out, &l->scripts))
    l->wire.out_of_memory = true;
  l->replayed = l->scripts;
  l->scripts_version = scripts_version(c);
}

/* Connects, and restores the settings of the client's connection. Returns NULL if there is no memory. */
static struct link *open_link(struct client *c, int node) {
  struct router *r = c->router;
  struct link *l = c->links[node] = calloc(1, sizeof *l);
  if (!l) return NULL;
  c->linked |= 1ull << node;
  *l = (struct link){.wire = {.changed = client_wake, .owner = c}, .epoch = r->v.mark.epoch, .setup = 1, .fresh = true};
  wire_dial(&l->wire, r->transport, r->v.nodes[node].address, r->opt.node_tls);
  char gap[32] = "";
  if (r->v.nodes[node].checks_gaps) snprintf(gap, sizeof gap, " GAP %llu", (ull)c->gap_epoch);
  char id[32] = "";
  if (r->v.nodes[node].takes_listeners) snprintf(id, sizeof id, " ID %llu", (ull)c->id);
  wire_command(&l->wire, "DW.ROUTED %llu%s%s%s", (ull)c->last_lsn, forward_has_repeats(c) ? " REPEATS" : "", gap, id);
  for (size_t i = 0; i < SETUP_SLOTS; i++) {
    if (c->setup[i].len) wire_put(&l->wire, c->setup[i].data, c->setup[i].len);
    l->setup += c->setup[i].len > 0;
  }
  return l;
}

bool forward_open_idle_link(struct client *c) {
  const struct router *r = c->router;
  const int node = r->v.primary;
  if (!primary_is_up(&r->v) || c->front || c->links[node] || !r->v.nodes[node].takes_listeners) return false;
  if (c->closing || r->v.now_ms < c->idle_link_ms || c->idle_refused_term == r->primary_term) return false;
  /* These connect by themselves. A link for repeats also needs more setup. */
  if (client_tracks(c) || subscriptions_exist(c) || (c->node != NO_NODE && c->on_primary) || forward_has_repeats(c))
    return false;
  if (c->subscriptions && subscriptions_connecting(c, node)) return false;
  c->idle_link_ms = r->v.now_ms + IDLE_LINK_PAUSE_MS;
  client_wake(c);
  return open_link(c, node);
}

static bool enter_node(struct client *c, int node) {
  struct router *r = c->router;
  c->on_primary = node == r->v.primary && r->v.nodes[node].is_primary;
  if (c->on_primary && (c->watch_lost || c->multi_count)) forward_close_link(c, node);
  struct link *l = c->links[node];
  if (!l) {
    if (!(l = open_link(c, node))) return false;
    if (c->on_primary && !r->v.nodes[node].checks_gaps) check_multi_for_groups(c, l);
    if (c->on_primary) revoke_watched_exec(c, l);
    if (c->multi_count) { /* the read level cannot be changed inside a transaction */
      wire_command(&l->wire, "DW.READ STRONG");
      l->setup++;
    }
    if (c->on_primary) revoke_skipped_writes(c, l);
    if (c->multi_count) {
      load_scripts(c, l);
      wire_command(&l->wire, "MULTI");
      l->replayed++;
      l->reopening = true;
    }
  }
  c->node = node;
  c->began_us = r->now_us;
  c->heard_ms = r->v.now_ms;
  c->sampled = l->setup; /* the time to connect and log in says nothing about reads */
  c->committed = false;
  r->v.candidates[node].load++;
  return true;
}

static int choose_node(struct client *c, const struct request *q) {
  struct router *r = c->router;
  const int primary = primary_is_up(&r->v) && !event_setting_pending(r, r->v.primary) ? r->v.primary : NO_NODE;
  const bool follower_will_do = q->route == TO_READER || (q->route == TO_ANY && primary == NO_NODE);
  if (!follower_will_do || client_tracks(c) || c->multi_count || c->watching ||
      (c->failures >= FOLLOWER_ATTEMPTS && primary != NO_NODE))
    return primary;
  struct read_request want = {q->route == TO_ANY ? (struct read_level){READ_EVENTUAL, 0} : q->level,
                              c->avoid | c->refused_by, primary != NO_NODE && r->v.candidates[primary].local};
  for (size_t i = 0; q->effect == LOADS_POLICIES && i < r->v.node_count; i++)
    want.avoid |= (uint64_t)(r->v.nodes[i].applied_lsn < r->policies.lsn) << i;
  const int follower = balance_choose(r->v.candidates, r->v.node_count, &want, r->v.now_ms, &r->random);
  const enum point_verdict verdict = follower == NO_NODE ? POINT_FOLLOWER : reads_decide(c, q);
  if (verdict != POINT_FOLLOWER) return verdict == POINT_PRIMARY ? primary : NO_NODE;
  if (follower != NO_NODE || primary != NO_NODE) return follower == NO_NODE ? primary : follower;
  if (c->avoid) c->not_before_ms = r->v.now_ms + retry_pause_ms(c->failures); /* then each follower is tried again */
  c->avoid = 0;
  return NO_NODE;
}

/* Sends DW.READ unless the link is already set to the level that the request needs. */
static void set_read_level(struct client *c, struct link *l, struct request *q) {
  struct read_level level = q->level;
  if (level.kind == READ_SESSION) level.value = reads_session_lsn(c, q);
  /* A new primary may still be applying its log, and a replaced one may not know it yet. STRONG covers both. */
  if (c->on_primary && level.kind == READ_SESSION) level = (struct read_level){READ_STRONG, 0};
  if (l->has_level && l->level.kind == level.kind && l->level.value == level.value) return;
  if (level.kind == READ_SESSION || level.kind == READ_BOUNDED)
    wire_command(&l->wire, "DW.READ %s %llu WAIT %u", level.kind == READ_SESSION ? "SESSION" : "BOUNDED",
                 (ull)level.value, FOLLOWER_WAIT_MS);
  else
    wire_command(&l->wire, "DW.READ %s",
                 level.kind == READ_EVENTUAL ? "EVENTUAL"
                 : level.kind == READ_STRONG ? "STRONG"
                                             : "SETTLED");
  l->level = level;
  l->has_level = true;
  q->prefix++;
}

/* The primary judges a token by cluster time, which differs from any clock after a restore or a wrong clock. */
static void make_token(struct router *r, struct link *l, struct request *q) {
  /* Random bytes cost a system call, so the tokens of one millisecond count up from one random value. */
  uint8_t *counter = r->token.bytes + sizeof r->token.bytes - 4;
  if (r->token_ms == r->v.now_ms)
    put_u32(counter, get_u32(counter) + 1);
  else if (dw_token_make(&r->token))
    l->wire.out_of_memory = true;
  else
    r->token_ms = r->v.now_ms;
  q->token = r->token;
  if (r->id_time_offset_ms) token_set_ms(&q->token, r->v.now_ms + r->id_time_offset_ms);
  q->token_made = true;
}

static void put_with_token(const struct client *c, struct link *l, const struct request *q, const uint8_t *bytes,
                           size_t size) {
  char start[48];
  const uint8_t *args = (const uint8_t *)memchr(bytes, '\n', size) + 1;
  const int n =
      snprintf(start, sizeof start, "*%lu\r\n$7\r\nDW.ONCE\r\n", strtoul((const char *)bytes + 1, NULL, 10) + 2);
  wire_put(&l->wire, start, (size_t)n);
  put_token(l, q, c->router->v.nodes[c->node].takes_attempt);
  wire_put(&l->wire, args, size - (size_t)(args - bytes));
}

/* Sends a SCAN whose cursor is from an earlier primary. Returns false for any other request. */
static bool put_resumed_scan(struct client *c, struct link *l, const struct request *q, const uint8_t *bytes) {
  const struct router *r = c->router;
  if (!q->scans || !r->v.nodes[c->node].has_scan_after) return false;
  const int rc =
      scan_positions_resume(&r->scans, q->cursor, r->primary_term, (struct slice){bytes, q->size}, &l->wire.out);
  l->wire.out_of_memory |= rc == DW_NO_MEMORY;
  return rc != DW_NOT_FOUND;
}

static void send_group(struct client *c, struct link *l, struct request *first) {
  static const uint8_t exec[] = "*1\r\n$4\r\nEXEC\r\n";
  if (!first->token_made) make_token(c->router, l, first);
  c->sent_at += write_groups_put(c, l);
  put_with_token(c, l, first, exec, sizeof exec - 1);
  first->attempts.in_flight = true;
  c->sent += first->group.size;
}

static void send_request(struct client *c, struct link *l, struct request *q) {
  const uint8_t *bytes = c->wire.in.data + c->sent_at;
  l->fresh = false;
  q->prefix = 0;
  if (write_groups_form(c)) {
    send_group(c, l, q);
    return;
  }
  if (q->reads) set_read_level(c, l, q);
  q->conflict = q->effect == EXECUTES && c->watch_lost && !q->attempts.maybe_done && !q->refused;
  if (q->wrap && !q->token_made) make_token(c->router, l, q);
  const bool rewritten = q->publishes ? publishes_send(c, q, bytes) : q->blocks && blocking_send(c, l);
  if (q->blocks && c->blocking.revokes) {
    put_outcome(c, l, q);
    q->prefix++;
  }
  if (q->messages && !q->conflict) publishes_number_transaction(c, q);
  if (q->conflict)
    wire_command(&l->wire, "DISCARD");
  else if (q->wrap)
    put_with_token(c, l, q, bytes, q->size);
  else if (!rewritten && !put_resumed_scan(c, l, q, bytes))
    wire_put(&l->wire, bytes, q->size);
  q->attempts.in_flight = !q->conflict;
  c->sent++;
  c->sent_at += q->size;
}

/* True if the request may join those that are already in flight. */
static bool may_join(struct client *c, const struct request *q) {
  if (!forward_link_is_current(c)) return false; /* it stays open only for the replies to PUBLISH */
  if (c->lane ? lane_recalls(c, q) : c->router->is_sharded) return false;
  if (q->route == TO_LISTENER || q->effect == SETS_TRACKING) return false; /* they may have to pin */
  if (q->route == TO_ROUTER || q->route == TO_PINNED || retry_decide(&q->attempts, false) != RETRY_SEND) return false;
  if (q->publishes && !publishes_may_send(c, q)) return false;
  if (q->blocks || q->needs_new_link || (q->effect == EXECUTES && c->watch_lost)) return false;
  if (q->after > c->head || c->links[c->node]->refuses) return false;
  if (request_at(c, c->sent - 1)->blocks) return false; /* a token must not age behind a blocking command */
  /* A node of an earlier release runs what follows a refused MULTI, unless it has accepted one on the same link. */
  if (request_at(c, c->sent - 1)->effect == OPENS_MULTI && !c->links[c->node]->has_multi) return false;
  if (c->multi_count ? must_reopen_for_scripts(c) : must_load_scripts(c, c->links[c->node])) return false;
  if (c->on_primary) return !c->failures; /* after a failure, one request finds out whether the node works */
  return q->route == TO_READER && q->level.kind < READ_STRONG && c->router->now_us - c->began_us < FOLLOWER_TURN_US &&
         reads_decide(c, q) == POINT_FOLLOWER;
}

/* Answers the first request with an error if it cannot be sent again, or has waited too long. */
static bool fail_first(struct client *c) {
  struct router *r = c->router;
  struct request *q = request_at(c, c->head);
  char text[500];
  if (!c->waiting_ms) c->waiting_ms = r->v.now_ms;
  const bool blocked = q->blocks && q->attempts.in_flight && r->v.nodes[c->node].up;
  if (blocked && r->v.now_ms - c->heard_ms > 1000) c->failures = 0; /* the node has accepted the command */
  if (blocked && !c->failures) c->waiting_ms = r->v.now_ms;
  const bool late = !blocked && r->v.now_ms - c->waiting_ms >= r->opt.timeout_ms;
  if (late && c->node != NO_NODE) forward_abandon_node(c, "the node did not answer", true);
  if (q->publishes && c->head == c->sent && !publishes_may_send(c, q)) q->attempts.has_token = false;
  const enum retry_verdict verdict = retry_decide(&q->attempts, late);
  const bool wait_lost = q->effect == WAITS_FOR_FOLLOWERS && c->head == c->sent && c->last_lsn &&
                         c->last_epoch != r->v.mark.epoch &&
                         !epoch_starts_include(&r->epoch_starts, c->last_epoch, c->last_lsn);
  if (verdict == RETRY_SEND && !wait_lost) return false;
  const char *why = verdict == RETRY_SEND ? "UNAVAILABLE the new primary may lack the last write of this connection"
                    : verdict == RETRY_FAIL_NOT_DONE ? "TIMEOUT certainly not done: no node served the request in time"
                    : late ? "INDOUBT the write may have taken effect, but no primary confirmed it in time"
                           : "INDOUBT the command may have taken effect, and cannot be repeated without a token";
  r->v.timeouts += late;
  r->v.in_doubt += verdict == RETRY_FAIL_IN_DOUBT;
  const int n = snprintf(text, sizeof text, "-%s (%s)\r\n", why, c->problem[0] ? c->problem : "no primary is known");
  for (int i = 0; i < n - 2; i++)
    if (text[i] == '\r' || text[i] == '\n') text[i] = ' ';
  /* The node must not keep a transaction that differs from the router's record of it. */
  if (q->effect != NO_EFFECT && !wait_lost && c->node != NO_NODE)
    forward_abandon_node(c, "the transaction failed", false);
  request_finish(c, text, (size_t)n, false);
  return true;
}

/* Hands the connection over to the primary. The client must not see the replies to the router's own commands, so
 * this waits for them. */
static void pin(struct client *c, struct link *l, struct request *q) {
  q->prefix = 0;
  if (!c->multi_count) set_read_level(c, l, q);
  l->replayed += q->prefix;
  if (l->replayed) return;
  if (c->watch_lost) client_end(c, "UNAVAILABLE the keys that this connection watched were lost in a failover");
  if (q->muted) wire_command(&l->wire, "CLIENT REPLY %s", q->replies == REPLIES_OFF ? "OFF" : "SKIP");
  c->pinned = true;
  c->tail = c->head;
  c->tail_at = c->head_at;
}

/* Sends the first request if nothing is in flight. Returns false if it has to wait. */
static bool start_first(struct client *c) {
  struct request *q = request_at(c, c->head);
  if (c->subscriptions && subscriptions_await_messages(c)) return false;
  if (client_must_become_front(c) && front_may_begin(c)) {
    client_wake(c);
    return false;
  }
  if (c->lane && lane_recalls(c, q)) {
    if (c->node != NO_NODE && c->links[c->node]->fresh) forward_drop_link(c); /* its setup was for this request */
    lane_return_first(c);
    return true;
  }
  if (q->needs_new_link) {
    c->watch_lost |= c->watching;
    forward_close_links(c, NO_NODE);
  }
  const bool node_refuses = c->node != NO_NODE && c->links[c->node]->refuses;
  if (q->route == TO_ROUTER && !(q->harmless && node_refuses)) {
    request_answer_locally(c);
    return true;
  }
  if (node_refuses && q->effect == OPENS_MULTI) forward_drop_link(c); /* the node would refuse DW.READ */
  if (primary_needs_pinning(&c->router->v)) {
    if (client_tracks(c)) client_end(c, NULL);
    if (q->route == TO_LISTENER || q->effect == SETS_TRACKING) q->route = TO_PINNED;
  }
  if (q->route == TO_LISTENER) return subscriptions_answer(c);
  if (c->node != NO_NODE && must_reopen_for_scripts(c)) forward_drop_link(c);
  if (c->node == NO_NODE) {
    const int node = c->router->v.now_ms < c->not_before_ms ? NO_NODE : choose_node(c, q);
    /* See open_listeners. A follower's refusal does no harm. */
    if (c->subscriptions && node == c->router->v.primary && subscriptions_connecting(c, node)) return false;
    if (node == NO_NODE || !enter_node(c, node)) return false;
  }
  struct link *l = c->links[c->node];
  if (l->setup || l->reopening) return false;
  if (!c->multi_count && !l->replayed && !l->refuses) load_scripts(c, l);
  if (l->scripts) return false; /* the node may refuse them and close the link, which would leave a write in doubt */
  (q->route == TO_PINNED ? pin : send_request)(c, l, q);
  return q->route != TO_PINNED;
}

void forward_send(struct client *c) {
  blocking_note_outage(c);
  while (!c->closing && c->head != c->tail) {
    const struct request *first = request_at(c, c->head);
    if (first->blocks || first->effect == LOADS_POLICIES) blocking_check_first(c);
    if (c->closing || fail_first(c)) continue;
    if (c->head != c->sent || !start_first(c)) break;
  }
  if (c->closing || c->node == NO_NODE) return;
  struct link *l = c->links[c->node];
  while (c->head != c->sent && c->sent != c->tail && may_join(c, request_at(c, c->sent)))
    send_request(c, l, request_at(c, c->sent));
  if (c->pinned && c->wire.in.len > c->head_at && wire_unsent(&l->wire) < OUT_SOFT) {
    wire_put(&l->wire, c->wire.in.data + c->head_at, c->wire.in.len - c->head_at);
    c->head_at = c->sent_at = c->tail_at = c->wire.in.len;
  }
  wire_flush(&l->wire);
  if (c->head != c->sent && request_at(c, c->head)->blocks) blocking_interrupt_if_due(c, l);
  if (c->pinned && client_input_ended(c) && c->head_at == c->wire.in.len && !wire_unsent(&l->wire)) {
    if (!l->interrupted) wire_end_sending(&l->wire); /* the node answers the rest, and then closes */
    l->interrupted = true;
    if (!wire_can_send(&c->wire)) client_end(c, NULL);
  }
  if (l->wire.error[0]) client_wake(c);
}
