/* DW.POLICY shows and changes the policies. A change waits for its commit, so it runs on a worker thread that is
 * reserved for administrative commands. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/policy/policies.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/status/policy_status.h"

#define SETTING_BYTES 64u
#define FIRST_SETTING 4u /* among the arguments */

static enum handled policy_list(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  char *json = policy_list_json(c->s->e);
  if (json)
    resp_bulk_str(&c->output.buf, json);
  else
    conn_error(c, "ERR cannot list the policies: %s", dw_last_error());
  free(json);
  return HANDLED;
}

static bool shown_to(const dw_policy *p, const char *user) {
  return p->read && (p->kind == DW_POLICY_PREFIX || strcmp(p->name, user) == 0);
}

static enum handled policy_reads(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  struct policy_record all;
  struct buf *out = &c->output.buf;
  const char *user = login_name(&c->access.login);
  const bool overloaded = !c->routed && engine_overloaded(c->s->e); /* a router caches the reply, and weakens itself */
  size_t shown = 0;
  const int rc = policies_copy(c->s->e, &all);
  for (size_t i = 0; i < all.count; i++) shown += shown_to(&all.at[i], user);
  if (rc)
    reply_rc(c, rc, dw_error());
  else
    resp_array(out, 5 * shown);
  for (size_t i = 0; i < all.count; i++) {
    const dw_policy *p = &all.at[i];
    const bool weakened = overloaded && p->overload_staleness_ms;
    if (!shown_to(p, user)) continue;
    resp_bulk_str(out, p->kind == DW_POLICY_USER ? "user" : "prefix");
    resp_bulk(out, p->name, p->name_len);
    resp_bulk_str(out, policy_read_name(weakened ? DW_POLICY_READ_BOUNDED : p->read));
    resp_int(out, weakened ? p->overload_staleness_ms : p->max_staleness_ms);
    resp_int(out, p->overload_staleness_ms);
  }
  free(all.at);
  return HANDLED;
}

/* ---- changes --------------------------------------------------------------------------------------- */

struct change {
  dw_policy policy;
  char what[128 + POLICY_SETTINGS * SETTING_BYTES]; /* for the audit log: the arguments that are valid */
};

static int parse(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  struct change *k = call->state;
  dw_policy *p = &k->policy;
  size_t n = (size_t)snprintf(k->what, sizeof k->what, "%s", call->name);
  if (!cmd_is(cmd, 2, "PREFIX") && !cmd_is(cmd, 2, "USER")) return dw_fail(DW_INVALID, "expected PREFIX or USER");
  if (cmd->argl[3] > DW_MAX_POLICY_NAME)
    return dw_fail(DW_INVALID, "a policy's prefix or user name has at most %d bytes", DW_MAX_POLICY_NAME);
  p->kind = cmd_is(cmd, 2, "USER") ? DW_POLICY_USER : DW_POLICY_PREFIX;
  p->name_len = (uint32_t)cmd->argl[3];
  memcpy(p->name, cmd->argv[3], p->name_len);
  n += (size_t)snprintf(k->what + n, sizeof k->what - n, " %s", policy_title(p).text);
  for (size_t i = FIRST_SETTING; i < cmd->argc; i++) { /* no more than POLICY_SETTINGS can be valid */
    const char *word = admin_text(call, i, SETTING_BYTES);
    if (!word) return dw_fail(DW_INVALID, "a setting must be text of at most %u bytes", SETTING_BYTES - 1);
    if (policy_parse_setting(p, word)) return DW_INVALID;
    n += (size_t)snprintf(k->what + n, sizeof k->what - n, " %s", word);
  }
  return DW_OK;
}

static int change(struct admin_call *call) {
  const dw_policy *p = &((struct change *)call->state)->policy;
  if (cmd_is(&call->cmd, 1, "SET")) return dw_policy_set(call->e, &call->write, p);
  return dw_policy_remove(call->e, &call->write, p->kind, p->name, p->name_len);
}

static void audit(struct admin_call *call) {
  auth_audit_change(call->c, "setting", ((struct change *)call->state)->what, call->rc, &call->why);
}

ADMIN_COMMAND(policy_change) = {.parse = parse,
                                .run = change,
                                .finish = audit,
                                .state_bytes = sizeof(struct change),
                                .operators = true,
                                .reply_error = reply_setting,
                                .not_started = "the policy was not changed"};

/* clang-format off */
static const struct subcommand policy_subs[] = {
    {"list", 2, PERM_MONITOR, policy_list, "", "Returns the policies as JSON, as this node knows them.", 0},
    {"reads", 2, ANY_USER, policy_reads, "", "Returns the read levels that are in effect for prefixes and for this user. Each has five elements: prefix or user, the name, the level, its maximum staleness in ms, and the staleness that is allowed under overload.", 0},
    {"set", -5, ADMIN_CHANGE, policy_change, "PREFIX|USER <name> <setting=value> [<setting=value> ...]", "Creates or replaces a policy. The settings are mode, acks, ack-regions, read, overload-staleness, priority and write-rate.", 0},
    {"remove", 4, ADMIN_CHANGE, policy_change, "PREFIX|USER <name>", "Removes a policy.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.policy", CMD_BAD_MULTI, NULL, "dabbawal", "Lists and changes the policies for key prefixes and users. Send changes to the primary. `dabbawal policy` uses this command.", "Not in Redis.", policy_subs),
};
/* clang-format on */
COMMAND_LIST(policy_commands, specs);
