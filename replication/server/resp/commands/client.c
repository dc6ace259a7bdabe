/* The CLIENT command. Other connections may belong to other threads, so they are described from the state that they
 * publish (resp/clients.c). */
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/commands/session.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/reply_mode.h"
#include "replication/server/resp/server_state.h"
#include "replication/util/address.h"

/* ---- describing a connection ------------------------------------------------------------------------- */

static int load(const atomic_int *v) {
  return atomic_load_explicit(v, memory_order_relaxed);
}

static size_t load_size(const atomic_size_t *v) {
  return atomic_load_explicit(v, memory_order_relaxed);
}

/* The socket stays open while the connection is in the client list. */
void client_local_address(const struct conn *c, char out[DW_ADDRESS_BYTES]) {
  struct sockaddr_storage at;
  int len = sizeof at;
  out[0] = 0;
  if (uv_tcp_getsockname(&c->tcp, (struct sockaddr *)&at, &len) == 0)
    address_format((struct sockaddr *)&at, out, DW_ADDRESS_BYTES);
}

static bool is_subscribed(const struct conn *c) {
  return load(&c->shown.channels) + load(&c->shown.patterns) + load(&c->shown.sharded_channels) > 0;
}

/* Returns a reference that the caller must release, or NULL if there are no users or they cannot be read. */
static struct user_table *acquire_users(const struct conn *c) {
  return c->s->opt.users ? users_table(c->s->opt.users) : NULL;
}

/* As in Redis, a client that has not logged in is shown as `default`. */
static const char *user_of(const struct conn *c, const struct user_table *users) {
  const uint32_t id = atomic_load_explicit(&c->access.shown, memory_order_relaxed);
  const char *name = id == USER_ID_NOBODY ? USER_DEFAULT : table_name_of(users, id);
  return name ? name : "(deleted)";
}

/* Appends one line of CLIENT LIST. The caller must hold clients.mu, unless `c` is its own connection. */
static void client_line(const struct conn *c, const struct user_table *users, struct buf *out) {
  char line[700], local[DW_ADDRESS_BYTES], flags[5] = "", command[64] = "NULL", user[USER_NAME_BYTES];
  uv_os_fd_t fd = -1;
  const uint64_t now = server_now_ns(), active = atomic_load_explicit(&c->shown.active_ns, memory_order_relaxed);
  const int multi = load(&c->shown.multi), last = load(&c->shown.command);
  const size_t queued = load_size(&c->shown.multi_bytes), sent = load_size(&c->shown.output),
               input = load_size(&c->shown.input);
  client_local_address(c, local);
  const long long redirect = tracker_redirect(c->tracker);
  snprintf(flags, sizeof flags, "%s%s%s%s", is_subscribed(c) ? "P" : "", multi >= 0 ? "x" : "",
           client_is_blocked(c) ? "b" : "", redirect >= 0 ? "t" : "");
  if (last >= 0) snprintf(command, sizeof command, "%s", catalog()->at[last].name);
  snprintf(user, sizeof user, "%s", user_of(c, users));
  for (char *space = user; (space = strchr(space, ' '));) *space = '-'; /* "(local socket)": spaces separate fields */
  (void)uv_fileno((const uv_handle_t *)&c->tcp, &fd);
  int n = snprintf(line, sizeof line, "id=%llu addr=%s laddr=%s fd=%d name=", (unsigned long long)c->id, c->peer, local,
                   fd);
  resp_raw(out, line, (size_t)n);
  if (c->name) resp_raw(out, c->name, strlen(c->name));
  /* Client libraries expect every field that Redis has. Fields without an equivalent here are 0. */
  n = snprintf(line, sizeof line,
               " age=%llu idle=%llu flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d qbuf=%zu qbuf-free=0 argv-mem=0 "
               "multi-mem=%zu rbs=0 rbp=0 obl=%zu oll=0 omem=%zu tot-mem=%zu events=r cmd=%s user=%s redir=%lld "
               "resp=%d\n",
               (unsigned long long)((now - c->since_ns) / 1000000000u),
               (unsigned long long)(now > active ? (now - active) / 1000000000u : 0), *flags ? flags : "N",
               load(&c->shown.db), load(&c->shown.channels), load(&c->shown.patterns), load(&c->shown.sharded_channels),
               multi, input, queued, sent, sent, input + queued + sent, command, user, redirect, load(&c->shown.proto));
  resp_raw(out, line, (size_t)n);
}

/* ---- filters ----------------------------------------------------------------------------------------- */

