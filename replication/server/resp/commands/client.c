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
#include "replication/server/resp/role.h"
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

#define FLAGS_BYTES 8u

static void flags_of(const struct conn *c, char out[FLAGS_BYTES]) {
  if (!snprintf(out, FLAGS_BYTES, "%s%s%s%s%s", c->shown.monitors ? "O" : "", is_subscribed(c) ? "P" : "",
                load(&c->shown.multi) >= 0 ? "x" : "", client_is_blocked(c) ? "b" : "",
                tracker_redirect(c->tracker) >= 0 ? "t" : ""))
    memcpy(out, "N", 2);
}

static const char *label_of(const struct conn *c, enum client_label label) {
  return c->labels[label] ? c->labels[label] : "";
}

static unsigned long long seconds_since(uint64_t ns) {
  const uint64_t now = server_now_ns();
  return now > ns ? (now - ns) / 1000000000u : 0;
}

static unsigned long long idle_seconds(const struct conn *c) {
  return seconds_since(atomic_load_explicit(&c->shown.active_ns, memory_order_relaxed));
}

static void append_label(struct buf *out, const char *field, const struct conn *c, enum client_label label) {
  resp_raw(out, field, strlen(field));
  resp_raw(out, label_of(c, label), strlen(label_of(c, label)));
}

/* Appends one line of CLIENT LIST. The caller must hold clients.mu, unless `c` is its own connection. */
static void client_line(const struct conn *c, const struct user_table *users, struct buf *out) {
  char line[700], local[DW_ADDRESS_BYTES], flags[FLAGS_BYTES], command[64] = "NULL", user[USER_NAME_BYTES];
  uv_os_fd_t fd = -1;
  const int multi = load(&c->shown.multi), last = load(&c->shown.command);
  const size_t queued = load_size(&c->shown.multi_bytes), sent = load_size(&c->shown.output),
               input = load_size(&c->shown.input);
  client_local_address(c, local);
  const long long redirect = tracker_redirect(c->tracker);
  flags_of(c, flags);
  if (last >= 0) snprintf(command, sizeof command, "%s", catalog()->at[last].name);
  snprintf(user, sizeof user, "%s", user_of(c, users));
  for (char *space = user; (space = strchr(space, ' '));) *space = '-'; /* "(local socket)": spaces separate fields */
  (void)uv_fileno((const uv_handle_t *)&c->tcp, &fd);
  int n = snprintf(line, sizeof line, "id=%llu addr=%s laddr=%s fd=%d", (unsigned long long)c->id, c->peer, local, fd);
  resp_raw(out, line, (size_t)n);
  append_label(out, " name=", c, LABEL_NAME);
  /* Client libraries expect every field that Redis has. Fields without an equivalent here are 0. */
  n = snprintf(line, sizeof line,
               " age=%llu idle=%llu flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d qbuf=%zu qbuf-free=0 argv-mem=0 "
               "multi-mem=%zu rbs=0 rbp=0 obl=%zu oll=0 omem=%zu tot-mem=%zu events=r cmd=%s user=%s redir=%lld "
               "resp=%d",
               seconds_since(c->since_ns), idle_seconds(c), flags, load(&c->shown.db), load(&c->shown.channels),
               load(&c->shown.patterns), load(&c->shown.sharded_channels), multi, input, queued, sent, sent,
               input + queued + sent, command, user, redirect, load(&c->shown.proto));
  resp_raw(out, line, (size_t)n);
  append_label(out, " lib-name=", c, LABEL_LIBRARY);
  append_label(out, " lib-ver=", c, LABEL_LIBRARY_VERSION);
  resp_raw(out, "\n", 1);
}

/* ---- filters ----------------------------------------------------------------------------------------- */

/* Those before BY_MAXAGE can be negated. */
enum criterion {
  BY_ID,
  BY_TYPE,
  BY_ADDR,
  BY_LADDR,
  BY_IP,
  BY_USER,
  BY_NAME,
  BY_LIB_NAME,
  BY_LIB_VER,
  BY_DB,
  BY_FLAGS,
  BY_MAXAGE,
  BY_IDLE,
  CRITERIA
};
static const char *const criterion_names[CRITERIA] = {"id",       "type",    "addr", "laddr", "ip",     "user", "name",
                                                      "lib-name", "lib-ver", "db",   "flags", "maxage", "idle"};

