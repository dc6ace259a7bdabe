/* What a node and the router do with the commands that follow a refused MULTI, up to the end of their transaction. */
#ifndef DW_RESP_EXEC_REFUSED_MULTI_H
#define DW_RESP_EXEC_REFUSED_MULTI_H

#include "replication/server/resp/command.h"

#define REFUSED_MULTI                                                                                                  \
  "ERR nothing was done, because the MULTI before this command was refused. Send DISCARD to continue"
#define REFUSED_MULTI_ENDS "EXECABORT Transaction discarded because its MULTI was refused."
#define FAILED_QUEUEING_ENDS "EXECABORT Transaction discarded because of previous errors."

static inline bool command_ends_transaction(const struct cmd *cmd) {
  return cmd_is(cmd, 0, "exec") || cmd_is(cmd, 0, "discard") || cmd_is(cmd, 0, "dw.prepare") ||
         (cmd->argc == 3 && cmd_is(cmd, 0, "dw.once") && cmd_is(cmd, 2, "exec"));
}

/* These touch no data, and let the client log in, leave its subscriptions and try MULTI again. */
static inline bool command_runs_after_refused_multi(const struct cmd *cmd, const struct cmd_spec *spec) {
  return spec->rights & ANYBODY || spec->flags & CMD_PUBSUB || cmd_is(cmd, 0, "multi");
}

#endif