struct filter {
  const struct cmd *cmd;
  long long id, *ids; /* 0 and NULL match any ID. `ids` is sorted for binary search, because it can be long */
  size_t id_count;
  struct user_table *users;       /* from acquire_users */
  size_t addr, laddr, type, user; /* argument indexes; 0: no filter */
  long long max_age;              /* match only connections older than this many seconds; 0: no filter */
  const struct conn *except;
  bool routed; /* the caller is a router's client, which must not notice the probes of routers */
};

static bool is_text(const struct cmd *cmd, size_t i, const char *text) {
  return cmd->argl[i] == strlen(text) && memcmp(cmd->argv[i], text, cmd->argl[i]) == 0;
}

static int by_number(const void *a, const void *b) {
  const long long x = *(const long long *)a, y = *(const long long *)b;
  return (x > y) - (x < y);
}

/* A router's listener without subscriptions can only wait, and its client has another connection for its commands. Any
 * client can claim to be one, so it is hidden only from routers. */
static bool is_spare(const struct conn *c) {
  return c->listens && !is_subscribed(c);
}

/* SKIPME also covers the listener of a router's client, because the router would close that client. */
static bool is_skipped(const struct filter *f, const struct conn *c) {
  return c == f->except ||
         (f->except && c->listens && c->id == f->except->id && c->access.shown == f->except->access.shown);
}

/* Replication does not use Redis connections, so the types master, replica and slave match nothing. */
static bool matches(const struct filter *f, const struct conn *c) {
  char local[DW_ADDRESS_BYTES];
  const long long id = (long long)c->id;
  if ((f->id && f->id != id) || is_skipped(f, c) || (f->routed && c->probes)) return false;
  if (f->ids && !bsearch(&id, f->ids, f->id_count, sizeof id, by_number)) return false;
  if (f->addr && !is_text(f->cmd, f->addr, c->peer)) return false;
  if (f->user && !is_text(f->cmd, f->user, user_of(c, f->users))) return false;
  if (f->type &&
      !(cmd_is(f->cmd, f->type, "normal") ? !is_subscribed(c) : cmd_is(f->cmd, f->type, "pubsub") && is_subscribed(c)))
    return false;
  if (f->max_age && server_now_ns() - c->since_ns < (uint64_t)f->max_age * 1000000000u) return false;
  if (!f->laddr) return true;
  client_local_address(c, local);
  return is_text(f->cmd, f->laddr, local);
}

uint32_t client_list_length(const struct conn *c) {
  if (!c->routed) return clients_count(c->s);
  uint32_t n = 0;
  pthread_mutex_lock(&c->s->clients.mu);
  for (const struct conn *o = c->s->clients.head; o; o = o->all_next) n += !o->probes && !is_spare(o);
  pthread_mutex_unlock(&c->s->clients.mu);
  return n;
}

static bool check_type(struct conn *c, const struct cmd *cmd, size_t i) {
  static const char *const types[] = {"normal", "master", "replica", "slave", "pubsub"};
  for (size_t k = 0; k < sizeof types / sizeof *types; k++)
    if (cmd_is(cmd, i, types[k])) return true;
  conn_error(c, "ERR Unknown client type '%.*s'", QUOTED_ARG(cmd, i));
  return false;
}

/* ---- LIST, INFO, KILL, UNBLOCK ----------------------------------------------------------------------- */

static enum handled client_info(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  struct buf line = {0};
  clients_show(c);
  struct user_table *users = acquire_users(c);
  client_line(c, users, &line);
  table_release(users);
  resp_text(&c->output.buf, c->proto, line.data, line.len);
  buf_free(&line);
  return HANDLED;
}

static bool list_filter(struct conn *c, const struct cmd *cmd, struct filter *f) {
  if (cmd->argc == 2) return true;
  if (cmd_is(cmd, 2, "TYPE") && cmd->argc == 4) {
    f->type = 3;
    return check_type(c, cmd, 3);
  }
  if (!cmd_is(cmd, 2, "ID") || cmd->argc == 3) {
    conn_error(c, "ERR syntax error");
    return false;
  }
  f->ids = malloc((cmd->argc - 3) * sizeof *f->ids);
  if (!f->ids) {
    conn_error(c, "OOM out of memory; cannot run CLIENT LIST");
    return false;
  }
  for (size_t i = 3; i < cmd->argc; i++) {
    if (cmd_int(cmd, i, &f->ids[f->id_count++]) && f->ids[i - 3] > 0) continue;
    conn_error(c, "ERR Invalid client ID");
    return false;
  }
  qsort(f->ids, f->id_count, sizeof *f->ids, by_number);
  return true;
}

