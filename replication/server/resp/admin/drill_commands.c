/* DW.DRILL tells a node what to do in a drill. See replication/server/drill/drill_machine.h. */
#include "replication/server/drill/drill.h"

#include <ctype.h>
#include <stdio.h>

#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/server_state.h"

static bool parse_id(const struct cmd *cmd, char id[DRILL_ID_BYTES]) {
  if (!cmd->argl[2] || cmd->argl[2] >= DRILL_ID_BYTES) return false;
  for (size_t i = 0; i < cmd->argl[2]; i++)
    if (!isalnum(cmd->argv[2][i])) return false;
  memcpy(id, cmd->argv[2], cmd->argl[2]);
  return true;
}

/* Returns NULL, or what is wrong with the arguments. */
static const char *parse(const struct cmd *cmd, struct drill_request *r) {
  const bool timed = r->state == DRILL_RUNNING || r->state == DRILL_RESTORING;
  uint64_t ms = 0;
  if (cmd->argc > 2 && !parse_id(cmd, r->id)) return "a drill id consists of 1 to 32 letters and digits";
  if (timed && !cmd_number(cmd, 3, 1, DRILL_MAX_MS, &ms)) return "the deadline must be 1 to 3600000 ms";
  r->deadline_ms = (uint32_t)ms;
  r->was_primary = r->state == DRILL_RUNNING && cmd->argc == 5 && cmd_is(cmd, 4, "PRIMARY");
  return cmd->argc > 3u + timed + r->was_primary ? "syntax error" : NULL;
}

static enum handled request(struct conn *c, const struct cmd *cmd, enum drill_state state) {
  struct drill_request r = {.state = state};
  const char *error = parse(cmd, &r);
  if (!error && !c->s->opt.drill) error = "this server does not support drills";
  if (!error && drill_request(c->s->opt.drill, &r) != DW_OK) error = dw_last_error();
  if (!error) return reply_ok(c, cmd);
  return conn_error(c, "ERR %s", error);
}

static enum handled cmd_start(struct conn *c, const struct cmd *cmd) {
  return request(c, cmd, DRILL_RUNNING);
}
static enum handled cmd_isolate(struct conn *c, const struct cmd *cmd) {
  return request(c, cmd, DRILL_ISOLATED);
}
static enum handled cmd_restore(struct conn *c, const struct cmd *cmd) {
  return request(c, cmd, DRILL_RESTORING);
}
static enum handled cmd_end(struct conn *c, const struct cmd *cmd) {
  return request(c, cmd, DRILL_ENDING);
}

/* Only the command that ran the drill knows its result. The compliance report reads it from the audit log. */
static enum handled cmd_verdict(struct conn *c, const struct cmd *cmd) {
  char id[DRILL_ID_BYTES] = "", what[DRILL_ID_BYTES + 20];
  const bool passed = cmd_is(cmd, 3, "PASSED"), failed = cmd_is(cmd, 3, "FAILED");
  if (!parse_id(cmd, id) || !(passed || failed || cmd_is(cmd, 3, "INTERRUPTED")))
    return conn_error(c, "ERR usage: DW.DRILL VERDICT <id> PASSED|FAILED|INTERRUPTED");
  snprintf(what, sizeof what, "%s: %s", id, passed ? "passed" : failed ? "failed" : "interrupted");
  auth_audit(c, (struct audit_event){.event = "failover-drill-verdict",
                                     .what = what,
                                     .why = passed ? NULL : "the drill's report has the details"});
  return reply_ok(c, cmd);
}

/* clang-format off */
static const struct subcommand subs[] = {
    {"start", -4, PERM_ADMIN, cmd_start, "<id> <ms> [PRIMARY]", "Joins a drill that ends by itself after this many milliseconds. With PRIMARY, this node takes the primary role back at the end.", 0},
    {"isolate", 3, PERM_ADMIN, cmd_isolate, "<id>", "Cuts this node off from the other nodes and from etcd until the drill is restored or ends. The node accepts no writes meanwhile.", 0},
    {"restore", 4, PERM_ADMIN, cmd_restore, "<id> <ms>", "Ends the isolation and sets a new deadline. The original primary takes its role back.", 0},
    {"end", -2, PERM_ADMIN, cmd_end, "[<id>]", "Restores this node and ends the drill, as its deadline would. The primary deletes the drill's probe keys.", 0},
    {"verdict", 4, PERM_ADMIN | RECORDS_ITSELF, cmd_verdict, "<id> PASSED|FAILED|INTERRUPTED", "Records the result of a drill in this node's audit log.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.drill", CMD_BAD_MULTI, NULL, "dabbawal", "Controls this node's part in a failover drill. `dabbawal drill` uses this command, after checking that the drill is safe.", "Not in Redis.", subs),
};
/* clang-format on */
COMMAND_LIST(drill_commands, specs);
