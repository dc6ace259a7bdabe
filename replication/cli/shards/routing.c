/* See routing.h. It works in rounds: all queued commands go to their shards, and all replies are read. The commands
 * that were answered with MOVED then go to the new owners, before any later command is sent. */
#include "replication/cli/shards/routing.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "replication/cli/request.h"
#include "replication/cli/shards/owners.h"
#include "replication/client/reply_scan.h"
#include "replication/server/resp/protocol/codec.h"
#include "replication/server/resp/shards/command_slots.h"
#include "replication/util/error_reply.h"
#include "wal/base/service/clock.h"

#define RETRY_MS 10u

/* Where a command goes. The lower numbers are slots. */
enum {
  TO_ANY = SLOT_COUNT,
  TO_ALL,
  TO_ALL_UNTIL_STABLE, /* it is repeated if a slot has moved meanwhile */
  TO_EACH_CONNECTION,  /* also to those that are opened later */
  SPANS_SLOTS,
  HAS_NO_PLACE
};

struct span {
  size_t at, n;
};

/* A command, or a whole transaction. */
struct unit {
  struct span request, reply; /* in `requests` and `replies`; the reply is empty while it is awaited */
  size_t commands;
  unsigned target;
};

struct routing {
  const char *node;
  unsigned timeout_ms;
  struct deployment *owners;
  struct link {
    struct resp_client *client; /* NULL: not connected */
    char address[ADDRESS_BYTES];
    size_t read; /* bytes of its input that were used */
  } links[MAX_SHARDS];
  struct buf setup; /* the commands for a new connection */
  size_t setup_commands;
  struct resp_parser parser;
  struct buf arguments; /* memory for a struct cmd */
  struct buf units, requests, replies;
  struct buf transaction; /* the commands from MULTI on */
  struct unit open;       /* describes them; it has no commands outside a transaction */
};

/* ---- where a command goes ---------------------------------------------------------------------------- */

static unsigned combine(unsigned a, unsigned b) {
  if (a == TO_ANY || b == TO_ANY) return a == TO_ANY ? b : a;
  return a == b ? a : SPANS_SLOTS;
}

static unsigned target_without_keys(const struct cmd *cmd) {
  static const struct {
    const char *name;
    unsigned target;
  } rows[] = {{"PING", TO_ANY},
              {"ECHO", TO_ANY},
              {"TIME", TO_ANY},
              {"SELECT", TO_ANY},
              {"PUBLISH", TO_ANY},
              {"FUNCTION", TO_ALL},
              {"SCRIPT", TO_ALL},
              {"UNWATCH", TO_ALL},
              {"WAIT", TO_ALL},
              {"FLUSHALL", TO_ALL_UNTIL_STABLE},
              {"FLUSHDB", TO_ALL_UNTIL_STABLE},
              {"AUTH", TO_EACH_CONNECTION},
              {"DW.BULK", TO_EACH_CONNECTION},
              {"DW.MODE", TO_EACH_CONNECTION},
              {"DW.READ", TO_EACH_CONNECTION}};
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
    if (cmd_is(cmd, 0, rows[i].name)) return rows[i].target;
  return HAS_NO_PLACE;
}

/* Any shard can report that a command is malformed. */
static unsigned target_of(struct cmd cmd) {
  if (cmd.argc > 2 && cmd_is(&cmd, 0, "DW.ONCE")) cmd = (struct cmd){cmd.argc - 2, cmd.argv + 2, cmd.argl + 2};
  const struct cmd_spec *spec = resp_find(cmd.argv[0], cmd.argl[0]);
  struct used_slots used = {0};
  if (!spec || !arity_fits(spec->arity, cmd.argc)) return TO_ANY;
  command_add_slots(&cmd, spec, &used);
  return used.several ? SPANS_SLOTS : used.any ? used.slot : target_without_keys(&cmd);
}

static size_t shard_of(const struct routing *r, const struct unit *u) {
  return u->target < SLOT_COUNT ? r->owners->server[u->target] : 0;
}