static enum handled client_list(struct conn *c, const struct cmd *cmd) {
  struct filter f = {.cmd = cmd, .routed = c->routed};
  struct buf all = {0};
  if (!list_filter(c, cmd, &f)) {
    free(f.ids);
    return HANDLED;
  }
  clients_show(c);
  f.users = acquire_users(c);
  pthread_mutex_lock(&c->s->clients.mu);
  for (const struct conn *o = c->s->clients.head; o; o = o->all_next)
    if (!(c->routed && is_spare(o)) && matches(&f, o)) client_line(o, f.users, &all);
  pthread_mutex_unlock(&c->s->clients.mu);
  table_release(f.users);
  free(f.ids);
  const int rc = memory_reserve(c, &c->output.buf, all.len);
  if (rc)
    reply_rc(c, rc, dw_error());
  else
    resp_text(&c->output.buf, c->proto, all.data, all.len);
  buf_free(&all);
  return HANDLED;
}

/* Returns false if an error has been sent. */
static bool kill_filter(struct conn *c, const struct cmd *cmd, struct filter *f) {
  for (size_t i = 2; i < cmd->argc; i += 2) {
    const size_t v = i + 1;
    if (v == cmd->argc) {
      conn_error(c, "ERR syntax error");
      return false;
    }
    if (cmd_is(cmd, i, "ID")) {
      if (!cmd_int(cmd, v, &f->id) || f->id < 1) {
        conn_error(c, "ERR client-id should be greater than 0");
        return false;
      }
    } else if (cmd_is(cmd, i, "ADDR")) {
      f->addr = v;
    } else if (cmd_is(cmd, i, "LADDR")) {
      f->laddr = v;
    } else if (cmd_is(cmd, i, "TYPE")) {
      if (!check_type(c, cmd, v)) return false;
      f->type = v;
    } else if (cmd_is(cmd, i, "USER")) {
      f->user = v;
      if (!is_text(cmd, v, USER_DEFAULT) && !(f->users && table_find(f->users, cmd->argv[v], cmd->argl[v]))) {
        conn_error(c, "ERR No such user '%.*s'", QUOTED_ARG(cmd, v));
        return false;
      }
    } else if (cmd_is(cmd, i, "SKIPME") && (cmd_is(cmd, v, "YES") || cmd_is(cmd, v, "NO"))) {
      f->except = cmd_is(cmd, v, "YES") ? c : NULL;
    } else if (!cmd_is(cmd, i, "MAXAGE") || !cmd_int(cmd, v, &f->max_age) || f->max_age < 1 ||
               f->max_age > 1000000000) {
      conn_error(c, "ERR syntax error");
      return false;
    }
  }
  return true;
}

/* The calling connection closes after its reply has been sent. Other connections are closed by their own event
 * loops. */
static enum handled client_kill(struct conn *c, const struct cmd *cmd) {
  struct filter f = {.cmd = cmd, .except = cmd->argc == 3 ? NULL : c, .users = acquire_users(c), .routed = c->routed};
  long long killed = 0, spares = 0;
  if (cmd->argc == 3) f.addr = 2;
  if (cmd->argc > 3 && !kill_filter(c, cmd, &f)) {
    table_release(f.users);
    return HANDLED;
  }
  pthread_mutex_lock(&c->s->clients.mu);
  for (struct conn *o = c->s->clients.head; o; o = o->all_next) {
    if (!matches(&f, o) || atomic_load(&o->killed)) continue;
    ++*(is_spare(o) ? &spares : &killed);
    if (o == c) {
      c->quit = true;
      atomic_store(&c->killed, c->routed);
      continue;
    }
    atomic_store(&o->killed, true);
    atomic_store(&o->l->any_killed, true);
    uv_async_send(&o->l->wake);
  }
  pthread_mutex_unlock(&c->s->clients.mu);
  table_release(f.users);
  if (!killed) killed = spares; /* a router's client counts once */
  if (cmd->argc > 3)
    resp_int(&c->output.buf, killed);
  else if (killed)
    resp_simple(&c->output.buf, "OK");
  else
    conn_error(c, "ERR No such client");
  return HANDLED;
}

