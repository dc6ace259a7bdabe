/* Accepts clients, parses their requests and limits their memory. See client.h. */
#include "replication/router/client.h"

#include <stdio.h>
#include <stdlib.h>
#include <uv.h>

#include "replication/client/request.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/exec/closing.h"

#define RESUME_PAUSE_MS 100u
#define IDLE_LINKS_PER_TICK 32u /* after a failover, the logins of idle clients must not crowd out the others */
#define WINDOW_BYTES (2u << 20)

void client_wake(void *arg) {
  struct client *c = arg;
  if (c->dirty) return;
  c->dirty = true;
  c->next_dirty = c->router->dirty;
  c->router->dirty = c;
}

void client_end(struct client *c, const char *error) {
  if (c->closing) return;
  const bool awaits_reply = !c->pinned && c->parsed.replies == REPLIES_ON && c->wire.in.len > c->head_at;
  if (error && awaits_reply && resp_error(&c->wire.out, "%s", error)) c->wire.out_of_memory = true;
  c->closing = true;
  c->closing_ms = c->router->v.now_ms;
  client_wake(c);
}

/* A random start keeps the IDs of different routers apart. They stay below 2^53, so that JavaScript can hold them. */
static uint64_t next_client_id(struct router *r) {
  uint64_t start = r->random;
  if (r->last_client_id) return ++r->last_client_id;
  (void)uv_random(NULL, NULL, &start, sizeof start, 0, NULL);
  return r->last_client_id = ROUTED_ID_MIN + (start >> 12);
}

struct client *client_create(struct router *r, uint64_t id) {
  struct client *c = malloc(sizeof *c);
  if (!c) return NULL;
  *c =
      (struct client){.router = r, .outer = c, .id = id, .wire = {.changed = client_wake, .owner = c}, .node = NO_NODE};
  if (r->v.primary != NO_NODE) c->gap_epoch = r->v.nodes[r->v.primary].gap_epoch;
  c->idle_link_ms = r->v.now_ms + IDLE_LINK_PAUSE_MS;
  resp_parser_init(&c->parser);
  LIST_INSERT_HEAD(&r->clients, c, all);
  return c;
}

void client_accept(void *arg, struct tp_conn *conn, const char *peer) {
  struct router *r = arg;
  struct client *c = client_create(r, next_client_id(r));
  if (!c) {
    conn_close(conn);
    return;
  }
  snprintf(c->peer, sizeof c->peer, "%s", peer);
  c->is_accepted = true;
  wire_accept(&c->wire, conn, peer, r->opt.client_tls);
  if (++r->v.clients > r->opt.max_clients) { /* as on a node, the error answers the first command */
    wire_command(&c->wire, "-ERR max number of clients reached");
    client_end(c, NULL);
  }
  client_wake(c);
}

static void client_free(struct client *c) {
  reads_stop_waiting(c);
  if (c->publisher) publishes_release_id(c);
  subscriptions_close(c);
  forward_close_links(c, NO_NODE);
  wire_close(&c->wire);
  resp_parser_free(&c->parser);
  for (size_t i = 0; i < SETUP_SLOTS; i++) buf_free(&c->setup[i]);
  buf_free(&c->multi);
  buf_free(&c->words);
  buf_free(&c->named_scripts.digests);
  buf_free(&c->blocking.ids);
  read_policies_free(&c->policies);
  c->router->v.clients -= c->is_accepted;
  c->router->v.memory_bytes -= c->memory;
  LIST_REMOVE(c, all);
  free(c->queue);
  free(c);
}

/* True if the client must read some replies before the router takes more requests or replies. The two buffers for
 * replies can each grow to 1.5 times this limit. */
static bool held_back(const struct client *c) {
  return c->lane ? lane_is_held_back(c) : wire_unsent(&c->wire) > c->router->opt.client_memory / 8;
}

/* The limit for a client's unanswered requests, and also for its unparsed input while requests wait. */
static size_t window_bytes(const struct client *c) {
  const size_t share = c->router->opt.client_memory / 32;
  return share < WINDOW_BYTES ? share : WINDOW_BYTES;
}

