/* See blocking.h. */
#include "replication/router/repeats/blocking.h"

#include <stdlib.h>

#include "engine/txn/token_internal.h"
#include "replication/client/request.h"
#include "replication/router/client.h"

#define RENEWAL_MARGIN_MS 5000u
#define UNNOTICED_DELAY_MS 100u
#define TIMEOUT_MAX_MS 1e15 /* a longer timeout counts as none */

/* ---- arguments ------------------------------------------------------------------------------------- */

/* Parses a request again. The result is valid until the client's next command is parsed, and is empty on failure. */
static struct cmd arguments(struct client *c, size_t at, size_t size) {
  struct resp_parser parser;
  struct cmd cmd = {0};
  const char *error;
  resp_parser_init(&parser);
  if (resp_parse(&parser, c->wire.in.data + at, size, &size, &error) != RESP_COMMAND ||
      client_command(c, &parser, at, &cmd))
    c->wire.out_of_memory = true;
  resp_parser_free(&parser);
  return cmd;
}

/* Returns the index of the first key of XREAD or XREADGROUP, and sets that of the timeout if there is one. */
static size_t stream_options(const struct cmd *cmd, size_t *timeout_at) {
  for (size_t i = 1; i + 1 < cmd->argc; i++) {
    if (cmd_is(cmd, i, "streams")) return i + 1;
    if (cmd_is(cmd, i, "block")) *timeout_at = i + 1;
    i += cmd_is(cmd, i, "group") ? 2 : !cmd_is(cmd, i, "noack");
  }
  return cmd->argc;
}

/* The node rejects an invalid timeout at once, so the result does not matter then. */
static uint64_t timeout_in_ms(const struct cmd *cmd, size_t i, double unit_ms) {
  char text[64] = "";
  if (cmd->argl[i] < sizeof text) memcpy(text, cmd->argv[i], cmd->argl[i]);
  const double ms = strtod(text, NULL) * unit_ms;
  return ms > 0 && ms < TIMEOUT_MAX_MS ? (uint64_t)ms + 1 : 0;
}

static void describe(struct blocking *b, struct cmd cmd) {
  size_t timeout_at = 0;
  double unit_ms = 1;
  const bool once = cmd.argc > 2 && cmd_is(&cmd, 0, "dw.once");
  if (once) cmd = (struct cmd){cmd.argc - 2, cmd.argv + 2, cmd.argl + 2};
  b->waits = cmd.argc && cmd_is(&cmd, 0, "dw.wait");
  if (cmd.argc < 3 || b->waits) return;
  if (cmd_is(&cmd, 0, "xread") || cmd_is(&cmd, 0, "xreadgroup")) {
    const size_t first_key = stream_options(&cmd, &timeout_at), keys = (cmd.argc - first_key) / 2;
    if (timeout_at && !once && cmd_is(&cmd, 0, "xread"))
      for (size_t i = cmd.argc - keys; i < cmd.argc; i++) b->dollars += cmd_is(&cmd, i, "$");
  } else {
    timeout_at = cmd_is(&cmd, 0, "blmpop") || cmd_is(&cmd, 0, "bzmpop") ? 1 : cmd.argc - 1;
    if (!cmd_is(&cmd, 0, "wait") && !cmd_is(&cmd, 0, "waitaof")) unit_ms = 1000;
  }
  b->waits = timeout_at;
  if (timeout_at) b->timeout_ms = timeout_in_ms(&cmd, timeout_at, unit_ms);
}

static struct blocking *state_of(struct client *c, size_t index, size_t at) {
  struct blocking *b = &c->blocking;
  if (b->request == index + 1) return b;
  buf_free(&b->ids);
  const uint64_t began_ms = b->policy_request == index ? b->policy_began_ms : 0;
  *b = (struct blocking){.request = index + 1,
                         .began_ms = began_ms,
                         .after_outage = b->after_outage,
                         .delayed = began_ms && c->router->v.now_ms - began_ms > UNNOTICED_DELAY_MS};
  describe(b, arguments(c, at, request_at(c, index)->size));
  return b;
}

/* ---- XREAD with "$" -------------------------------------------------------------------------------- */

static size_t stream_count(const struct cmd *cmd) {
  return (cmd->argc - stream_options(cmd, &(size_t){0})) / 2;
}

/* XREAD waits for their replies. If it blocked first and they were lost, its repeat would miss the entries between. */
static void send_lookups(struct client *c, struct link *l, const struct cmd *cmd) {
  const size_t keys = stream_count(cmd);
  c->blocking.ids.len = 0;
  c->blocking.lookups = c->blocking.dollars;
  for (size_t i = cmd->argc - keys; i < cmd->argc; i++) {
    const void *argv[] = {"XREVRANGE", cmd->argv[i - keys], "+", "-", "COUNT", "1"};
    const size_t argl[] = {9, cmd->argl[i - keys], 1, 1, 5, 1};
    if (cmd_is(cmd, i, "$") && resp_command_append(&l->wire.out, 6, argv, argl)) l->wire.out_of_memory = true;
  }
}

static void send_with_ids(const struct buf *ids, struct link *l, const struct cmd *cmd) {
  const size_t keys = stream_count(cmd);
  struct buf *out = &l->wire.out;
  struct reply_header h;
  size_t at = 0;
  int rc = resp_array(out, cmd->argc);
  for (size_t i = 0; rc == DW_OK && i < cmd->argc; i++) {
    if (i < cmd->argc - keys || !cmd_is(cmd, i, "$")) {
      rc = resp_bulk(out, cmd->argv[i], cmd->argl[i]);
    } else if ((rc = reply_header_parse(&node_replies, ids->data + at, ids->len - at, &h)) == DW_OK) {
      rc = buf_append(out, ids->data + at, h.size + (size_t)h.body);
      at += h.size + (size_t)h.body;
    }
  }
  if (rc) l->wire.out_of_memory = true;
}