/* ---- connections ------------------------------------------------------------------------------------- */

/* The reply points into the connection's input until the next call. */
static int read_one(struct routing *r, struct link *l, struct slice *reply) {
  static const struct reply_limits limits = {REPLY_RESP2, 65536, 1u << 30, UINT64_MAX};
  struct connection *io = resp_client_connection(l->client);
  struct connection_events events;
  struct reply_scan scan = {0};
  struct scanned_reply found = {0};
  int rc;
  while ((rc = l->read == io->in.len ? DW_WOULD_BLOCK
                                     : reply_scan(&scan, &limits, io->in.data + l->read, io->in.len - l->read,
                                                  &found)) == DW_WOULD_BLOCK) {
    if (l->read) buf_consume(&io->in, l->read);
    l->read = 0;
    rc = connection_wait(io, true, (const int[2]){-1, -1}, (int)r->timeout_ms, &events);
    if (events.timed_out) rc = dw_fail(DW_TIMEOUT, "%s has not answered for %u s", io->name, r->timeout_ms / 1000);
    if (rc || (events.writable && (rc = connection_send(io)))) return rc;
  }
  if (rc) return dw_fail(rc, "%s sent data that is not a RESP reply", io->name);
  *reply = (struct slice){io->in.data + l->read, found.size};
  l->read += found.size;
  return DW_OK;
}

static bool is_error(const struct routing *r, struct span reply) {
  return reply.n && r->replies.data[reply.at] == '-';
}

static int keep_reply(struct routing *r, struct slice reply, struct span *out) {
  const size_t at = r->replies.len;
  const int rc = append_slice(&r->replies, reply);
  if (rc == DW_OK) *out = (struct span){at, reply.n};
  return rc;
}

/* Keeps the last of `count` replies. If that is an error, it keeps the first error, which says why EXEC has failed. */
static int read_replies(struct routing *r, struct link *l, size_t count, struct span *out) {
  struct span kept = {0};
  int rc = DW_OK;
  for (size_t left = count; rc == DW_OK && left; left--) {
    struct slice reply = {0};
    rc = read_one(r, l, &reply);
    if (rc == DW_OK && reply.n && (reply.data[0] == '-' ? !kept.n : left == 1)) rc = keep_reply(r, reply, &kept);
  }
  if (rc == DW_OK) *out = kept;
  return rc;
}

static int connect_link(struct routing *r, struct link *l, const char *address) {
  resp_client_close(l->client);
  *l = (struct link){0};
  int rc = resp_client_open_as(address, NULL, r->timeout_ms, &l->client);
  if (rc == DW_OK && r->setup.len) rc = resp_client_queue(l->client, r->setup.data, r->setup.len);
  for (size_t i = 0; rc == DW_OK && i < r->setup_commands; i++) {
    struct slice reply = {0};
    if ((rc = read_one(r, l, &reply)) == DW_OK && reply.n && reply.data[0] == '-')
      rc = dw_fail(DW_INVALID, "%s: %.*s", address, (int)reply.n - 3, reply.data + 1);
  }
  if (rc == DW_OK) memcpy(l->address, address, strlen(address));
  return rc;
}

static int queue_unit(struct routing *r, size_t shard, const struct unit *u) {
  struct link *l = &r->links[shard];
  const char *address = r->owners->shards[shard].primary;
  const int rc = strcmp(l->address, address) == 0 ? DW_OK : connect_link(r, l, address);
  return rc ? rc : resp_client_queue(l->client, r->requests.data + u->request.at, u->request.n);
}

/* ---- rounds ------------------------------------------------------------------------------------------ */

static bool is_redirect(const struct routing *r, struct span reply) {
  if (!is_error(r, reply)) return false;
  const struct error_reply e = error_reply_parse(r->replies.data + reply.at + 1, reply.n - 1);
  return e.rc == DW_WRONG_SHARD && e.reason != REASON_TEMPORARY;
}

