/* DW.MERGE manages the cluster's name and merge rules. DW.SHARES and DW.RESOLVER serve `bounded` and `script`. */
#include "replication/server/resp/links/lua_resolver.h"
#include "replication/server/resp/links/merge_work.h"
#include "wal/base/status.h"

/* ---- DW.MERGE -------------------------------------------------------------------------------------- */

static int set_name(struct merge_call *m) {
  return dw_merge_set_name(m->e, merge_call_text(m, 2));
}

static int set_rule(struct merge_call *m) {
  const bool force = m->cmd.argc == 5 && cmd_is(&m->cmd, 4, "FORCE");
  if (m->cmd.argc > 4 && !force) return dw_fail(DW_INVALID, "syntax error");
  return dw_merge_set_rule(m->e, m->cmd.argv[2], m->cmd.argl[2], merge_call_text(m, 3), force ? DW_MERGE_FORCE : 0);
}

static int remove_rule(struct merge_call *m) {
  return dw_merge_set_rule(m->e, m->cmd.argv[2], m->cmd.argl[2], "none", 0);
}

static int forget_cluster(struct merge_call *m) {
  const bool force = m->cmd.argc == 4 && cmd_is(&m->cmd, 3, "FORCE");
  if (m->cmd.argc > 3 && !force) return dw_fail(DW_INVALID, "syntax error");
  return dw_merge_forget(m->e, merge_call_text(m, 2), force ? DW_MERGE_FORCE : 0);
}

static int add_rule(void *arg, const dw_merge_rule *rule) {
  struct merge_call *m = arg;
  m->items_n++;
  resp_map(&m->items, m->proto, 3);
  merge_reply_bytes(&m->items, "prefix", rule->prefix);
  merge_reply_text(&m->items, "rule", rule->rule);
  merge_reply_number(&m->items, "version", rule->version);
  return DW_OK;
}

static int list_rules(struct merge_call *m) {
  const int rc = dw_merge_rules(m->e, add_rule, m);
  return rc ? rc : resp_array(&m->reply, m->items_n);
}

static int show_status(struct merge_call *m) {
  dw_merge_status s;
  const int rc = dw_merge_get_status(m->e, &s);
  if (rc) return rc;
  resp_map(&m->reply, m->proto, 8);
  merge_reply_text(&m->reply, "name", s.name);
  merge_reply_number(&m->reply, "rules", s.rules);
  merge_reply_number(&m->reply, "linked_prefixes", s.linked_prefixes);
  merge_reply_number(&m->reply, "pending_prefixes", s.pending_prefixes);
  merge_reply_number(&m->reply, "clusters", s.clusters);
  merge_reply_number(&m->reply, "conflicts", s.conflicts);
  merge_reply_number(&m->reply, "conflict_bytes", s.conflict_bytes);
  merge_reply_number(&m->reply, "conflicts_total", s.conflicts_total);
  return DW_OK;
}

static enum handled name_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){set_name, 0, "setting", 1});
}
static enum handled set_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){set_rule, 0, "setting", 3});
}
static enum handled remove_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){remove_rule, 0, "setting", 1});
}
static enum handled forget_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){forget_cluster, 0, "setting", 2});
}
static enum handled rules_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){.run = list_rules});
}
static enum handled status_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){.run = show_status});
}

/* ---- DW.SHARES and DW.RESOLVER --------------------------------------------------------------------- */

static int list_shares(struct merge_call *m) {
  dw_share shares[DW_MAX_SHARES];
  size_t n;
  const int rc = dw_merge_shares(m->e, m->db, m->cmd.argv[1], m->cmd.argl[1], shares, &n);
  if (rc && rc != DW_NOT_FOUND) return rc;
  resp_array(&m->reply, n);
  for (size_t i = 0; i < n; i++) {
    resp_array(&m->reply, 3);
    resp_bulk_str(&m->reply, shares[i].cluster);
    resp_int(&m->reply, shares[i].amount);
    resp_int(&m->reply, shares[i].requested);
  }
  return DW_OK;
}

static int store_script(struct merge_call *m) {
  return lua_resolver_store(m->e, merge_call_arg(m, 2), merge_call_arg(m, 3));
}

static int add_script(void *arg, dw_bytes prefix, dw_bytes script) {
  struct merge_call *m = arg;
  m->items_n++;
  resp_bulk(&m->items, prefix.data, prefix.size);
  return resp_bulk(&m->items, script.data, script.size);
}

static int list_scripts(struct merge_call *m) {
  const int rc = lua_resolver_list(m->e, add_script, m);
  return rc ? rc : resp_map(&m->reply, m->proto, m->items_n);
}

static enum handled cmd_dw_shares(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){.run = list_shares});
}
static enum handled store_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){store_script, 0, "setting", 1});
}
static enum handled list_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){.run = list_scripts});
}

#define CHANGES (PERM_ADMIN | RECORDS_ITSELF | ADMIN_WRITE)

/* clang-format off */
static const struct subcommand merge_subs[] = {
    {"name", 3, CHANGES, name_command, "<name>", "Names this cluster, before it is linked. Send it to the primary.", 0},
    {"set", -4, CHANGES, set_command, "<prefix> <rule> [FORCE]", "Sets the rule for a prefix: lww, prefer:CLUSTER, home:CLUSTER, counter, set, hash, bounded or script:CLUSTER. Only the current home can move a home, unless FORCE is given. Send it to the primary.", 0},
    {"remove", 3, CHANGES, remove_command, "<prefix>", "Removes the rule for exactly this prefix. Send it to the primary.", 0},
    {"forget", -3, CHANGES, forget_command, "<cluster> [FORCE]", "Takes another cluster out for good. This cluster inherits its `bounded` shares, which needs FORCE because it can oversell. Send it to the primary of one cluster.", 0},
    {"list", 2, PERM_MONITOR, rules_command, "", "Returns each rule's prefix, text and version.", 0},
    {"status", 2, PERM_MONITOR, status_command, "", "Returns the cluster's name, the numbers of rules, linked prefixes and other clusters, and the size of the conflict log.", 0},
};
static const struct subcommands merge_subcommands = {merge_subs, sizeof merge_subs / sizeof *merge_subs};

static const struct subcommand subs[] = {
    {"set", 4, CHANGES, store_command, "<prefix> <script>", "Stores the Lua script that resolves conflicts within the prefix. Send it to the primary of the cluster that the `script` rule names.", 0},
    {"remove", 3, CHANGES, store_command, "<prefix>", "Removes the prefix's script. Send it to the primary.", 0},
    {"list", 2, PERM_ADMIN, list_command, "", "Lists the prefixes and their scripts.", 0},
};
static const struct subcommands subcommands = {subs, sizeof subs / sizeof *subs};

static struct cmd_spec specs[] = {
    CONTAINER("dw.merge", CMD_BAD_MULTI, NULL, "dabbawal", "Manages the cluster's name and the rules by which linked clusters merge their writes. `dabbawal merge` uses this command.", "Not in Redis.", &merge_subcommands),
    COMMAND("dw.shares", 2, CMD_BAD_MULTI, PERM_READ, cmd_dw_shares, NULL, ONE_KEY, "dabbawal", "key", "Lists each cluster's name, its share of a `bounded` key, and how much it has requested. This cluster comes first.", "Not in Redis."),
    CONTAINER("dw.resolver", CMD_BAD_MULTI, NULL, "dabbawal", "Manages the Lua scripts of the `script` merge rule.", "Not in Redis.", &subcommands),
};
/* clang-format on */
COMMAND_LIST(merge_rule_commands, specs);