/* ---- parsing --------------------------------------------------------------------------------------- */

static bool queue_has_room(struct client *c) {
  if (c->tail - c->head < c->capacity) return true;
  const size_t capacity = c->capacity ? c->capacity * 4 : 4;
  struct request *queue = capacity <= CLIENT_REQUESTS ? malloc(capacity * sizeof *queue) : NULL;
  if (!queue && !c->capacity) c->wire.out_of_memory = true;
  if (!queue) return false;
  for (size_t i = c->head; i < c->tail; i++) queue[i & (capacity - 1)] = *request_at(c, i);
  free(c->queue);
  c->queue = queue;
  c->capacity = capacity;
  return true;
}

/* Replaces `size` bytes at the parser's position. */
static int replace_input(struct client *c, size_t size, const void *bytes, size_t n) {
  struct buf *in = &c->wire.in;
  if (buf_reserve(in, n)) return DW_NO_MEMORY;
  memmove(in->data + c->tail_at + n, in->data + c->tail_at + size, in->len - c->tail_at - size);
  if (n) memcpy(in->data + c->tail_at, bytes, n);
  in->len = in->len + n - size;
  return DW_OK;
}

int client_words(struct client *c, const struct resp_parser *parser, const uint8_t *command, struct cmd *cmd) {
  const size_t argc = parser->argc;
  if (buf_reserve(&c->words, (argc + 1) * (sizeof(uint8_t *) + sizeof(size_t)))) return DW_NO_MEMORY;
  *cmd = (struct cmd){argc, (const uint8_t **)c->words.data, (size_t *)(c->words.data + argc * sizeof(uint8_t *))};
  for (size_t i = 0; i < argc; i++) cmd->argv[i] = resp_arg_at(parser, command, i, &cmd->argl[i]);
  return DW_OK;
}

int client_command(struct client *c, const struct resp_parser *parser, size_t at, struct cmd *cmd) {
  return client_words(c, parser, c->wire.in.data + at, cmd);
}

/* DW.ONCE needs commands in the form of arrays. All complete commands are rewritten at once, because moving the rest
 * of the input for each of them would take quadratic time. */
static int rewrite_as_arrays(struct client *c) {
  const struct buf *in = &c->wire.in;
  struct buf arrays = {0};
  struct cmd cmd;
  const char *error;
  size_t at = c->tail_at, size;
  int rc = DW_OK;
  while (rc == DW_OK && resp_parse(&c->parser, in->data + at, in->len - at, &size, &error) == RESP_COMMAND) {
    rc = client_command(c, &c->parser, at, &cmd);
    if (rc == DW_OK && cmd.argc) rc = resp_command_append(&arrays, cmd.argc, (const void *const *)cmd.argv, cmd.argl);
    at += size;
  }
  resp_parser_free(&c->parser); /* it may have stopped inside a command */
  if (rc == DW_OK) rc = replace_input(c, at - c->tail_at, arrays.data, arrays.len);
  buf_free(&arrays);
  return rc;
}

/* The policies depend on the user, so each client loads them with its own login. */
static int insert_policy_request(struct client *c) {
  static const char command[] = "DW.POLICY READS\r\n";
  const size_t size = sizeof command - 1;
  if (replace_input(c, 0, command, size)) return DW_NO_MEMORY;
  *request_at(c, c->tail++) =
      (struct request){.size = size, .route = TO_READER, .effect = LOADS_POLICIES, .level.kind = READ_SESSION};
  c->tail_at += size;
  c->parsed.barrier = true;
  c->policies_version = c->router->policies.version;
  return DW_OK;
}

/* An idle client must also learn that its cache is out of date. The link that this request opens tells it. */
static void resume_tracking(struct client *c) {
  static const char command[] = "PING\r\n";
  const struct router_view *v = &c->router->v;
  const size_t size = sizeof command - 1;
  if (c->node != NO_NODE || c->head != c->tail || c->parsed.multi || !primary_is_up(v) || v->now_ms < c->resume_ms)
    return;
  if (!queue_has_room(c) || replace_input(c, 0, command, size)) return;
  *request_at(c, c->tail++) = (struct request){.size = size, .effect = NO_EFFECT, .muted = true};
  c->tail_at += size;
  c->resume_ms = v->now_ms + RESUME_PAUSE_MS;
}

