/* DW.MERGE manages the cluster's name and merge rules. DW.SHARES and DW.RESOLVER serve `bounded` and `script`. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/merge/exchange.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/links/lua_resolver.h"

#define REPORT .reads_data = true, .reply_error = reply_setting
#define SETTING .event = "setting", .max_args = 6, .operators = true, .writes = true, .reply_error = reply_setting

/* An argument that contains a zero byte becomes empty, which the library refuses. */
static const char *text(const struct admin_call *call, size_t i) {
  const char *valid = admin_text(call, i, SIZE_MAX);
  return valid ? valid : "";
}

/* ---- DW.MERGE -------------------------------------------------------------------------------------- */

static int set_name(struct admin_call *call) {
  return dw_merge_set_name(call->e, text(call, 2));
}

static int set_rule(struct admin_call *call) {
  unsigned flags = 0;
  for (size_t i = 4; i < call->cmd.argc; i++) {
    const unsigned flag = cmd_is(&call->cmd, i, "FORCE")    ? DW_MERGE_FORCE
                          : cmd_is(&call->cmd, i, "DRYRUN") ? DW_MERGE_DRY_RUN
                                                            : 0;
    if (!(flag & ~flags)) return dw_fail(DW_INVALID, "syntax error");
    flags |= flag;
  }
  return dw_merge_set_rule(call->e, call->cmd.argv[2], call->cmd.argl[2], text(call, 3), flags);
}

static int remove_rule(struct admin_call *call) {
  return dw_merge_set_rule(call->e, call->cmd.argv[2], call->cmd.argl[2], "none", 0);
}

/* For a subcommand with one argument. */
static int parse_force(const struct admin_call *call, unsigned *flags) {
  *flags = call->cmd.argc == 4 && cmd_is(&call->cmd, 3, "FORCE") ? DW_MERGE_FORCE : 0;
  return call->cmd.argc > 3 && !*flags ? dw_fail(DW_INVALID, "syntax error") : DW_OK;
}

static int forget_cluster(struct admin_call *call) {
  unsigned flags;
  const int rc = parse_force(call, &flags);
  return rc ? rc : dw_merge_forget(call->e, text(call, 2), flags);
}

static int stop_waiting(struct admin_call *call) {
  return dw_merge_stop_waiting(call->e, text(call, 2));
}

static int confirm_starts(struct admin_call *call) {
  const bool on = cmd_is(&call->cmd, 2, "ON");
  if (!on && !cmd_is(&call->cmd, 2, "OFF")) return dw_fail(DW_INVALID, "syntax error: give on or off");
  return dw_merge_confirm_starts(call->e, on);
}

static int replace_cluster(struct admin_call *call) {
  const char *digits = text(call, 3);
  if (strlen(digits) != 16 || strspn(digits, "0123456789abcdefABCDEF") != 16)
    return dw_fail(DW_INVALID, "an incarnation has 16 hexadecimal digits; `dabbawal merge status` shows it");
  return dw_merge_replace(call->e, text(call, 2), strtoull(digits, NULL, 16));
}

static int unlink_prefix(struct admin_call *call) {
  unsigned flags;
  const int rc = parse_force(call, &flags);
  return rc ? rc : dw_merge_unlink(call->e, call->cmd.argv[2], call->cmd.argl[2], flags);
}

static int relink_prefix(struct admin_call *call) {
  unsigned flags;
  const int rc = parse_force(call, &flags);
  return rc ? rc : dw_merge_relink(call->e, call->cmd.argv[2], call->cmd.argl[2], flags);
}

static int add_rule(void *arg, const dw_merge_rule *rule) {
  struct admin_call *call = arg;
  call->items_n++;
  resp_map(&call->items, call->proto, 3);
  map_add_bytes(&call->items, "prefix", rule->prefix);
  map_add_text(&call->items, "rule", rule->rule);
  map_add_number(&call->items, "version", rule->version);
  return DW_OK;
}

static int list_rules(struct admin_call *call) {
  const int rc = dw_merge_rules(call->e, add_rule, call);
  return rc ? rc : resp_array(&call->reply, call->items_n);
}

static void add_list(struct buf *reply, const char *name, const struct buf *list) {
  resp_bulk_str(reply, name);
  resp_bulk(reply, list->len ? (const void *)list->data : "", list->len);
}