struct condition {
  size_t at;              /* the index of its value in the command; 0: it is not given */
  long long number, *ids; /* `ids` is sorted for binary search, because it can be long */
  size_t id_count;
};

struct filter {
  const struct cmd *cmd;
  struct condition conditions[2][CRITERIA]; /* [1] has the negated ones. The last of a repeated option applies */
  struct user_table *users;                 /* from acquire_users */
  const struct conn *except;
  bool routed; /* the caller is a router's client, which must not notice the probes of routers */
};

static void filter_free(struct filter *f) {
  free(f->conditions[0][BY_ID].ids);
  free(f->conditions[1][BY_ID].ids);
  table_release(f->users);
}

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

static bool has_only(const struct cmd *cmd, size_t i, const char *letters) {
  for (size_t k = 0; k < cmd->argl[i]; k++)
    if (!cmd->argv[i][k] || !strchr(letters, cmd->argv[i][k])) return false;
  return true;
}

static bool meets(const struct filter *f, enum criterion by, const struct condition *k, const struct conn *c) {
  char text[DW_ADDRESS_BYTES];
  switch (by) {
  case BY_ID: return bsearch(&(long long){(long long)c->id}, k->ids, k->id_count, sizeof *k->ids, by_number) != NULL;
  /* Replication does not use Redis connections, so the other types match nothing. */
  case BY_TYPE: return cmd_is(f->cmd, k->at, is_subscribed(c) ? "pubsub" : "normal");
  case BY_ADDR: return is_text(f->cmd, k->at, c->peer);
  case BY_LADDR: client_local_address(c, text); return is_text(f->cmd, k->at, text);
  case BY_IP: return address_split(c->peer, text, &(int){0}) && is_text(f->cmd, k->at, text);
  case BY_USER: return is_text(f->cmd, k->at, user_of(c, f->users));
  case BY_NAME: return is_text(f->cmd, k->at, label_of(c, LABEL_NAME));
  case BY_LIB_NAME: return is_text(f->cmd, k->at, label_of(c, LABEL_LIBRARY));
  case BY_LIB_VER: return is_text(f->cmd, k->at, label_of(c, LABEL_LIBRARY_VERSION));
  case BY_DB: return load(&c->shown.db) == k->number;
  case BY_FLAGS: flags_of(c, text); return has_only(f->cmd, k->at, text);
  case BY_MAXAGE: return seconds_since(c->since_ns) >= (unsigned long long)k->number;
  default: return idle_seconds(c) >= (unsigned long long)k->number;
  }
}

static bool matches(const struct filter *f, const struct conn *c) {
  if (is_skipped(f, c) || (f->routed && c->probes)) return false;
  for (int negated = 0; negated < 2; negated++)
    for (enum criterion by = 0; by < CRITERIA; by++)
      if (f->conditions[negated][by].at && meets(f, by, &f->conditions[negated][by], c) == negated) return false;
  return true;
}

uint32_t client_list_length(const struct conn *c) {
  if (!c->routed) return clients_count(c->s);
  uint32_t n = 0;
  pthread_mutex_lock(&c->s->clients.mu);
  for (const struct conn *o = c->s->clients.head; o; o = o->all_next) n += !o->probes && !is_spare(o);
  pthread_mutex_unlock(&c->s->clients.mu);
  return n;
}

static bool is_client_type(const struct cmd *cmd, size_t i) {
  static const char *const types[] = {"normal", "master", "primary", "replica", "slave", "pubsub"};
  for (size_t k = 0; k < sizeof types / sizeof *types; k++)
    if (cmd_is(cmd, i, types[k])) return true;
  return false;
}

/* Takes all numbers from k->at on. Returns NULL, or the error to send. */
static const char *parse_ids(const struct cmd *cmd, struct condition *k) {
  size_t n = 0;
  while (k->at + n < cmd->argc && cmd_int(cmd, k->at + n, &k->number)) n++;
  free(k->ids);
  k->ids = n ? malloc(n * sizeof *k->ids) : NULL;
  k->id_count = n;
  if (n && !k->ids) return "OOM out of memory; the command was not run";
  for (size_t i = 0; i < n; i++) (void)cmd_int(cmd, k->at + i, &k->ids[i]);
  if (n) qsort(k->ids, n, sizeof *k->ids, by_number);
  if (n && k->ids[0] > 0) return NULL;
  return cmd_is(cmd, 1, "list") ? "ERR Invalid client ID" : "ERR client-id should be greater than 0";
}