/* Without a primary nothing is invalidated, and only the end of the connection tells the client to empty its cache. */
static void check_tracking(struct client *c) {
  const struct router_view *v = &c->router->v;
  if (!client_tracks(c) || (primary_is_up(v) && c->node == v->primary && !c->links[c->node]->setup))
    c->tracked_ms = v->now_ms;
  else if (c->head == c->tail && v->now_ms - c->tracked_ms > c->router->opt.timeout_ms)
    client_end(c, NULL);
  else
    resume_tracking(c);
}

static bool needs_policies(const struct client *c) {
  const struct router *r = c->router;
  return !c->has_level && (c->policies_version != r->policies.version || r->v.now_ms >= c->policies_until_ms);
}

static int take_command(struct client *c, size_t size) {
  struct cmd cmd;
  if (c->parser.is_inline || !c->parser.argc) return rewrite_as_arrays(c);
  if (client_command(c, &c->parser, c->tail_at, &cmd)) return DW_NO_MEMORY;
  if (looks_like_http(&cmd)) {
    if (!c->leaves)
      logger_line(c->router->log, DW_LOG_WARN, "closed the connection from %s, which sent an HTTP request", c->peer);
    c->leaves = c->parsed.barrier = true;
    return DW_OK;
  }
  struct request *q = request_at(c, c->tail);
  request_classify(c, &cmd, q);
  const bool is_read = q->reads && q->effect == NO_EFFECT;
  if (is_read && needs_policies(c) && !c->front) return insert_policy_request(c);
  q->size = size;
  if (c->front) front_classify(&cmd, q);
  if (c->lane) {
    lane_classify(c, q);
  } else {
    c->router->v.reads += is_read;
    c->router->v.writes += q->attempts.changes;
  }
  c->router->v.weakened_reads += q->weakened;
  c->tail++;
  c->parsed.replies = q->replies;
  c->tail_at += size;
  return DW_OK;
}

static void parse_requests(struct client *c) {
  if (c->head == c->tail) c->parsed.barrier = false;
  if (held_back(c)) return;
  check_tracking(c);
  const size_t window = window_bytes(c);
  while (!c->pinned && !c->parsed.barrier && c->tail_at < c->wire.in.len && c->tail_at - c->head_at < window &&
         queue_has_room(c)) {
    const char *error;
    size_t size;
    struct buf *in = &c->wire.in;
    if (c->oversized.rest.args && oversized_discard(&c->oversized, in, c->tail_at) == RESP_ERROR) {
      client_end(c, NULL);
      return;
    }
    enum resp_result result = resp_parse(&c->parser, in->data + c->tail_at, in->len - c->tail_at, &size, &error);
    const bool oversized = result == RESP_ERROR && oversized_replace(&c->oversized, &c->parser, in, c->tail_at, error);
    if (oversized) result = resp_parse(&c->parser, in->data + c->tail_at, in->len - c->tail_at, &size, &error);
    if (result == RESP_MORE) return;
    if (result == RESP_ERROR) {
      c->parse_error = error;
      *request_at(c, c->tail++) = (struct request){.route = TO_ROUTER, .effect = MALFORMED};
      c->parsed.barrier = true;
    } else if (take_command(c, size)) {
      c->wire.out_of_memory = true;
      return;
    } else if (oversized) {
      request_at(c, c->tail - 1)->oversized = c->parsed.barrier = true;
    }
  }
}

