/* DW.MEMBER and DW.CLUSTER show and change the membership. A change waits for its commit, so it runs on a worker
 * thread that is reserved for administrative commands. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/engine.h"
#include "replication/membership/member_change.h"
#include "replication/server/resp/acl_check.h"
#include "replication/server/resp/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "replication/server/status/membership_json.h"
#include "wal/base/status.h"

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

struct member_work {
  struct work w;
  enum member_change_kind kind;
  char command[COMMAND_NAME_BYTES];
  size_t words; /* the arguments between the subcommand and the options */
  char word[WORDS_MAX][DW_ADDRESS_BYTES];
  dw_member_options opt;
  int rc;
  struct dw_message why;
  dw_membership result;
};

static int apply(dw_engine *e, const struct member_work *k) {
  /* On a follower, dw_member_remove may start a switchover. A daemon does that only for DW.PROMOTE. */
  if (engine_role(e) != DW_PRIMARY) return dw_fail(DW_READ_ONLY, "this node is not the primary");
  if (k->kind == MEMBER_ADD) return dw_member_add(e, k->word[0], &k->opt);
  if (k->kind == MEMBER_REMOVE) return dw_member_remove(e, k->word[0], &k->opt);
  if (k->kind == MEMBER_SET) return dw_member_set(e, k->word[0], k->word[1], k->word[2], &k->opt);
  return dw_cluster_set(e, k->word[0], k->word[1], &k->opt);
}

static bool change_run(struct work *w) {
  struct member_work *k = (struct member_work *)w;
  k->rc = apply(w->e, k);
  if (k->rc) k->why = dw_error_keep();
  if (k->rc == DW_OK) (void)dw_member_list(w->e, &k->result); /* only for the version in the reply */
  return false;
}

/* Unlike other commands, a change is audited when its result is known, and a refused one keeps its arguments. */
static void audit_change(struct conn *c, const struct member_work *k) {
  char what[COMMAND_NAME_BYTES + sizeof k->word + 16];
  size_t n = (size_t)snprintf(what, sizeof what, "%s", k->command);
  for (size_t i = 0; i < k->words; i++) n += (size_t)snprintf(what + n, sizeof what - n, " %s", k->word[i]);
  snprintf(what + n, sizeof what - n, "%s", k->opt.force ? " FORCE" : "");
  auth_audit_change(c, "membership", what, k->rc, &k->why);
}

static void change_after(struct work *w) {
  struct member_work *k = (struct member_work *)w;
  struct conn *c = w->c;
  char text[40] = "OK";
  audit_change(c, k);
  if (k->result.count) snprintf(text, sizeof text, "OK version=%llu", (unsigned long long)k->result.version);
  if (k->rc == DW_OK)
    resp_simple(&c->output.buf, text);
  else if (k->rc == DW_NOT_ENOUGH_FOLLOWERS)
    conn_error(c, "NOREPLICAS %s", k->why.text);
  else
    reply_setting(c, k->rc, &k->why);
  free(k);
}

/* Returns NULL, or what is wrong with the arguments. */
static const char *parse(const struct cmd *cmd, struct member_work *k) {
  for (size_t i = 0; i < k->words; i++) {
    const uint8_t *word = cmd->argv[2 + i];
    const size_t n = cmd->argl[2 + i];
    if (n >= sizeof k->word[i] || memchr(word, 0, n)) return "an argument must be text of at most 63 bytes";
    /* user:password@host must not reach the audit log. */
    if (memchr(word, '@', n)) return "an argument must not contain '@'; give an address as host:port";
    memcpy(k->word[i], word, n);
  }
  if (k->words > 1) /* the name of a setting */
    for (char *p = k->word[k->words - 2]; *p; p++) *p = (char)tolower((unsigned char)*p);
  for (size_t i = 2 + k->words; i < cmd->argc; i++) {
    long long ms;
    if (cmd_is(cmd, i, "FORCE"))
      k->opt.force = 1;
    else if (cmd_is(cmd, i, "TIMEOUT") && ++i < cmd->argc && cmd_int(cmd, i, &ms) && ms > 0 && ms <= TIMEOUT_MAX_MS)
      k->opt.timeout_ms = (uint32_t)ms;
    else
      return "the options are FORCE and TIMEOUT ms, with ms from 1 to 86400000";
  }
  return NULL;
}

static enum handled change(struct conn *c, const struct cmd *cmd, enum member_change_kind kind, size_t words) {
  struct member_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; the membership was not changed");
    return HANDLED;
  }
  k->w = (struct work){.run = change_run, .after = change_after, .operators = true};
  k->kind = kind;
  k->words = words;
  command_name(cmd, resp_find(cmd->argv[0], cmd->argl[0]), k->command);
  const char *wrong = parse(cmd, k);
  if (wrong) {
    auth_audit(c, (struct audit_event){.event = "command", .what = k->command, .why = "the command failed"});
    conn_error(c, "ERR %s", wrong);
    free(k);
  } else {
    work_start(c, &k->w);
  }
  return HANDLED;
}

static enum handled member_add(struct conn *c, const struct cmd *cmd) {
  return change(c, cmd, MEMBER_ADD, 1);
}
static enum handled member_remove(struct conn *c, const struct cmd *cmd) {
  return change(c, cmd, MEMBER_REMOVE, 1);
}
static enum handled member_set(struct conn *c, const struct cmd *cmd) {
  return change(c, cmd, MEMBER_SET, 3);
}
static enum handled cluster_set(struct conn *c, const struct cmd *cmd) {
  return change(c, cmd, CLUSTER_SET, 2);
}

#define CHANGES (PERM_ADMIN | RECORDS_ITSELF | ADMIN_WRITE)

/* clang-format off */
static const struct subcommand member_subs[] = {
    {"list", 2, PERM_ADMIN, member_list, "", "Returns the members of the cluster as JSON, as this node knows them.", 0},
    {"add", -3, CHANGES, member_add, "<address> [FORCE] [TIMEOUT <ms>]", "Adds the node with this --listen address as a learner. The primary gives it a vote once it has caught up.", 0},
    {"remove", -3, CHANGES, member_remove, "<member> [FORCE] [TIMEOUT <ms>]", "Removes the member with this name, address or node ID. The primary cannot remove itself; switch over first.", 0},
    {"set", -5, CHANGES, member_set, "<member> PRIORITY|REGION|CONFIRMED-REGION|ADDRESS|MAX-LAG <value> [FORCE] [TIMEOUT <ms>]", "Changes one setting of a member.", 0},
};
static const struct subcommand cluster_subs[] = {
    {"set", -4, CHANGES, cluster_set, "ACKS|ACK-REGIONS|ON-REGION-LOSS|REGION-TIMEOUT <value> [FORCE] [TIMEOUT <ms>]", "Changes one setting of the cluster, for all nodes.", 0},
};
static const struct subcommands member_subcommands = {member_subs, sizeof member_subs / sizeof *member_subs};
static const struct subcommands cluster_subcommands = {cluster_subs, sizeof cluster_subs / sizeof *cluster_subs};

static struct cmd_spec specs[] = {
    CONTAINER("dw.member", CMD_BAD_MULTI, NULL, "dabbawal", "Lists, adds, removes and configures the members of the cluster. Send changes to the primary. `dabbawal member` uses this command.", "Not in Redis.", &member_subcommands),
    CONTAINER("dw.cluster", CMD_BAD_MULTI, NULL, "dabbawal", "Changes settings that are stored in the membership record. Send it to the primary. `dabbawal cluster` uses this command.", "Not in Redis.", &cluster_subcommands),
};
/* clang-format on */
COMMAND_LIST(member_commands, specs);