/* Returns false if an error has been sent. */
static bool parse_condition(struct conn *c, const struct filter *f, enum criterion by, struct condition *k) {
  const struct cmd *cmd = f->cmd;
  const size_t v = k->at;
  const char *error = by == BY_ID ? parse_ids(cmd, k) : NULL;
  const bool is_number = cmd_int(cmd, v, &k->number);
  if (error)
    conn_error(c, "%s", error);
  else if (by == BY_TYPE && !is_client_type(cmd, v))
    conn_error(c, "ERR Unknown client type '%.*s'", QUOTED_ARG(cmd, v));
  else if (by == BY_USER && !is_text(cmd, v, USER_DEFAULT) &&
           !(f->users && table_find(f->users, cmd->argv[v], cmd->argl[v])))
    conn_error(c, "ERR No such user '%.*s'", QUOTED_ARG(cmd, v));
  else if (by == BY_FLAGS && (!cmd->argl[v] || !has_only(cmd, v, "OSMPxbtRBdcuAUreTIiEN")))
    conn_error(c, "ERR Unknown flags found in the provided filter: %.*s", QUOTED_ARG(cmd, v));
  else if (by == BY_DB && cmd_database(cmd, v, &(unsigned){0}))
    conn_error(c, "%s", cmd_database(cmd, v, &(unsigned){0}));
  else if (by >= BY_MAXAGE && (!is_number || k->number < 1))
    conn_error(c, "ERR %s should be greater than 0", criterion_names[by]);
  else
    return true;
  return false;
}

