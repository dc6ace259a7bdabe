/* Connection commands: PING, ECHO, QUIT, RESET, HELLO, AUTH, MONITOR and TIME. Their replies and error texts match
 * those of Redis. */
#include "replication/server/resp/commands/session.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/commands/info.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/monitor.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/feed/feed_commands.h"
#include "replication/server/resp/protocol/map_entries.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/role.h"
#include "wal/base/env.h"

static enum handled cmd_echo(struct conn *c, const struct cmd *cmd);
static enum handled cmd_ping(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc > 2)
    conn_error(c, "ERR wrong number of arguments for 'ping' command");
  else if (c->pubsub.subscriber && c->proto == RESP2) { /* the format that Redis uses for subscribers */
    resp_array(&c->output.buf, 2);
    resp_bulk_str(&c->output.buf, "pong");
    resp_bulk(&c->output.buf, cmd->argc == 2 ? cmd->argv[1] : (const uint8_t *)"", cmd->argc == 2 ? cmd->argl[1] : 0);
  } else if (cmd->argc == 2)
    return cmd_echo(c, cmd);
  else
    resp_simple(&c->output.buf, "PONG");
  return HANDLED;
}

bool reserve_echo_reply(struct conn *c, const struct cmd *cmd, size_t first) {
  size_t bytes = 0;
  for (size_t i = first; i < cmd->argc; i++) bytes += cmd->argl[i] + 64;
  int rc = memory_reserve(c, &c->output.buf, bytes);
  if (rc) reply_rc(c, rc, dw_error());
  return rc == DW_OK;
}

static enum handled cmd_echo(struct conn *c, const struct cmd *cmd) {
  if (reserve_echo_reply(c, cmd, 1)) resp_bulk(&c->output.buf, cmd->argv[1], cmd->argl[1]);
  return HANDLED;
}

static enum handled cmd_quit(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_simple(&c->output.buf, "OK");
  c->quit = true;
  return HANDLED;
}

static enum handled cmd_reset(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  txn_leave(c);
  tokens_reset(&c->tokens);
  feed_reader_close(c);
  delivery_leave(c);
  monitor_stop(c);
  if (c->tracker) tracking_off(c);
  c->write = (dw_write_options){0};
  c->bulk = false;
  c->read = conn_default_read(c->s);
  c->read_source = READ_BY_DEFAULT;
  c->proto = RESP2;
  c->db = 0;
  c->output.mode = REPLY_ON;
  (void)clients_set_label(c, LABEL_NAME, NULL, 0);
  c->asked_sentinel = c->asked_more = false;
  c->cluster = (struct conn_cluster){0};
  auth_reset(c);
  resp_simple(&c->output.buf, "RESET");
  return HANDLED;
}

/* ---- names and passwords ------------------------------------------------------------------------- */

bool set_client_label(struct conn *c, enum client_label label, const uint8_t *name, size_t n) {
  static const char *const subjects[CLIENT_LABELS] = {"Client names", "lib-name", "lib-ver"};
  bool plain = true;
  for (size_t i = 0; i < n; i++) plain &= name[i] >= '!' && name[i] <= '~';
  if (!plain)
    conn_error(c, "ERR %s cannot contain spaces, newlines or special characters.", subjects[label]);
  else if (n > NAME_MAX_BYTES)
    conn_error(c, "ERR %s can have at most %u bytes.", subjects[label], NAME_MAX_BYTES);
  else if (clients_set_label(c, label, name, n) == DW_OK)
    return true;
  else
    conn_error(c, "OOM out of memory; the connection was not changed");
  return false;
}

/* `name` and `password` are argument indexes; `name` is 0 for the user `default`. If this returns false, the handler
 * must return *h. */
static bool auth(struct conn *c, const struct cmd *cmd, size_t name, size_t password, enum handled *h) {
  if (c->access.password_checked || auth_has_users(c)) return auth_log_in(c, cmd, name, password, h);
  /* Behave like Redis without passwords: the only user is `default`, and any password is accepted. */
  *h = HANDLED;
  if (name && cmd->argl[name] == 7 && memcmp(cmd->argv[name], USER_DEFAULT, 7) == 0) return true;
  conn_error(
      c, name ? WRONGPASS
              : "ERR AUTH <password> called without any password configured for the default user. Are you sure your "
                "configuration is correct?");
  return false;
}

static enum handled cmd_auth(struct conn *c, const struct cmd *cmd) {
  enum handled h = HANDLED;
  if (cmd->argc > 3)
    conn_error(c, "ERR syntax error");
  else if (auth(c, cmd, cmd->argc - 2, cmd->argc - 1, &h))
    resp_simple(&c->output.buf, "OK");
  return h;
}

/* AUTH is handled before SETNAME, whatever their order. If an option is repeated, the last one applies. If this
 * returns false, the handler must return *h. */
