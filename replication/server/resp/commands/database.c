/* SELECT, FLUSHDB and FLUSHALL. Each database is a namespace (database_ns) in the shared log and store. Emptying a
 * database is a single logged operation, regardless of the number of keys. */
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/write.h"

static enum handled cmd_select(struct conn *c, const struct cmd *cmd) {
  const char *error = cmd_database(cmd, 1, &c->db);
  if (!error) return reply_ok(c, cmd);
  return conn_error(c, "%s", error);
}

static int select_database(struct key_command *e, const struct cmd *cmd) {
  const char *error = cmd_database(cmd, 1, &e->db);
  return error ? resp_error(e->reply, "%s", error) : resp_simple(e->reply, "OK");
}

static int flush(struct key_command *e, const struct cmd *cmd, unsigned first, unsigned count) {
  if (cmd->argc > 2 || (cmd->argc == 2 && !cmd_is(cmd, 1, "ASYNC") && !cmd_is(cmd, 1, "SYNC")))
    return resp_error(e->reply, "ERR syntax error");
  int rc = DW_OK;
  for (unsigned i = 0; rc == DW_OK && i < count; i++) rc = key_flush_database(e, first + i);
  return rc ? rc : resp_simple(e->reply, "OK");
}

static int flushdb(struct key_command *e, const struct cmd *cmd) {
  return flush(e, cmd, e->db, 1);
}
static int flushall(struct key_command *e, const struct cmd *cmd) {
  return flush(e, cmd, 0, DATABASES);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("select", 2, CMD_PIPELINE, ANY_USER, cmd_select, select_database, NO_KEY, "connection", "index", "Switches this connection to another database, numbered 0 to 15.", SAME),
    COMMAND("flushdb", -1, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE | EVERY_KEY, run_write_command, flushdb, NO_KEY, "server", "[ASYNC | SYNC]", "Deletes all keys of the selected database in one commit.",
            "Disk space is freed in the background, even with SYNC."),
    COMMAND("flushall", -1, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE | EVERY_KEY, run_write_command, flushall, NO_KEY, "server", "[ASYNC | SYNC]", "Deletes all keys of all databases in one commit. Idempotency tokens and reservations are kept.", "Differs from Redis in the same ways as FLUSHDB."),
};
/* clang-format on */
COMMAND_LIST(database_commands, specs);