bool client_parse_again(struct client *c, enum replies replies) {
  for (size_t i = c->head; i < c->tail; i++)
    if (i < c->sent || request_at(c, i)->attempts.maybe_done) return false;
  const struct request *last = request_at(c, c->tail - 1);
  if (last->effect == LOADS_POLICIES) { /* the client did not send it */
    c->tail_at -= last->size;
    if (replace_input(c, last->size, NULL, 0)) c->wire.out_of_memory = true;
    c->policies_until_ms = 0;
  }
  resp_parser_free(&c->parser); /* it may have stopped inside a command */
  c->tail = c->parsed.reads_end = c->head;
  c->tail_at = c->head_at;
  c->blocking.request = 0;
  c->parsed.multi = false;
  c->parsed.multi_refused = true;
  c->parsed.watching = c->watching;
  c->parsed.replies = replies;
  if (c->lane) lane_parse_again(c);
  return true;
}

/* Moves the rest of the input only when that costs no more than the bytes that are dropped. */
static void drop_answered_input(struct client *c) {
  if (!c->head_at || c->head_at < c->wire.in.len - c->head_at) return;
  buf_consume(&c->wire.in, c->head_at);
  c->sent_at -= c->head_at;
  c->tail_at -= c->head_at;
  c->head_at = 0;
}

/* ---- memory ---------------------------------------------------------------------------------------- */

size_t client_memory(const struct client *c) {
  size_t bytes = sizeof *c + wire_memory(&c->wire) + c->multi.cap + c->words.cap + c->policies.bytes +
                 c->capacity * sizeof *c->queue + c->parser.cap * sizeof *c->parser.args;
  bytes += c->named_scripts.digests.cap + c->blocking.ids.cap;
  for (size_t i = 0; i < SETUP_SLOTS; i++) bytes += c->setup[i].cap;
  for (uint64_t rest = c->linked; rest; rest &= rest - 1)
    bytes += sizeof(struct link) + wire_memory(&c->links[__builtin_ctzll(rest)]->wire);
  if (c->subscriptions) bytes += subscriptions_memory(c);
  return c->front ? bytes + front_memory(c) : bytes;
}

/* The memory of a lane counts for its front. */
static void count_memory(struct client *c) {
  const size_t bytes = c->lane ? 0 : client_memory(c);
  c->router->v.memory_bytes += bytes - c->memory;
  c->memory = bytes;
}

static void evict(struct client *c, const char *option) {
  struct router *r = c->router;
  logger_line(r->log, DW_LOG_WARN, "closed the connection from %s, whose %zu bytes of buffers exceed %s", c->peer,
              c->memory, option);
  r->v.memory_closes++;
  client_end(c, "OOM the router closed this connection, which used too much memory. Unanswered writes are in doubt");
  wire_flush(&c->wire);
  front_close(c);
  forward_close_links(c, NO_NODE);
  subscriptions_close(c);
  wire_close(&c->wire);
  r->v.memory_bytes -= c->memory;
  c->memory = 0;
  client_wake(c);
}

static void limit_memory(struct client *c) {
  struct router *r = c->router;
  count_memory(c);
  if (c->memory > r->opt.client_memory) evict(c, "--client-memory");
  while (r->v.memory_bytes > r->opt.memory) {
    struct client *largest = c, *other;
    LIST_FOREACH(other, &r->clients, all) if (other->memory > largest->memory) largest = other;
    evict(largest, "its share of --memory");
  }
}

/* ---- the loop -------------------------------------------------------------------------------------- */

/* The node's replies are not read meanwhile, so the node's deadlines rest, and the client has one instead. */
static void wait_for_client(struct client *c) {
  const uint64_t now_ms = c->router->v.now_ms;
  if (!c->held_since_ms || wire_unsent(&c->wire) < c->unsent) c->held_since_ms = now_ms;
  c->unsent = wire_unsent(&c->wire);
  c->heard_ms = now_ms;
  c->waiting_ms = 0;
  if (now_ms - c->held_since_ms > c->router->opt.timeout_ms && !c->lane)
    evict(c, "an eighth of --client-memory, and are not being read");
}