static int show_status(struct admin_call *call) {
  dw_merge_status s;
  struct merge_clusters clusters = {0};
  int rc = dw_merge_get_status(call->e, &s);
  if (rc || (rc = merge_list_clusters(call->e, &clusters))) return rc;
  char incarnation[17];
  snprintf(incarnation, sizeof incarnation, "%016" PRIx64, s.incarnation);
  resp_map(&call->reply, call->proto, 19);
  map_add_text(&call->reply, "name", s.name);
  map_add_number(&call->reply, "rules", s.rules);
  map_add_number(&call->reply, "linked_prefixes", s.linked_prefixes);
  map_add_number(&call->reply, "pending_prefixes", s.pending_prefixes);
  map_add_number(&call->reply, "clusters", s.clusters);
  map_add_number(&call->reply, "conflicts", s.conflicts);
  map_add_number(&call->reply, "conflict_bytes", s.conflict_bytes);
  map_add_number(&call->reply, "conflicts_total", s.conflicts_total);
  map_add_text(&call->reply, "incarnation", incarnation);
  map_add_number(&call->reply, "recovering", s.recovering);
  map_add_number(&call->reply, "replaced", s.replaced);
  map_add_number(&call->reply, "restored_rights", s.restored_rights);
  map_add_number(&call->reply, "older_clusters", s.older_clusters);
  map_add_number(&call->reply, "unlinked_prefixes", s.unlinked_prefixes);
  add_list(&call->reply, "sharing_clusters", &clusters.sharing);
  add_list(&call->reply, "pulling_clusters", &clusters.pulling);
  add_list(&call->reply, "unrelated_clusters", &clusters.unrelated);
  add_list(&call->reply, "awaited", &clusters.awaited);
  map_add_number(&call->reply, "confirms_starts", s.confirms_starts);
  merge_clusters_free(&clusters);
  return DW_OK;
}

ADMIN_COMMAND(name_command) = {.run = set_name, .audited_args = 1, SETTING};
ADMIN_COMMAND(set_command) = {.run = set_rule, .audited_args = 4, SETTING};
ADMIN_COMMAND(remove_command) = {.run = remove_rule, .audited_args = 1, SETTING};
ADMIN_COMMAND(forget_command) = {.run = forget_cluster, .audited_args = 2, SETTING};
ADMIN_COMMAND(stop_waiting_command) = {.run = stop_waiting, .audited_args = 1, SETTING};
ADMIN_COMMAND(confirm_starts_command) = {.run = confirm_starts, .audited_args = 1, SETTING};
ADMIN_COMMAND(replace_command) = {.run = replace_cluster, .audited_args = 2, SETTING};
ADMIN_COMMAND(unlink_command) = {.run = unlink_prefix, .audited_args = 2, SETTING};
ADMIN_COMMAND(relink_command) = {.run = relink_prefix, .audited_args = 2, SETTING};
ADMIN_COMMAND(rules_command) = {.run = list_rules, REPORT};
ADMIN_COMMAND(status_command) = {.run = show_status, REPORT};

/* ---- DW.SHARES and DW.RESOLVER --------------------------------------------------------------------- */

static int list_shares(struct admin_call *call) {
  dw_share shares[DW_MAX_SHARES];
  size_t n;
  const int rc = dw_merge_shares(call->e, call->db, call->cmd.argv[1], call->cmd.argl[1], shares, &n);
  if (rc && rc != DW_NOT_FOUND) return rc;
  resp_array(&call->reply, n);
  for (size_t i = 0; i < n; i++) {
    resp_array(&call->reply, 3);
    resp_bulk_str(&call->reply, shares[i].cluster);
    resp_int(&call->reply, shares[i].amount);
    resp_int(&call->reply, shares[i].requested);
  }
  return DW_OK;
}

static int store_script(struct admin_call *call) {
  return lua_resolver_store(call->e, admin_arg(call, 2), admin_arg(call, 3));
}

static int add_script(void *arg, dw_bytes prefix, dw_bytes script) {
  struct admin_call *call = arg;
  call->items_n++;
  resp_bulk(&call->items, prefix.data, prefix.size);
  return resp_bulk(&call->items, script.data, script.size);
}

