/* DW.SHARES and DW.RESOLVER, the commands of the `bounded` and `script` merge rules. They run on a worker. */
#include <stdlib.h>

#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/links/lua_resolver.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

struct rule_work {
  struct work w;
  int (*call)(struct rule_work *);
  enum resp_proto proto;
  unsigned db;
  int rc;
  struct dw_message error;
  struct buf reply, items;
  size_t items_n;
  dw_bytes first, second; /* the arguments, which point into `bytes` */
  uint8_t bytes[];
};

static bool run(struct work *w) {
  struct rule_work *r = (struct rule_work *)w;
  r->rc = r->call(r);
  if (r->rc) r->error = dw_error_keep();
  return false;
}

static void after(struct work *w) {
  struct rule_work *r = (struct rule_work *)w;
  if (r->rc)
    reply_rc(w->c, &w->c->output.buf, r->rc, 0, r->error.text);
  else
    resp_raw(&w->c->output.buf, r->reply.data, r->reply.len);
  buf_free(&r->reply);
  buf_free(&r->items);
  free(r);
}

/* Passes up to two arguments, starting at index `at`. */
static enum handled start(struct conn *c, const struct cmd *cmd, size_t at, int (*call)(struct rule_work *)) {
  const size_t first = at < cmd->argc ? cmd->argl[at] : 0, second = at + 1 < cmd->argc ? cmd->argl[at + 1] : 0;
  struct rule_work *r = calloc(1, sizeof *r + first + second);
  if (!r) {
    conn_error(c, "OOM out of memory; nothing was done");
    return HANDLED;
  }
  if (first) memcpy(r->bytes, cmd->argv[at], first);
  if (second) memcpy(r->bytes + first, cmd->argv[at + 1], second);
  r->first = (dw_bytes){r->bytes, first};
  r->second = (dw_bytes){r->bytes + first, second};
  r->call = call;
  r->proto = c->proto;
  r->db = c->db;
  r->w.run = run;
  r->w.after = after;
  work_start(c, &r->w);
  return HANDLED;
}

static int list_shares(struct rule_work *r) {
  dw_share shares[DW_MAX_SHARES];
  size_t n;
  int rc = dw_merge_shares(r->w.e, r->db, r->first.data, r->first.size, shares, &n);
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = resp_array(&r->reply, n);
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    rc = resp_array(&r->reply, 3);
    if (rc == DW_OK) rc = resp_bulk_str(&r->reply, shares[i].cluster);
    if (rc == DW_OK) rc = resp_int(&r->reply, shares[i].amount);
    if (rc == DW_OK) rc = resp_int(&r->reply, shares[i].requested);
  }
  return rc;
}

static int store_script(struct rule_work *r) {
  const int rc = lua_resolver_store(r->w.e, r->first, r->second);
  return rc ? rc : resp_simple(&r->reply, "OK");
}

static int add_script(void *arg, dw_bytes prefix, dw_bytes script) {
  struct rule_work *r = arg;
  const int rc = resp_bulk(&r->items, prefix.data, prefix.size);
  r->items_n++;
  return rc ? rc : resp_bulk(&r->items, script.data, script.size);
}

static int list_scripts(struct rule_work *r) {
  int rc = lua_resolver_list(r->w.e, add_script, r);
  if (rc == DW_OK) rc = resp_map(&r->reply, r->proto, r->items_n);
  return rc || !r->items_n ? rc : resp_raw(&r->reply, r->items.data, r->items.len);
}

static enum handled cmd_dw_shares(struct conn *c, const struct cmd *cmd) {
  return start(c, cmd, 1, list_shares);
}

static enum handled store_command(struct conn *c, const struct cmd *cmd) {
  return start(c, cmd, 2, store_script);
}

static enum handled list_command(struct conn *c, const struct cmd *cmd) {
  return start(c, cmd, 2, list_scripts);
}

/* clang-format off */
static const struct subcommand subs[] = {
    {"set", 4, PERM_ADMIN | ADMIN_WRITE, store_command, "<prefix> <script>", "Stores the Lua script that resolves conflicts within the prefix. Send it to the primary of the cluster that the `script` rule names.", 0},
    {"remove", 3, PERM_ADMIN | ADMIN_WRITE, store_command, "<prefix>", "Removes the prefix's script. Send it to the primary.", 0},
    {"list", 2, PERM_ADMIN, list_command, "", "Lists the prefixes and their scripts.", 0},
};
static const struct subcommands subcommands = {subs, sizeof subs / sizeof *subs};

static struct cmd_spec specs[] = {
    COMMAND("dw.shares", 2, CMD_BAD_MULTI, PERM_READ, cmd_dw_shares, NULL, ONE_KEY, "dabbawal", "key", "Lists each cluster's name, its share of a `bounded` key, and how much it has requested. This cluster comes first.", "Not in Redis."),
    CONTAINER("dw.resolver", CMD_BAD_MULTI, NULL, "dabbawal", "Manages the Lua scripts of the `script` merge rule.", "Not in Redis.", &subcommands),
};
/* clang-format on */
COMMAND_LIST(merge_rule_commands, specs);