/* Sends the units that have no reply. Those that are redirected still have none afterwards. */
static int run_round(struct routing *r, struct unit *first, const struct unit *end, bool *redirected) {
  struct slot_set moved = {0};
  int rc = DW_OK;
  *redirected = false;
  for (const struct unit *u = first; rc == DW_OK && u < end; u++)
    if (!u->reply.n) rc = queue_unit(r, shard_of(r, u), u);
  for (size_t i = 0; rc == DW_OK && i < r->owners->count; i++)
    if (r->links[i].client) rc = connection_send(resp_client_connection(r->links[i].client));
  for (struct unit *u = first; rc == DW_OK && u < end; u++) {
    if (u->reply.n) continue;
    rc = read_replies(r, &r->links[shard_of(r, u)], u->commands, &u->reply);
    if (rc || u->target >= SLOT_COUNT) continue;
    if (is_redirect(r, u->reply)) {
      slot_set_add(&moved, u->target);
      u->reply.n = 0;
      *redirected = true;
    } else if (slot_set_has(&moved, u->target) && !is_error(r, u->reply)) {
      rc = dw_fail(DW_CONFLICT, "slot %u has moved away and back, and its commands ran out of order", u->target);
    }
  }
  return rc;
}

/* Runs the units, and appends their replies in order. After an error, it stops before the first one that is missing. */
static int finish_units(struct routing *r, struct buf *out) {
  if (!r->units.len) return DW_OK;
  struct unit *first = (void *)r->units.data, *end = (void *)(r->units.data + r->units.len);
  bool redirected, moved = false;
  int rc = run_round(r, first, end, &redirected);
  for (const uint64_t until_ms = monotonic_ms() + r->timeout_ms; rc == DW_OK && redirected;) {
    rc = monotonic_ms() < until_ms ? owners_refresh(r->node, r->timeout_ms, &r->owners, &moved)
                                   : dw_fail(DW_TIMEOUT, "the shards keep redirecting the same commands");
    if (rc == DW_OK && !moved) sleep_ms(RETRY_MS); /* a redirect may precede the map that explains it */
    if (rc == DW_OK) rc = run_round(r, first, end, &redirected);
  }
  for (const struct unit *u = first; u < end && u->reply.n; u++)
    if (buf_append(out, r->replies.data + u->reply.at, u->reply.n)) return DW_NO_MEMORY;
  r->units.len = r->requests.len = r->replies.len = 0;
  return rc;
}

/* The unit gets the first error as its reply, or else the last reply. */
static int broadcast_once(struct routing *r, struct unit *u) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < r->owners->count; i++) {
    struct span reply = {0};
    if ((rc = queue_unit(r, i, u)) == DW_OK) rc = read_replies(r, &r->links[i], u->commands, &reply);
    if (!is_error(r, u->reply)) u->reply = reply;
  }
  return rc;
}

static int broadcast(struct routing *r, struct unit *u) {
  bool moved;
  int rc = owners_refresh(r->node, r->timeout_ms, &r->owners, &moved);
  for (unsigned attempt = 0; rc == DW_OK; attempt++) {
    rc = attempt < OWNERS_ATTEMPTS ? broadcast_once(r, u) : owners_fail_moving();
    if (rc || u->target != TO_ALL_UNTIL_STABLE) break;
    if ((rc = owners_refresh(r->node, r->timeout_ms, &r->owners, &moved)) || !moved) break;
  }
  if (rc || u->target != TO_EACH_CONNECTION || is_error(r, u->reply)) return rc;
  r->setup_commands += u->commands;
  return buf_append(&r->setup, r->requests.data + u->request.at, u->request.n);
}

/* ---- commands ---------------------------------------------------------------------------------------- */

static int answer(struct routing *r, const char *reply) {
  struct unit u = {0};
  const int rc = keep_reply(r, (struct slice){(const uint8_t *)reply, strlen(reply)}, &u.reply);
  return rc ? rc : buf_append(&r->units, &u, sizeof u);
}

