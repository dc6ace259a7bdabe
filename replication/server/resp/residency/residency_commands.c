/* DW.RESIDENCY shows and changes the residency rules. Its subcommands read the disk or wait for a commit, so they run
 * on a worker thread that is reserved for administrative commands. */
#include <stdio.h>

#include "engine/shard/shard.h"
#include "replication/node/residency/residency_calls.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/status/residency_status.h"

/* A shard names the result code, so that `dabbawal residency remove` can go on if only other shards have the entry. */
static void reply_refusal(struct conn *c, int rc, const struct dw_message *why) {
  (rc == DW_NOT_FOUND && shard_in_use(c->s->e) ? reply_change : reply_setting)(c, rc, why);
}

#define COMMON .operators = true, .reply_error = reply_refusal, .not_started = "the command was not run"

static int list(struct admin_call *call) {
  cJSON *o = cJSON_CreateObject();
  return admin_reply_json(call, o, residency_json_fill(o, call->e));
}
ADMIN_COMMAND(list_command) = {.run = list, COMMON};

/* For FORGET, the entry's name is the cluster's. */
static int parse(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  const bool forgets = cmd_is(cmd, 1, "FORGET");
  const size_t name = forgets ? 2 : 3;
  dw_residency *r = call->state;
  if (!forgets && !cmd_is(cmd, 2, "PREFIX") && !cmd_is(cmd, 2, "ARCHIVE"))
    return dw_fail(DW_INVALID, "expected PREFIX or ARCHIVE");
  if (cmd->argl[name] >= sizeof r->name) return dw_fail(DW_INVALID, "the prefix, URL or name is too long");
  r->kind = cmd_is(cmd, 2, "ARCHIVE") ? DW_RESIDENCY_ARCHIVE : DW_RESIDENCY_RULE;
  r->name_len = (uint32_t)cmd->argl[name];
  memcpy(r->name, cmd->argv[name], r->name_len);
  if (cmd->argc < 5) return DW_OK;
  const int rc = residency_regions_check((dw_bytes){cmd->argv[4], cmd->argl[4]});
  if (rc == DW_OK) memcpy(r->regions, cmd->argv[4], cmd->argl[4]);
  return rc;
}

static int check(struct admin_call *call) {
  const dw_residency *r = call->state;
  return residency_try(call->e, &(struct residency_entry){r->kind, {r->name, r->name_len}, residency_text(r->regions)});
}
ADMIN_COMMAND(check_command) = {.parse = parse, .run = check, .state_bytes = sizeof(dw_residency), COMMON};

static int change(struct admin_call *call) {
  const dw_residency *r = call->state;
  if (cmd_is(&call->cmd, 1, "FORGET")) return dw_residency_forget(call->e, &call->write, r->name);
  if (cmd_is(&call->cmd, 1, "REMOVE")) return dw_residency_remove(call->e, &call->write, r->kind, r->name, r->name_len);
  return dw_residency_set(call->e, &call->write, r->kind, r->name, r->name_len, r->regions);
}

/* A URL that is not valid may contain a password, so it is not recorded. */
static void audit(struct admin_call *call) {
  const dw_residency *r = call->state;
  const dw_bytes name = {r->name, r->name_len};
  const bool hidden = call->rc == DW_INVALID || (call->rc && memchr(r->name, '@', r->name_len));
  char what[COMMAND_NAME_BYTES + 500];
  if (cmd_is(&call->cmd, 1, "FORGET"))
    snprintf(what, sizeof what, "%s %.100s", call->name, residency_name(name).text);
  else
    snprintf(what, sizeof what, "%s %s %s", call->name, hidden ? "..." : residency_title(r->kind, name).text,
             hidden ? "" : r->regions);
  auth_audit_change(call->c, "setting", what, call->rc, &call->why);
}
ADMIN_COMMAND(change_command) = {
    .parse = parse, .run = change, .finish = audit, .state_bytes = sizeof(dw_residency), COMMON};

/* clang-format off */
static const struct subcommand subs[] = {
    {"list", 2, PERM_MONITOR, list_command, "", "Returns the rules, and the copies of the data that this node knows, as JSON.", 0},
    {"check", 5, PERM_MONITOR, check_command, "PREFIX|ARCHIVE <name> <region>[,<region> ...]", "Fails like SET if a copy that this node knows would violate the entry. It changes nothing, and works on any node.", 0},
    {"set", 5, ADMIN_CHANGE, change_command, "PREFIX|ARCHIVE <name> <region>[,<region> ...]", "Keeps the keys with a prefix in these regions, or declares the region of the archive with this URL. The empty prefix covers the whole cluster.", 0},
    {"remove", 4, ADMIN_CHANGE, change_command, "PREFIX|ARCHIVE <name>", "Removes a rule or an archive's declaration.", 0},
    {"forget", 3, ADMIN_CHANGE, change_command, "<cluster>", "Stops counting a linked cluster as a copy, after it has deleted the keys that it pulled.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.residency", CMD_BAD_MULTI | CMD_SECRET, NULL, "dabbawal", "Lists and changes the rules that keep data in permitted regions. Send changes to the primary. `dabbawal residency` uses this command.", "Not in Redis.", subs),
};
/* clang-format on */
COMMAND_LIST(residency_commands, specs);