void blocking_take_lookup(struct client *c, struct link *l, const uint8_t *reply, size_t n) {
  struct reply_header h = {0};
  size_t at = 0;
  while (reply_header_parse(&node_replies, reply + at, n - at, &h) == DW_OK && h.values) at += h.size;
  struct buf *ids = &c->blocking.ids;
  const int rc = h.kind == '$' ? buf_append(ids, reply + at, h.size + (size_t)h.body)
                               : resp_bulk_str(ids, h.kind == '-' ? "$" : "0-0");
  if (rc) c->wire.out_of_memory = true;
  if (--c->blocking.lookups) return;
  const struct cmd cmd = arguments(c, c->head_at, request_at(c, c->head)->size);
  if (cmd.argc) send_with_ids(ids, l, &cmd);
}

bool blocking_send(struct client *c, struct link *l) {
  struct blocking *b = state_of(c, c->sent, c->sent_at);
  const struct request *q = request_at(c, c->sent);
  b->renews = false;
  b->revokes = b->waits && q->wrap && q->attempts.maybe_done && client_input_ended(c);
  if (!b->dollars) return false;
  const struct cmd cmd = arguments(c, c->sent_at, q->size);
  if (cmd.argc && b->ids.len && !b->lookups)
    send_with_ids(&b->ids, l, &cmd);
  else
    send_lookups(c, l, &cmd);
  return true;
}

/* ---- following a slot ------------------------------------------------------------------------------ */

void blocking_suspend(struct client *lane, struct blocking *saved, size_t request) {
  struct blocking *b = state_of(lane, lane->head, lane->head_at);
  buf_free(&saved->ids);
  *saved = (struct blocking){.request = request + 1, .began_ms = b->began_ms, .lookups = b->lookups, .ids = b->ids};
  b->ids = (struct buf){0};
}

void blocking_resume(struct client *lane, const struct blocking *saved) {
  struct blocking *b = state_of(lane, lane->tail, lane->tail_at);
  b->began_ms = saved->began_ms;
  b->delayed = true;
  if (saved->ids.len && !saved->lookups && buf_append(&b->ids, saved->ids.data, saved->ids.len))
    lane->wire.out_of_memory = true;
}

/* ---- interrupting ---------------------------------------------------------------------------------- */

void blocking_note_outage(struct client *c) {
  if (c->head != c->tail)
    c->blocking.after_outage |= c->failures || !primary_is_up(&c->router->v);
  else if (c->tail_at == c->wire.in.len)
    c->blocking.after_outage = false;
}

void blocking_check_first(struct client *c) {
  const struct request *q = request_at(c, c->head);
  if (q->effect == LOADS_POLICIES) {
    /* If the policies change meanwhile, a second request follows the first. */
    if (!c->blocking.policy_request || c->blocking.policy_request < c->head)
      c->blocking.policy_began_ms = c->router->v.now_ms;
    c->blocking.policy_request = c->head + 1;
    return;
  }
  struct blocking *b = state_of(c, c->head, c->head_at);
  if (!b->began_ms) b->began_ms = c->router->v.now_ms;
  b->delayed |= c->failures || !primary_is_up(&c->router->v);
  if (!client_input_ended(c) || !b->waits || c->head != c->sent || q->effect == WAITS_FOR_FOLLOWERS) return;
  /* Sent now, a pop could take an element that arrived after the client had left. One that may have run is repeated
   * with its token revoked, but the router must not revoke a token of the client. */
  if (!q->attempts.maybe_done && (b->delayed || b->after_outage))
    client_end(c, NULL);
  else if (q->attempts.maybe_done && !q->wrap)
    client_end(c, "INDOUBT the command may have taken effect, and is not repeated for a closed connection");
}

/* A token must stay valid through a failover. A pop with a new token goes to the end of the node's queue, so tokens are
 * renewed only when they approach the age at which the cluster forgets them. */
static bool token_is_aging(const struct router *r, const dw_token *token) {
  if (!r->token_reach_ms) return false;
  const uint64_t reach_ms = r->token_reach_ms > TOKEN_MIN_KEEP_MS ? r->token_reach_ms : TOKEN_MIN_KEEP_MS;
  const uint64_t needed_ms = r->opt.timeout_ms + RENEWAL_MARGIN_MS;
  const uint64_t age_limit_ms = reach_ms - (needed_ms > reach_ms / 2 ? needed_ms : reach_ms / 2);
  return r->v.now_ms + r->id_time_offset_ms >= token_ms(token->bytes) + age_limit_ms;
}

void blocking_interrupt_if_due(struct client *c, struct link *l) {
  struct blocking *b = &c->blocking;
  const struct request *q = request_at(c, c->head);
  if (!b->waits || b->revokes || b->lookups || l->interrupted || wire_unsent(&l->wire)) return;
  const bool ends =
      client_input_ended(c) || (b->delayed && b->timeout_ms && c->router->v.now_ms - b->began_ms >= b->timeout_ms);
  b->renews = !ends && q->wrap && !c->watching && token_is_aging(c->router, &q->token); /* a new link watches nothing */
  if (!ends && !b->renews) return;
  wire_end_sending(&l->wire);
  l->interrupted = true;
}
