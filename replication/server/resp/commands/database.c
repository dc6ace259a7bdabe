/* Databases as a whole: SELECT FLUSHDB FLUSHALL. Each is a namespace of the one log and store (database_ns), and to
 * empty one is a single operation there, however many keys it has. */
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/write.h"

static enum handled cmd_select(struct conn *c, const struct cmd *cmd) {
  const char *error = cmd_database(cmd, 1, &c->db);
  if (!error) return reply_ok(c, cmd);
  conn_error(c, "%s", error);
  return HANDLED;
}

static int select_database(struct edit *e, const struct cmd *cmd) {
  const char *error = cmd_database(cmd, 1, &e->db);
  return error ? resp_error(e->reply, "%s", error) : resp_simple(e->reply, "OK");
}

static int flush(struct edit *e, const struct cmd *cmd, unsigned first, unsigned count) {
  if (cmd->argc > 2 || (cmd->argc == 2 && !cmd_is(cmd, 1, "ASYNC") && !cmd_is(cmd, 1, "SYNC")))
    return resp_error(e->reply, "ERR syntax error");
  int rc = DW_OK;
  for (unsigned i = 0; rc == DW_OK && i < count; i++) rc = edit_flush(e, first + i);
  return rc ? rc : resp_simple(e->reply, "OK");
}

static int flushdb(struct edit *e, const struct cmd *cmd) {
  return flush(e, cmd, e->db, 1);
}
static int flushall(struct edit *e, const struct cmd *cmd) {
  return flush(e, cmd, 0, DATABASES);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("select", 2, CMD_PIPELINE, ANY_USER, cmd_select, select_database, NO_KEY, "connection", "index", "Chooses a database, 0 to 15.", SAME),
    COMMAND("flushdb", -1, CMD_WRITES | CMD_NEWER, RIGHT_WRITE | EVERY_KEY, write_edit, flushdb, NO_KEY, "server", "[ASYNC | SYNC]", "Deletes all keys of the database, in one commit.",
            "To WATCH it changes every key, also one that was not there. Disk space comes back in the background, with SYNC too."),
    COMMAND("flushall", -1, CMD_WRITES | CMD_NEWER, RIGHT_WRITE | EVERY_KEY, write_edit, flushall, NO_KEY, "server", "[ASYNC | SYNC]", "The same for all databases. Tokens and reservations stay.", "As for FLUSHDB."),
};
/* clang-format on */
COMMAND_LIST(database_commands, specs);