/* Returns false if an error has been sent. */
static bool parse_filter(struct conn *c, struct filter *f) {
  const struct cmd *cmd = f->cmd;
  size_t i = 2;
  for (; i + 1 < cmd->argc; i += 2) {
    if (cmd_is(cmd, i, "SKIPME") && (cmd_is(cmd, i + 1, "YES") || cmd_is(cmd, i + 1, "NO"))) {
      f->except = cmd_is(cmd, i + 1, "YES") ? c : NULL;
      continue;
    }
    const size_t prefix = cmd->argl[i] > 4 && strncasecmp((const char *)cmd->argv[i], "NOT-", 4) == 0 ? 4 : 0;
    const struct cmd name = {1, (const uint8_t *[]){cmd->argv[i] + prefix}, (size_t[]){cmd->argl[i] - prefix}};
    enum criterion by = 0;
    while (by < CRITERIA && !cmd_is(&name, 0, criterion_names[by])) by++;
    if (by >= (prefix ? BY_MAXAGE : CRITERIA)) break;
    struct condition *k = &f->conditions[prefix != 0][by];
    k->at = i + 1;
    if (!parse_condition(c, f, by, k)) return false;
    if (by == BY_ID) i += k->id_count - 1;
  }
  if (i < cmd->argc) conn_error(c, SYNTAX_ERROR);
  return i == cmd->argc;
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

static enum handled client_list(struct conn *c, const struct cmd *cmd) {
  struct filter f = {.cmd = cmd, .users = acquire_users(c), .routed = c->routed};
  struct buf all = {0};
  if (!parse_filter(c, &f)) {
    filter_free(&f);
    return HANDLED;
  }
  clients_show(c);
  pthread_mutex_lock(&c->s->clients.mu);
  for (const struct conn *o = c->s->clients.head; o; o = o->all_next)
    if (!(c->routed && is_spare(o)) && matches(&f, o)) client_line(o, f.users, &all);
  pthread_mutex_unlock(&c->s->clients.mu);
  filter_free(&f);
  const int rc = memory_reserve(c, &c->output.buf, all.len);
  if (rc)
    reply_rc(c, rc, dw_error());
  else
    resp_text(&c->output.buf, c->proto, all.data, all.len);
  buf_free(&all);
  return HANDLED;
}

/* The calling connection closes after its reply has been sent. Other connections are closed by their own event
 * loops. */
static enum handled client_kill(struct conn *c, const struct cmd *cmd) {
  struct filter f = {.cmd = cmd, .except = cmd->argc == 3 ? NULL : c, .users = acquire_users(c), .routed = c->routed};
  long long killed = 0, spares = 0;
  if (cmd->argc == 3) f.conditions[0][BY_ADDR].at = 2;
  if (cmd->argc > 3 && !parse_filter(c, &f)) {
    filter_free(&f);
    return HANDLED;
  }
  clients_show(c);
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
  filter_free(&f);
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
  return set_client_label(c, LABEL_NAME, cmd->argv[2], cmd->argl[2]) ? reply_ok(c, cmd) : HANDLED;
}

static enum handled client_getname(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  if (c->labels[LABEL_NAME])
    resp_bulk_str(&c->output.buf, c->labels[LABEL_NAME]);
  else
    resp_nil(&c->output.buf, c->proto);
  return HANDLED;
}

static enum handled client_setinfo(struct conn *c, const struct cmd *cmd) {
  const bool is_name = cmd_is(cmd, 2, "LIB-NAME");
  if (!is_name && !cmd_is(cmd, 2, "LIB-VER"))
    return conn_error(c, "ERR Unrecognized option '%.*s'", QUOTED_ARG(cmd, 2));
  return set_client_label(c, is_name ? LABEL_LIBRARY : LABEL_LIBRARY_VERSION, cmd->argv[3], cmd->argl[3])
             ? reply_ok(c, cmd)
             : HANDLED;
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
    {"capa", -3, ANY_USER, reply_ok, "<capability> [<capability> ...]",
     "Has no effect. A follower always answers a write with READONLY, and never with REDIRECT.", 0},
    {"getname", 2, ANY_USER, client_getname, "", "Returns the name of this connection.", 0},
    {"getredir", 2, ANY_USER, client_getredir, "",
     "Returns the ID of the REDIRECT target, 0 if there is none, or -1 if tracking is off.", 0},
    {"id", 2, ANY_USER, client_id, "", "Returns the ID of this connection.", 0},
    {"info", 2, ANY_USER, client_info, "", "Describes this connection in the format of CLIENT LIST.", 0},
    {"kill", -3, PERM_ADMIN, client_kill, "<ip:port> | <filter> <value> [<filter> <value> ...]",
     "Closes the connections that match all given filters, which are those of CLIENT LIST. SKIPME defaults to YES.", 0},
    {"list", -2, PERM_MONITOR, client_list, "[<filter> <value> ...]",
     "Lists the connections that match all given filters: ID (one or more), TYPE, ADDR, LADDR, IP, USER, NAME, "
     "LIB-NAME, LIB-VER, DB and FLAGS, each also with the prefix NOT-; and MAXAGE <seconds>, IDLE <seconds> and SKIPME "
     "(YES|NO).",
     0},
    {"no-evict", 3, ANY_USER, client_on_off, "(ON|OFF)",
     "Has no effect, because this server does not evict clients to free memory.", 0},
    {"no-touch", 3, ANY_USER, client_on_off, "(ON|OFF)",
     "Has no effect. It is accepted for compatibility with Redis clients.", 0},
    {"reply", 3, ANY_USER, client_reply, "(ON|OFF|SKIP)",
     "Turns replies to this connection on or off, or skips the reply to the next command.", 0},
    {"setinfo", 4, ANY_USER, client_setinfo, "(LIB-NAME|LIB-VER) <value>",
     "Sets the name or version of the client library, which CLIENT LIST shows.", 0},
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
    CONTAINER("client", CMD_SENTINEL, NULL, "connection", "Inspects and manages client connections.", "CLIENT PAUSE is not supported. For TRACKING, see [client-side caching](../guides/notifications.md#client-side-caching). The filters CAPA and NOT-CAPA are not supported. A connection name can have at most 4096 bytes. UNBLOCK does not end a WAIT. LIST shows 0 for buffers that exist only in Redis. REPLY OFF and REPLY SKIP are not allowed inside MULTI.", client_subs),
};
/* clang-format on */
COMMAND_LIST(client_commands, specs);
