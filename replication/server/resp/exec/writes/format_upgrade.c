/* Handles the first write that needs format 2: a write with an expiry time, a write to a database other than 0, or
 * FLUSHDB.
 *
 * The write starts the cluster's format upgrade (engine/format/format_upgrade.c), and its connection waits until the
 * upgrade is visible. So the write keeps its position in a pipeline, and the value tag exists by the time it runs. */
#include "replication/server/resp/exec/writes/format_upgrade.h"

#include "engine/core/engine.h"
#include "engine/core/live_options.h"
#include "replication/server/resp/data_commands/expire.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

#define PEERS_NS                                                                                                       \
  2000000000u /* for this long after startup, peers may not have reported which formats they can read                  \
               */

static bool names_other_database(const struct cmd *cmd, size_t from) {
  unsigned db = 0;
  for (size_t i = from; i < cmd->argc && !db; i++) (void)cmd_database(cmd, i, &db);
  return db != 0;
}

/* True if the upgrade may still happen. rc is the result of engine_format_ahead. */
static bool may_come(const struct conn *c, int rc) {
  return rc == DW_OK || rc == DW_WOULD_BLOCK || (rc == DW_UNSUPPORTED && server_now_ns() - c->s->started_ns < PEERS_NS);
}

static bool requires_format_2(const struct conn *c, const struct cmd *cmd) {
  if (c->db || command_flags(cmd, resp_find(cmd->argv[0], cmd->argl[0])) & CMD_FORMAT_2) return true;
  if (cmd_is(cmd, 0, "set")) return value_options(cmd, true).expiry_arg.at != 0;
  if (cmd_is(cmd, 0, "getex")) return value_options(cmd, false).expiry_arg.at != 0;
  if (cmd_is(cmd, 0, "copy")) return names_other_database(cmd, 3);
  return cmd_is(cmd, 0, "select") && names_other_database(cmd, 1);
}

/* A script's needs are not known in advance, and a large string is cheaper to append to once it can be split. If the
 * upgrade is not possible, these commands run without it. */
enum upgrade_need format_upgrade_need(const struct conn *c, const struct cmd *cmd) {
  if (engine_format(c->s->e) >= 2) return UPGRADE_NOT_NEEDED;
  if (requires_format_2(c, cmd)) return UPGRADE_REQUIRED;
  const bool prefers = cmd_is(cmd, 0, "eval") || cmd_is(cmd, 0, "evalsha") ||
                       (cmd_is(cmd, 0, "append") && engine_large_value(c->s->e, NS_USER, cmd->argv[1], cmd->argl[1]));
  return prefers && may_come(c, engine_format_ahead(c->s->e, false)) ? UPGRADE_PREFERRED : UPGRADE_NOT_NEEDED;
}

/* Does not use wait_more, because the writes of a client that has closed its side must still run. */
enum handled format_upgrade_await(struct conn *c, enum upgrade_need need) {
  const uint64_t now = server_now_ns();
  const uint64_t ms = c->write.timeout_ms ? c->write.timeout_ms : engine_live_options(c->s->e)->ack_timeout_ms;
  int rc = engine_format_ahead(c->s->e, false);
  const bool comes = rc == DW_OK || rc == DW_WOULD_BLOCK;
  if (!c->blocking.deadline_ns) c->blocking.deadline_ns = now + ms * 1000000u;
  if ((now < c->blocking.deadline_ns && may_come(c, rc)) || (need == UPGRADE_PREFERRED && !comes)) {
    poll_begin(c, BLOCK_READ);
    return HANDLE_LATER;
  }
  if (comes)
    rc = dw_fail(
        DW_TIMEOUT,
        "the command needs data format 2, and the cluster's upgrade to that format is not committed yet. Try again");
  reply_rc(c, rc, dw_error());
  return HANDLED;
}