static int list_scripts(struct admin_call *call) {
  const int rc = lua_resolver_list(call->e, add_script, call);
  return rc ? rc : resp_map(&call->reply, call->proto, call->items_n);
}

ADMIN_COMMAND(cmd_dw_shares) = {.run = list_shares, REPORT};
ADMIN_COMMAND(store_command) = {.run = store_script, .audited_args = 1, SETTING};
ADMIN_COMMAND(list_command) = {.run = list_scripts, REPORT};

/* clang-format off */
static const struct subcommand merge_subs[] = {
    {"name", 3, ADMIN_CHANGE, name_command, "<name>", "Names this cluster, before it is linked. Send it to the primary.", 0},
    {"set", -4, ADMIN_CHANGE, set_command, "<prefix> <rule> [FORCE] [DRYRUN]", "Sets the rule for a prefix: lww, prefer:CLUSTER, home:CLUSTER, counter, set, hash, zset, bounded or script:CLUSTER. Only the current home can move a home, and a home must be a known cluster, unless FORCE is given. DRYRUN only checks the change. Send it to the primary.", 0},
    {"remove", 3, ADMIN_CHANGE, remove_command, "<prefix>", "Removes the rule for exactly this prefix. Send it to the primary.", 0},
    {"forget", -3, ADMIN_CHANGE, forget_command, "<cluster> [FORCE]", "Takes another cluster out for good. This cluster inherits its `bounded` shares, which needs FORCE because it can oversell. Send it to the primary of one cluster.", 0},
    {"stopwaiting", 3, ADMIN_CHANGE, stop_waiting_command, "<name>", "Ends a recovery's wait for a one-way or unfinished link. Payments and sales that only its cluster knows of can then be made again. This cluster's own name declares that restored data lacks no link, or else confirms its start. Send it to the primary.", 0},
    {"confirmstarts", 3, ADMIN_CHANGE, confirm_starts_command, "ON|OFF", "With ON, home writes and sales wait after each start or failover until the clusters that pull from this one have connected. Send it to the primary.", 0},
    {"replace", 4, ADMIN_CHANGE, replace_command, "<cluster> <incarnation>", "Declares which incarnation is the cluster with this name. All clusters then refuse the others. Send it to the primary of one other cluster, and to that of an empty replacement, which then waits for its first link.", 0},
    {"unlink", -3, ADMIN_CHANGE, unlink_command, "<prefix> [FORCE]", "Stops sharing the keys with this prefix, which then accept every command. `bounded` stock needs FORCE. Send it to the primary.", 0},
    {"relink", -3, ADMIN_CHANGE, relink_command, "<prefix> [FORCE]", "Allows links for an unlinked prefix again. Rules that add up increments need FORCE. Send it to the primary.", 0},
    {"list", 2, PERM_MONITOR, rules_command, "", "Returns each rule's prefix, text and version.", 0},
    {"status", 2, PERM_MONITOR, status_command, "", "Returns the cluster's name and incarnation, whether it is recovering or replaced, what it waits for, the numbers of rules and prefixes, the other clusters, and the size of the conflict log.", 0},
};

static const struct subcommand subs[] = {
    {"set", 4, ADMIN_CHANGE, store_command, "<prefix> <script>", "Stores the Lua script that resolves conflicts within the prefix. Send it to the primary of the cluster that the `script` rule names.", 0},
    {"remove", 3, ADMIN_CHANGE, store_command, "<prefix>", "Removes the prefix's script. Send it to the primary.", 0},
    {"list", 2, PERM_ADMIN, list_command, "", "Lists the prefixes and their scripts.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.merge", CMD_BAD_MULTI, NULL, "dabbawal", "Manages the cluster's name and the rules by which linked clusters merge their writes. `dabbawal merge` uses this command.", "Not in Redis.", merge_subs),
    COMMAND("dw.shares", 2, CMD_BAD_MULTI, PERM_READ, cmd_dw_shares, NULL, ONE_KEY, "dabbawal", "key", "Lists each cluster's name, its share of a `bounded` key, and how much it has requested. This cluster comes first.", "Not in Redis."),
    CONTAINER("dw.resolver", CMD_BAD_MULTI, NULL, "dabbawal", "Manages the Lua scripts of the `script` merge rule.", "Not in Redis.", subs),
};
/* clang-format on */
COMMAND_LIST(merge_rule_commands, specs);
