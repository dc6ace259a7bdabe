/* DW.HOLD sets or removes the point at which a delayed follower stops applying commits. It waits for the disk, so it
 * runs on a worker thread that is reserved for administrative commands. */
#include <stdlib.h>
#include <string.h>

#include "replication/health/delay_status.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/work.h"
#include "replication/util/values.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

#define USAGE "usage: DW.HOLD HERE | LSN lsn [NOW] | TIME time [NOW] | RELEASE"

struct hold_work {
  struct work w;
  dw_hold hold;
  int rc;
  struct dw_message why;
  dw_status status;
};

static bool hold_run(struct work *w) {
  struct hold_work *k = (struct hold_work *)w;
  k->rc = dw_hold_at(w->e, &k->hold);
  if (k->rc == DW_OK) k->rc = dw_status_get(w->e, &k->status);
  if (k->rc) k->why = dw_error_keep();
  return false;
}

static void hold_after(struct work *w) {
  struct hold_work *k = (struct hold_work *)w;
  char text[3 + DELAY_STATUS_BYTES] = "OK ";
  delay_status_format(&k->status, text + 3);
  if (k->rc)
    conn_error(w->c, "%s %s", k->rc == DW_STALE ? "STALE" : "ERR", k->why.text);
  else
    resp_simple(&w->c->output.buf, text);
  free(k);
}

static int parse(const struct cmd *cmd, dw_hold *hold) {
  char text[64] = "";
  *hold = (dw_hold){.at_once = cmd->argc == 4 && cmd_is(cmd, 3, "NOW")};
  if (cmd->argc == 2 && cmd_is(cmd, 1, "HERE")) hold->kind = DW_HOLD_HERE;
  if (cmd->argc == 2) return hold->kind || cmd_is(cmd, 1, "RELEASE") ? DW_OK : dw_fail(DW_INVALID, USAGE);
  if (cmd->argl[2] < sizeof text) memcpy(text, cmd->argv[2], cmd->argl[2]);
  if (cmd->argc != 3u + (unsigned)hold->at_once || strlen(text) != cmd->argl[2]) return dw_fail(DW_INVALID, USAGE);
  hold->kind = cmd_is(cmd, 1, "TIME") ? DW_HOLD_TIME : DW_HOLD_LSN;
  if (hold->kind == DW_HOLD_TIME) return rfc3339_parse(text, &hold->at);
  return cmd_is(cmd, 1, "LSN") && parse_number(text, 0, UINT64_MAX, &hold->at) ? DW_OK : dw_fail(DW_INVALID, USAGE);
}

static enum handled cmd_dw_hold(struct conn *c, const struct cmd *cmd) {
  dw_hold hold;
  if (parse(cmd, &hold) != DW_OK) {
    conn_error(c, "ERR %s", dw_last_error());
    return HANDLED;
  }
  struct hold_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; the stop point of the delayed follower was not changed");
    return HANDLED;
  }
  k->w.run = hold_run;
  k->w.after = hold_after;
  k->w.operators = true;
  k->hold = hold;
  work_start(c, &k->w);
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.hold", -2, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_hold, NULL, NO_KEY, "dabbawal", "HERE | LSN lsn [NOW] | TIME time [NOW] | RELEASE", "Makes a delayed follower stop applying commits at its current position (HERE), at an LSN or at a point in time. With NOW, the follower applies the commits up to that point without waiting for its delay. RELEASE removes the stop point.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(hold_commands, specs);