static void serve(struct client *c) {
  if (c->held_since_ms) wait_for_client(c);
  if (c->closing) return;
  if (c->subscriptions) subscriptions_run(c);
  const size_t first = c->head;
  forward_receive(c);
  if (client_must_become_front(c) && !c->closing && front_may_begin(c)) front_begin(c);
  size_t answered;
  do { /* the router's own answers make room for more requests */
    answered = c->head;
    if (!c->closing) parse_requests(c);
    (c->front ? front_run : forward_send)(c);
  } while (c->head != answered && !c->closing);
  if (c->subscriptions && c->head != first) client_wake(c); /* messages may have waited for those replies */
  if (c->publisher && c->head == c->tail) publishes_release_id(c);
  if (c->leaves && c->head == c->tail) client_end(c, NULL);
  drop_answered_input(c);
  if (c->lane && c->wire.in.cap / 2 > WINDOW_BYTES) wire_trim(&c->wire); /* it is one more copy of a large value */
  const bool was_held = held_back(c), had_ended = client_input_ended(c);
  wire_flush(&c->wire);
  if (c->wire.error[0] && !wire_can_send(&c->wire)) wire_drop_unsent(&c->wire);
  if (c->wire.out_of_memory || (had_ended && !was_held && c->head == c->tail && !c->pinned && !c->lane))
    client_end(c, NULL);
  const bool held = held_back(c), waits = c->head != c->tail || c->pinned || held;
  if (had_ended != client_input_ended(c) || was_held != held) client_wake(c);
  if (!held) c->held_since_ms = 0;
  if (held && !c->held_since_ms) wait_for_client(c);
  for (uint64_t rest = c->linked; rest; rest &= rest - 1) {
    const int node = __builtin_ctzll(rest);
    wire_read(&c->links[node]->wire, !held || node != c->node);
  }
  wire_read(&c->wire, !waits || c->wire.in.len - c->tail_at < window_bytes(c));
  if (c->lane)
    client_wake(c->outer);
  else
    limit_memory(c);
}

void clients_run(struct router *r) {
  for (struct client *c; (c = r->dirty);) {
    r->dirty = c->next_dirty;
    c->dirty = false;
    if (!c->closing) {
      serve(c);
      continue;
    }
    front_close(c);
    forward_close_links(c, NO_NODE);
    subscriptions_close(c);
    if (c->lane) { /* its front has yet to take its last replies */
      client_wake(c->outer);
      continue;
    }
    wire_read(&c->wire, false);
    wire_flush(&c->wire);
    if (!wire_can_send(&c->wire) || !wire_unsent(&c->wire) || r->v.now_ms - c->closing_ms > r->opt.timeout_ms)
      client_free(c);
  }
}

void clients_tick(struct router *r) {
  struct client *c;
  const bool trim = r->v.now_ms >= r->next_trim_ms;
  if (trim) r->next_trim_ms = r->v.now_ms + 1000;
  unsigned opened = 0;
  LIST_FOREACH(c, &r->clients, all) {
    if (opened < IDLE_LINKS_PER_TICK) opened += forward_open_idle_link(c);
    if (c->head != c->tail || c->node != NO_NODE || c->closing || c->held_since_ms) client_wake(c);
    if (c->subscriptions || client_tracks(c)) client_wake(c);
    if (!trim || c->closing) continue;
    if (c->subscriptions) subscriptions_trim(c);
    c->refused_by = 0;
    wire_trim(&c->wire);
    for (uint64_t rest = c->linked; rest; rest &= rest - 1) wire_trim(&c->links[__builtin_ctzll(rest)]->wire);
    count_memory(c);
  }
}

void clients_forget_cluster(struct router *r) {
  struct client *c;
  LIST_FOREACH(c, &r->clients, all) {
    forward_forget_cluster(c);
    if (c->subscriptions) subscriptions_forget_cluster(c);
    client_wake(c);
  }
}

void clients_wake_all(struct router *r) {
  struct client *c;
  LIST_FOREACH(c, &r->clients, all) client_wake(c);
}

void clients_stop(struct router *r) {
  struct client *front;
  LIST_FOREACH(front, &r->clients, all) front_close(front);
  scan_positions_free(&r->scans);
  r->dirty = NULL;
  for (struct client *c = LIST_FIRST(&r->clients), *next; c; c = next) {
    next = LIST_NEXT(c, all);
    client_free(c);
  }
  buf_free(&r->publishers.unused);
}