static bool hello_options(struct conn *c, const struct cmd *cmd, enum handled *h) {
  size_t user = 0, name = 0;
  for (size_t i = 2; i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "AUTH") && i + 2 < cmd->argc) {
      user = i + 1;
      i += 2;
    } else if (cmd_is(cmd, i, "SETNAME") && i + 1 < cmd->argc) {
      name = ++i;
    } else {
      conn_error(c, "ERR Syntax error in HELLO option '%.*s'", (int)(cmd->argl[i] < 64 ? cmd->argl[i] : 64),
                 (const char *)cmd->argv[i]);
      return false;
    }
  }
  if (user && !auth(c, cmd, user, user + 1, h)) return false;
  if (auth_granted(c)) return !name || set_client_label(c, LABEL_NAME, cmd->argv[name], cmd->argl[name]);
  auth_refuse_unauthenticated(
      c, "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> "
         "option can be used to authenticate the client and select the RESP protocol version at the same time");
  return false;
}

static enum handled cmd_hello(struct conn *c, const struct cmd *cmd) {
  long long version = c->proto;
  if (cmd->argc > 1 && !cmd_int(cmd, 1, &version))
    return conn_error(c, "ERR Protocol version is not an integer or out of range");
  if (version != RESP2 && version != RESP3) {
    return conn_error(c, "NOPROTO unsupported protocol version");
  }
  enum handled h = HANDLED;
  if (!hello_options(c, cmd, &h)) return h;
  c->proto = (enum resp_proto)version;
  resp_map(&c->output.buf, c->proto, 7);
  map_add_text(&c->output.buf, "server", "dabbawal");
  map_add_text(&c->output.buf, "version", dw_version());
  map_add_number(&c->output.buf, "proto", c->proto);
  map_add_number(&c->output.buf, "id", c->id);
  map_add_text(&c->output.buf, "mode", conn_mode(c));
  map_add_text(&c->output.buf, "role", view_is_master(loop_view(c->l, true)) ? "master" : "replica");
  resp_bulk_str(&c->output.buf, "modules");
  resp_array(&c->output.buf, 0);
  return HANDLED;
}

static enum handled cmd_time(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  uint64_t us = env_posix()->ops->wall_ns(env_posix()) / 1000;
  char text[24];
  resp_array(&c->output.buf, 2);
  snprintf(text, sizeof text, "%llu", (unsigned long long)(us / 1000000));
  resp_bulk_str(&c->output.buf, text);
  snprintf(text, sizeof text, "%llu", (unsigned long long)(us % 1000000));
  resp_bulk_str(&c->output.buf, text);
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("ping", -1, CMD_PIPELINE | CMD_PUBSUB | CMD_SENTINEL, ANY_USER, cmd_ping, NULL, NO_KEY, "connection", "[message]", "Returns PONG, or the message if one is given.", SAME),
    COMMAND("echo", 2, CMD_PIPELINE, ANY_USER, cmd_echo, NULL, NO_KEY, "connection", "message", "Returns the given message.", SAME),
    COMMAND("quit", -1, CMD_NO_MULTI | CMD_PUBSUB | CMD_SENTINEL, ANYBODY, cmd_quit, NULL, NO_KEY, "connection", "", "Closes the connection.", SAME),
    COMMAND("reset", 1, CMD_NO_MULTI | CMD_PUBSUB | CMD_SENTINEL, ANYBODY, cmd_reset, NULL, NO_KEY, "connection", "", "Resets this connection to the state of a new connection.", SAME),
    COMMAND("hello", -1, CMD_BAD_MULTI | CMD_SENTINEL | CMD_SECRET, ANYBODY, cmd_hello, NULL, NO_KEY, "connection", "[protover [AUTH username password] [SETNAME clientname]]", "Selects RESP2 or RESP3, optionally logs in and names the connection, and returns information about the server.", "Not allowed inside MULTI."),
    COMMAND("auth", -2, CMD_BAD_MULTI | CMD_SENTINEL | CMD_SECRET, ANYBODY, cmd_auth, NULL, NO_KEY, "connection", "[username] password", "Logs in as a user. If the cluster has no users, the user name `default` is accepted with any password.", "Not allowed inside MULTI. Failed logins delay later attempts; see [users and permissions](../operations/security/users.md)."),
    COMMAND("monitor", 1, CMD_BAD_MULTI, PERM_ADMIN, cmd_monitor, NULL, NO_KEY, "server", "", "Streams the commands that this node runs, until RESET.", "The user also needs read access to all keys and channels, and residency rules apply. Long commands are truncated. See the [details](../../replication/server/resp/README.md#monitor)."),
    COMMAND("time", 1, CMD_PIPELINE, ANY_USER, cmd_time, NULL, NO_KEY, "server", "", "Returns the time of this node's system clock, as Unix seconds and microseconds.", SAME),
};
/* clang-format on */
COMMAND_LIST(session_commands, specs);
