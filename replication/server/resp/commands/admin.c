/* The operator's commands: DW.PROMOTE, DW.FOLLOW, DW.REJOIN, DW.FORGET, DW.UPGRADE, DW.DIVERGED. They may
 * take seconds, so they run in worker threads, those that change roles in threads that clients can't fill; others on
 * this connection wait behind them. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "engine/role/known_nodes_run.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/commands/failover.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/server_state.h"

/* FENCED says who was faster, not whom to write to. NOREPLICAS is about promises, not about a write. */
#define ROLE_CHANGE                                                                                                    \
  .operators = true, .error_words = {{DW_FENCED, "FENCED"}, {DW_NOT_ENOUGH_FOLLOWERS, "NOREPLICAS"}},                  \
  .not_started = "nothing was changed"

static int parse_promote(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  dw_promote_options *opt = call->state;
  uint64_t v = 0;
  for (size_t i = 1; i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "FORCE"))
      opt->force = 1;
    else if (cmd_is(cmd, i, "HANDOVER"))
      opt->handover = 1;
    else if (cmd_is(cmd, i, "MAXLAG") && cmd_number(cmd, i + 1, 1, 86400000, &v))
      opt->max_lag_ms = v, i++;
    else if (cmd_is(cmd, i, "TIMEOUT") && cmd_number(cmd, i + 1, 1, 86400000, &v))
      opt->timeout_ms = (uint32_t)v, i++;
    else
      return dw_fail(DW_INVALID, "usage: DW.PROMOTE [FORCE] [HANDOVER] [MAXLAG ms] [TIMEOUT ms]");
  }
  return DW_OK;
}

static int promote(struct admin_call *call) {
  const uint64_t start = server_now_ns();
  const int rc = dw_promote(call->e, call->state);
  const uint64_t took_ms = (server_now_ns() - start) / 1000000;
  dw_status *s = rc ? NULL : malloc(sizeof *s);
  if (s && dw_status_get(call->e, s) == DW_OK)
    snprintf(call->ok, sizeof call->ok, "OK epoch=%llu lsn=%llu ms=%llu", (unsigned long long)s->epoch,
             (unsigned long long)s->written_lsn, (unsigned long long)took_ms);
  free(s);
  return rc;
}
ADMIN_COMMAND(cmd_dw_promote) = {
    .parse = parse_promote, .run = promote, .state_bytes = sizeof(dw_promote_options), ROLE_CHANGE};

static int parse_address(struct admin_call *call) {
  if (call->cmd.argc <= 2 && admin_arg(call, 1).size < DW_ADDRESS_BYTES) return DW_OK;
  return dw_fail(DW_INVALID, "usage: %s",
                 cmd_is(&call->cmd, 0, "DW.FOLLOW") ? "DW.FOLLOW <host:port|NOBODY>" : "DW.REJOIN [host:port]");
}

static int follow(struct admin_call *call) {
  const char *primary = admin_arg(call, 1).data;
  return dw_follow(call->e, *primary && !cmd_is(&call->cmd, 1, "NOBODY") ? primary : NULL);
}
ADMIN_COMMAND(cmd_dw_follow) = {.parse = parse_address, .run = follow, ROLE_CHANGE};

static int rejoin(struct admin_call *call) {
  const char *primary = admin_arg(call, 1).data;
  return dw_rejoin(call->e, *primary ? primary : NULL);
}
ADMIN_COMMAND(cmd_dw_rejoin) = {.parse = parse_address, .run = rejoin, ROLE_CHANGE};

/* Node ids have 64 bits: more than Redis' numbers. */
static int parse_node_id(struct admin_call *call) {
  const char *text = admin_text(call, 1, 24);
  uint64_t *node_id = call->state;
  char *end;
  if (call->cmd.argc > 2 && !cmd_is(&call->cmd, 2, "ELSEWHERE")) text = NULL;
  if (text && text[0] >= '0' && text[0] <= '9' && (*node_id = strtoull(text, &end, 10)) && !*end) return DW_OK;
  return dw_fail(DW_INVALID, "usage: DW.FORGET <node id> [ELSEWHERE]");
}

static int forget(struct admin_call *call) {
  const uint64_t node_id = *(uint64_t *)call->state;
  if (call->cmd.argc > 2) known_roster_set(call->e, node_id, NULL, false); /* makes an unknown node known */
  return dw_forget(call->e, node_id);
}
ADMIN_COMMAND(cmd_dw_forget) = {
    .parse = parse_node_id, .run = forget, .max_args = 3, .state_bytes = sizeof(uint64_t), ROLE_CHANGE};

/* ---- DW.UPGRADE -------------------------------------------------------------------------------------------------- */

