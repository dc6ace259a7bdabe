/* DW.HOLD sets or removes the point at which a delayed follower stops applying commits. It waits for the disk, so it
 * runs on a worker thread that is reserved for administrative commands. */
#include <stdio.h>

#include "replication/health/delay_status.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/util/values.h"
#include "wal/base/rfc3339.h"

#define USAGE "usage: DW.HOLD HERE | LSN lsn [NOW] | TIME time [NOW] | RELEASE"

struct hold {
  dw_hold point;
  dw_status status;
};

static int parse(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  const char *text = admin_text(call, 2, 64);
  dw_hold *hold = &((struct hold *)call->state)->point;
  hold->at_once = cmd->argc == 4 && cmd_is(cmd, 3, "NOW");
  if (cmd->argc == 2 && cmd_is(cmd, 1, "HERE")) hold->kind = DW_HOLD_HERE;
  if (cmd->argc == 2) return hold->kind || cmd_is(cmd, 1, "RELEASE") ? DW_OK : dw_fail(DW_INVALID, USAGE);
  if (cmd->argc != 3u + (unsigned)hold->at_once || !text) return dw_fail(DW_INVALID, USAGE);
  hold->kind = cmd_is(cmd, 1, "TIME") ? DW_HOLD_TIME : DW_HOLD_LSN;
  if (hold->kind == DW_HOLD_TIME) return rfc3339_parse(text, &hold->at);
  return cmd_is(cmd, 1, "LSN") && parse_number(text, 0, UINT64_MAX, &hold->at) ? DW_OK : dw_fail(DW_INVALID, USAGE);
}

static int run(struct admin_call *call) {
  struct hold *k = call->state;
  char text[DELAY_STATUS_BYTES];
  int rc = dw_hold_at(call->e, &k->point);
  if (rc || (rc = dw_status_get(call->e, &k->status))) return rc;
  delay_status_format(&k->status, text);
  snprintf(call->ok, sizeof call->ok, "OK %s", text);
  return DW_OK;
}

ADMIN_COMMAND(cmd_dw_hold) = {.parse = parse,
                              .run = run,
                              .state_bytes = sizeof(struct hold),
                              .operators = true,
                              .error_words = {{DW_STALE, "STALE"}, {ANY_ERROR, "ERR"}},
                              .not_started = "the stop point of the delayed follower was not changed"};

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.hold", -2, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_hold, NULL, NO_KEY, "dabbawal", "HERE | LSN lsn [NOW] | TIME time [NOW] | RELEASE", "Makes a delayed follower stop applying commits at its current position (HERE), at an LSN or at a point in time. With NOW, the follower applies the commits up to that point without waiting for its delay. RELEASE removes the stop point.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(hold_commands, specs);
