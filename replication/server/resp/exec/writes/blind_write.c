/* Fast paths for SET, SETEX, PSETEX and MSET. A write that does not depend on the old value goes to the engine as a
 * plain batch. Every other form runs through its key_command_fn in data_commands/string.c. */
#include "replication/server/resp/conn.h"
#include "replication/server/resp/data_commands/expire.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/handlers.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/server_state.h"

/* The command's key_command_fn deals with a time that is invalid or in the past. */
static enum handled set_until(struct conn *c, const struct cmd *cmd, size_t val, struct expiry_arg w) {
  const uint64_t now_ms = dw_now_ms(c->s->e), deadline_ms = expiry_arg_time(cmd, w, now_ms);
  return deadline_ms > now_ms ? write_until(c, cmd, val, deadline_ms) : run_write_command(c, cmd);
}

enum handled cmd_setex(struct conn *c, const struct cmd *cmd) {
  return set_until(c, cmd, 3, SETEX_EXPIRY);
}
enum handled cmd_psetex(struct conn *c, const struct cmd *cmd) {
  return set_until(c, cmd, 3, PSETEX_EXPIRY);
}

enum handled cmd_set(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc == 3) return write_pairs(c, cmd, 1);
  const struct value_options o = value_options(cmd, true);
  if (!o.syntax_error)
    return o.nx || o.xx || o.reads_value || o.keep_ttl ? run_write_command(c, cmd) : set_until(c, cmd, 2, o.expiry_arg);
  return conn_error(c, "ERR syntax error");
}

enum handled cmd_mset(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc % 2) return write_pairs(c, cmd, cmd->argc / 2);
  return conn_error(c, "ERR wrong number of arguments for 'mset' command");
}
