/* DW.MEMBER and DW.CLUSTER show and change the membership. A change waits for its commit, so it runs on a worker
 * thread that is reserved for administrative commands. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/status/membership_json.h"

#define TIMEOUT_MAX_MS 86400000
#define WORDS_MAX 3u

static enum handled member_list(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  dw_membership *all = malloc(sizeof *all);
  cJSON *o = cJSON_CreateObject();
  const bool filled = all && dw_member_list(c->s->e, all) == DW_OK && membership_json_fill(o, all);
  char *json = filled ? cJSON_PrintUnformatted(o) : NULL;
  if (json)
    resp_bulk_str(&c->output.buf, json);
  else
    conn_error(c, "OOM out of memory; cannot list the members");
  free(json);
  cJSON_Delete(o);
  free(all);
  return HANDLED;
}

/* ---- changes --------------------------------------------------------------------------------------- */

struct change {
  size_t words; /* the arguments between the subcommand and the options */
  char word[WORDS_MAX][DW_ADDRESS_BYTES];
  dw_member_options opt;
  dw_membership result;
};

static int parse(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  struct change *k = call->state;
  k->words = cmd_is(cmd, 0, "DW.CLUSTER") ? 2 : cmd_is(cmd, 1, "SET") ? 3 : 1;
  for (size_t i = 0; i < k->words; i++) {
    const char *word = admin_text(call, 2 + i, sizeof k->word[i]);
    if (!word) return dw_fail(DW_INVALID, "an argument must be text of at most 63 bytes");
    /* user:password@host must not reach the audit log. */
    if (strchr(word, '@')) return dw_fail(DW_INVALID, "an argument must not contain '@'; give an address as host:port");
    memcpy(k->word[i], word, cmd->argl[2 + i]);
  }
  if (k->words > 1) /* the name of a setting */
    for (char *p = k->word[k->words - 2]; *p; p++) *p = (char)tolower((unsigned char)*p);
  for (size_t i = 2 + k->words; i < cmd->argc; i++) {
    uint64_t ms;
    if (cmd_is(cmd, i, "FORCE"))
      k->opt.force = 1;
    else if (cmd_is(cmd, i, "TIMEOUT") && cmd_number(cmd, ++i, 1, TIMEOUT_MAX_MS, &ms))
      k->opt.timeout_ms = (uint32_t)ms;
    else
      return dw_fail(DW_INVALID, "the options are FORCE and TIMEOUT ms, with ms from 1 to 86400000");
  }
  return DW_OK;
}

static int apply(dw_engine *e, const struct cmd *cmd, const struct change *k) {
  /* On a follower, dw_member_remove may start a switchover. A daemon does that only for DW.PROMOTE. */
  if (engine_role(e) != DW_PRIMARY) return dw_fail(DW_READ_ONLY, "this node is not the primary");
  if (cmd_is(cmd, 0, "DW.CLUSTER")) return dw_cluster_set(e, k->word[0], k->word[1], &k->opt);
  if (cmd_is(cmd, 1, "SET")) return dw_member_set(e, k->word[0], k->word[1], k->word[2], &k->opt);
  return (cmd_is(cmd, 1, "ADD") ? dw_member_add : dw_member_remove)(e, k->word[0], &k->opt);
}

static int change(struct admin_call *call) {
  struct change *k = call->state;
  const int rc = apply(call->e, &call->cmd, k);
  if (rc == DW_OK) (void)dw_member_list(call->e, &k->result); /* only for the version in the reply */
  if (k->result.count) snprintf(call->ok, sizeof call->ok, "OK version=%llu", (unsigned long long)k->result.version);
  return rc;
}

/* A refused change keeps its arguments, unless they are invalid. */
static void audit(struct admin_call *call) {
  const struct change *k = call->state;
  char what[COMMAND_NAME_BYTES + sizeof k->word + 16];
  size_t n = (size_t)snprintf(what, sizeof what, "%s", call->name);
  for (size_t i = 0; i < k->words; i++) n += (size_t)snprintf(what + n, sizeof what - n, " %s", k->word[i]);
  snprintf(what + n, sizeof what - n, "%s", k->opt.force ? " FORCE" : "");
  if (call->started)
    auth_audit_change(call->c, "membership", what, call->rc, &call->why);
  else
    auth_audit(call->c, (struct audit_event){.event = "command", .what = call->name, .why = "the command failed"});
}

ADMIN_COMMAND(change_command) = {.parse = parse,
                                 .run = change,
                                 .finish = audit,
                                 .state_bytes = sizeof(struct change),
                                 .operators = true,
                                 .error_words = {{DW_NOT_ENOUGH_FOLLOWERS, "NOREPLICAS"}},
                                 .reply_error = reply_setting,
                                 .not_started = "the membership was not changed"};

/* clang-format off */
static const struct subcommand member_subs[] = {
    {"list", 2, PERM_ADMIN, member_list, "", "Returns the members of the cluster as JSON, as this node knows them.", 0},
    {"add", -3, ADMIN_CHANGE, change_command, "<address> [FORCE] [TIMEOUT <ms>]", "Adds the node with this --listen address as a learner. The primary gives it a vote once it has caught up.", 0},
    {"remove", -3, ADMIN_CHANGE, change_command, "<member> [FORCE] [TIMEOUT <ms>]", "Removes the member with this name, address or node ID. The primary cannot remove itself; switch over first.", 0},
    {"set", -5, ADMIN_CHANGE, change_command, "<member> PRIORITY|REGION|CONFIRMED-REGION|ADDRESS|MAX-LAG <value> [FORCE] [TIMEOUT <ms>]", "Changes one setting of a member.", 0},
};
static const struct subcommand cluster_subs[] = {
    {"set", -4, ADMIN_CHANGE, change_command, "ACKS|ACK-REGIONS|ON-REGION-LOSS|REGION-TIMEOUT <value> [FORCE] [TIMEOUT <ms>]", "Changes one setting of the cluster, for all nodes.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.member", CMD_BAD_MULTI, NULL, "dabbawal", "Lists, adds, removes and configures the members of the cluster. Send changes to the primary. `dabbawal member` uses this command.", "Not in Redis.", member_subs),
    CONTAINER("dw.cluster", CMD_BAD_MULTI, NULL, "dabbawal", "Changes settings that are stored in the membership record. Send it to the primary. `dabbawal cluster` uses this command.", "Not in Redis.", cluster_subs),
};
/* clang-format on */
COMMAND_LIST(member_commands, specs);