static int upgrade(struct admin_call *call) {
  dw_lsn lsn = 0;
  const int rc = engine_upgrade(call->e, cmd_is(&call->cmd, 1, "FINISH"), &lsn);
  snprintf(call->ok, sizeof call->ok, "OK format=%u lsn=%llu", engine_format(call->e), (unsigned long long)lsn);
  return rc;
}
ADMIN_COMMAND(start_upgrade) = {.run = upgrade, .operators = true, .not_started = "the format upgrade was not started"};

static enum handled cmd_dw_upgrade(struct conn *c, const struct cmd *cmd) {
  char text[60];
  if (cmd->argc == 2 && (cmd_is(cmd, 1, "FINISH") || cmd_is(cmd, 1, "STEP"))) return start_upgrade(c, cmd);
  snprintf(text, sizeof text, "format=%u reads=%u", engine_format(c->s->e), engine_reads(c->s->e));
  if (cmd->argc == 1)
    resp_simple(&c->output.buf, text);
  else
    conn_error(c, "ERR usage: DW.UPGRADE [STEP | FINISH]");
  return HANDLED;
}

/* ---- DW.DIVERGED: one line for each file ------------------------------------------------------------------------ */

static int diverged_line(void *arg, const char *name, int rc, const struct diverged_header *h) {
  struct admin_call *call = arg;
  char line[400];
  if (rc)
    snprintf(line, sizeof line, "%s damaged: %.250s", name, dw_last_error());
  else
    snprintf(line, sizeof line,
             "%s commits=%llu first_lsn=%llu last_lsn=%llu bytes=%llu complete=%d wall_ns=%llu peer=%llu", name,
             (unsigned long long)h->commits, (unsigned long long)h->from.lsn + 1, (unsigned long long)h->end.lsn,
             (unsigned long long)h->bytes, h->complete, (unsigned long long)h->wall_ns, (unsigned long long)h->peer_id);
  call->items_n++;
  return resp_bulk_str(&call->items, line);
}

static int diverged(struct admin_call *call) {
  const int rc = engine_diverged(call->e, diverged_line, call);
  return rc ? rc : resp_array(&call->reply, call->items_n);
}
ADMIN_COMMAND(cmd_dw_diverged) = {.run = diverged, .not_started = "cannot run DW.DIVERGED"};

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.promote", -1, CMD_BAD_MULTI, PERM_ADMIN | NODES_HAND_OVER, cmd_dw_promote, NULL, NO_KEY, "dabbawal", "[FORCE] [HANDOVER] [MAXLAG ms] [TIMEOUT ms]", "Promotes this node to primary.", "Not in Redis."),
    COMMAND("failover", -1, CMD_BAD_MULTI, PERM_ADMIN, cmd_failover, NULL, NO_KEY, "server", "[TO host port] [TIMEOUT milliseconds]", "Starts a switchover to the follower with this client address, or to the best one. Returns before the switchover has ended.", "A switchover ends within 10 seconds, whatever the timeout. FORCE and ABORT are refused. See [switchover](../operations/switch-over.md)."),
    COMMAND("dw.follow", 2, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_follow, NULL, NO_KEY, "dabbawal", "address | NOBODY", "Makes this node a follower of the node at the given address. With NOBODY, the node stops following.", "Not in Redis."),
    COMMAND("dw.forget", -2, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_forget, NULL, NO_KEY, "dabbawal", "node [ELSEWHERE]", "Removes a follower that will never return from this node's list of followers, so that WAL is no longer retained for it. The argument is the follower's node ID. Erasures stop waiting for the node, and name it. ELSEWHERE accepts a node that only another node has known.", "Not in Redis."),
    COMMAND("dw.upgrade", -1, CMD_BAD_MULTI, PERM_ADMIN | ADMIN_WRITE_WITH_ARGS, cmd_dw_upgrade, NULL, NO_KEY, "dabbawal", "[STEP | FINISH]", "Without an argument, returns the current data format and the newest format that this node can read. STEP upgrades the cluster to format 2 if all nodes can read it. FINISH upgrades without checking the other nodes. An upgrade cannot be undone.", "Not in Redis."),
    COMMAND("dw.rejoin", -1, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_rejoin, NULL, NO_KEY, "dabbawal", "[address]", "Makes this node follow a primary even if their logs have diverged. The node saves the commits that the primary lacks in its `diverged` directory if its log still has them, and then replaces its data with the primary's. Without an address, the node uses the primary that it already follows.", "Not in Redis."),
    COMMAND("dw.diverged", 1, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_diverged, NULL, NO_KEY, "dabbawal", "", "Lists the files in the `diverged` directory. Each file holds commits that only this node had when its log diverged from the primary's.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(admin_commands, specs);