/* A command for all shards waits for the earlier ones, which may have to be sent again. */
static int add_unit(struct routing *r, struct unit u, struct slice bytes, struct buf *out) {
  if (u.target == SPANS_SLOTS)
    return answer(r, "-ERR the command or transaction spans several hash slots, so a sharded deployment cannot run it; "
                     "give its keys the same {hash tag}, or split it\r\n");
  if (u.target == HAS_NO_PLACE) return answer(r, "-ERR the command has no key, so it belongs to no shard\r\n");
  const bool is_for_all = u.target > TO_ANY;
  int rc = is_for_all ? finish_units(r, out) : DW_OK;
  u.request = (struct span){r->requests.len, bytes.n};
  if (rc == DW_OK) rc = append_slice(&r->requests, bytes);
  if (rc == DW_OK && is_for_all) rc = broadcast(r, &u);
  return rc ? rc : buf_append(&r->units, &u, sizeof u);
}

/* The slot of a transaction is known only at its end, so its commands are acknowledged here. */
static int add_command(struct routing *r, const struct cmd *cmd, struct slice bytes, struct buf *out) {
  struct unit *t = &r->open;
  if (!t->commands && !cmd_is(cmd, 0, "MULTI"))
    return add_unit(r, (struct unit){.commands = 1, .target = target_of(*cmd)}, bytes, out);
  if (!t->commands) r->transaction.len = 0;
  const int rc = append_slice(&r->transaction, bytes);
  if (rc) return rc;
  t->commands++;
  if (cmd_is(cmd, 0, "EXEC") || cmd_is(cmd, 0, "DISCARD")) {
    const struct unit whole = *t;
    *t = (struct unit){0};
    return cmd_is(cmd, 0, "EXEC") ? add_unit(r, whole, buf_slice(&r->transaction), out) : answer(r, "+OK\r\n");
  }
  t->target = t->commands == 1 ? TO_ANY : combine(t->target, target_of(*cmd));
  return answer(r, t->commands == 1 ? "+OK\r\n" : "+QUEUED\r\n");
}

static int exchange(void *self, const struct buf *commands, struct buf *out, unsigned timeout_ms) {
  struct routing *r = self;
  int rc = DW_OK;
  r->timeout_ms = timeout_ms;
  for (size_t at = 0, used = 0; rc == DW_OK && at < commands->len; at += used) {
    const uint8_t *bytes = commands->data + at;
    const char *why = "it is incomplete";
    struct cmd cmd;
    if (resp_parse(&r->parser, bytes, commands->len - at, &used, &why) != RESP_COMMAND)
      rc = dw_fail(DW_INVALID, "cannot send a command to its shard: %s", why);
    else if (r->parser.argc && (rc = cli_parsed_command(&r->parser, bytes, &r->arguments, &cmd)) == DW_OK)
      rc = add_command(r, &cmd, (struct slice){bytes, used}, out);
  }
  return rc ? rc : finish_units(r, out);
}

static void destroy(void *self) {
  struct routing *r = self;
  struct buf *const buffers[] = {&r->setup, &r->arguments, &r->units, &r->requests, &r->replies, &r->transaction};
  for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) buf_free(buffers[i]);
  for (size_t i = 0; i < MAX_SHARDS; i++) resp_client_close(r->links[i].client);
  resp_parser_free(&r->parser);
  deployment_free(r->owners);
  free(r);
}

int routing_attach(struct resp_client *client, const char *node, unsigned timeout_ms, bool *is_sharded) {
  struct deployment *owners;
  const int rc = owners_find(node, timeout_ms, &owners);
  *is_sharded = owners != NULL;
  if (!owners) return rc;
  struct routing *r = calloc(1, sizeof *r);
  if (!r) {
    deployment_free(owners);
    return dw_fail_nomem(sizeof *r);
  }
  r->node = node;
  r->owners = owners;
  resp_parser_init(&r->parser);
  resp_client_set_transport(client, (struct resp_transport){r, exchange, destroy});
  return DW_OK;
}