static enum handled client_unblock(struct conn *c, const struct cmd *cmd) {
  const bool error = cmd->argc > 3 && cmd_is(cmd, 3, "ERROR");
  bool unblocked = false;
  long long id;
  if (cmd->argc > 4) {
    conn_error(c, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try CLIENT HELP.", (int)cmd->argl[1],
               (const char *)cmd->argv[1]);
  } else if (cmd->argc > 3 && !error && !cmd_is(cmd, 3, "TIMEOUT")) {
    conn_error(c, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  } else if (!cmd_int(cmd, 2, &id)) {
    conn_error(c, NOT_AN_INTEGER);
  } else {
    pthread_mutex_lock(&c->s->clients.mu);
    for (struct conn *o = c->s->clients.head; o; o = o->all_next)
      if (o->id == (uint64_t)id) unblocked |= waiter_unblock(o, error ? WAIT_UNBLOCKED : WAIT_TIMED_OUT);
    pthread_mutex_unlock(&c->s->clients.mu);
    resp_int(&c->output.buf, unblocked);
  }
  return HANDLED;
}

/* ---- this connection --------------------------------------------------------------------------------- */

static enum handled client_setname(struct conn *c, const struct cmd *cmd) {
  return set_client_name(c, cmd->argv[2], cmd->argl[2]) ? reply_ok(c, cmd) : HANDLED;
}

static enum handled client_getname(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  if (c->name)
    resp_bulk_str(&c->output.buf, c->name);
  else
    resp_nil(&c->output.buf, c->proto);
  return HANDLED;
}

static enum handled client_setinfo(struct conn *c, const struct cmd *cmd) {
  if (cmd_is(cmd, 2, "LIB-NAME") || cmd_is(cmd, 2, "LIB-VER")) return reply_ok(c, cmd);
  return conn_error(c, "ERR Unrecognized option '%.*s'", QUOTED_ARG(cmd, 2));
}

static enum handled client_id(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_int(&c->output.buf, (long long)c->id);
  return HANDLED;
}

static enum handled client_on_off(struct conn *c, const struct cmd *cmd) {
  if (cmd_is(cmd, 2, "ON") || cmd_is(cmd, 2, "OFF")) return reply_ok(c, cmd);
  return conn_error(c, "ERR syntax error");
}

static const struct subcommand client_subs[] = {
    {"caching", 3, ANY_USER, client_caching, "(YES|NO)",
     "Selects whether the keys of the next command are tracked, with OPTIN or OPTOUT.", 0},
    {"getname", 2, ANY_USER, client_getname, "", "Returns the name of this connection.", 0},
    {"getredir", 2, ANY_USER, client_getredir, "",
     "Returns the ID of the REDIRECT target, 0 if there is none, or -1 if tracking is off.", 0},
    {"id", 2, ANY_USER, client_id, "", "Returns the ID of this connection.", 0},
    {"info", 2, ANY_USER, client_info, "", "Describes this connection in the format of CLIENT LIST.", 0},
    {"kill", -3, PERM_ADMIN, client_kill, "<ip:port> | <option> <value> [<option> <value> [...]]",
     "Closes the connections that match all given options: ADDR, LADDR, ID, TYPE, USER, MAXAGE <seconds>, and SKIPME "
     "(YES|NO), which defaults to YES.",
     0},
    {"list", -2, PERM_MONITOR, client_list, "[TYPE (NORMAL|PUBSUB) | ID <id> [<id> ...]]",
     "Lists all client connections, or those with the given type or IDs.", 0},
    {"no-evict", 3, ANY_USER, client_on_off, "(ON|OFF)",
     "Has no effect, because this server does not evict clients to free memory.", 0},
    {"no-touch", 3, ANY_USER, client_on_off, "(ON|OFF)",
     "Has no effect. It is accepted for compatibility with Redis clients.", 0},
    {"reply", 3, ANY_USER, client_reply, "(ON|OFF|SKIP)",
     "Turns replies to this connection on or off, or skips the reply to the next command.", 0},
    {"setinfo", 4, ANY_USER, client_setinfo, "(LIB-NAME|LIB-VER) <value>",
     "Accepts the name or version of the client library, but does not store it.", 0},
    {"setname", 3, ANY_USER, client_setname, "<name>", "Sets the name of this connection, which CLIENT LIST shows.", 0},
    {"tracking", -3, ANY_USER, client_tracking,
     "(ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
     "Turns invalidation messages for client-side caching on or off.", 0},
    {"trackinginfo", 2, ANY_USER, client_trackinginfo, "", "Describes the tracking settings of this connection.", 0},
    {"unblock", -3, PERM_ADMIN, client_unblock, "<id> [TIMEOUT|ERROR]",
     "Ends the wait of a connection in BLPOP or another command that waits for keys, as a timeout or with an error.",
     0},
};

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("client", CMD_SENTINEL, NULL, "connection", "Inspects and manages client connections.", "CLIENT PAUSE is not supported. For TRACKING, see [client-side caching](../guides/notifications.md#client-side-caching). A connection name can have at most 4096 bytes. UNBLOCK does not end a WAIT. LIST shows 0 for buffers that exist only in Redis. REPLY OFF and REPLY SKIP are not allowed inside MULTI.", client_subs),
};
/* clang-format on */
COMMAND_LIST(client_commands, specs);
