/* The commands with which `dabbawal load` and `dabbawal cutover` carry out a migration (engine/migration/). */
#include "engine/migration/migration.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/exec/key_command.h"

static int read_state(struct admin_call *call) {
  const int rc = migration_read_state(call->e, &call->text);
  return rc || call->text.len ? rc : resp_nil(&call->reply, call->proto);
}
ADMIN_COMMAND(state_command) = {.run = read_state, .operators = true};

static int change(struct admin_call *call) {
  return (cmd_is(&call->cmd, 1, "BEGIN") ? migration_begin : migration_end)(
      call->e, &call->write, cmd_arg(&call->cmd, 2), cmd_arg(&call->cmd, 3));
}
ADMIN_COMMAND(change_command) = {.run = change, .operators = true, .event = "setting"};

static int replay(struct key_command *e, const struct cmd *cmd) {
  if (!e->job->array || e->script || e->job->two_phase || job_command(e->job, 0).argv != cmd->argv)
    return resp_error(e->reply, "ERR DW.REPLAY must be the first command after MULTI");
  e->needs_log_order = !e->log;
  if (!e->log) return dw_fail(DW_INVALID, "a migration can write only in log order");
  e->is_replay = true;
  const int rc = migration_step(e->log, e->out, cmd_arg(cmd, 1), cmd_arg(cmd, 2));
  return rc ? rc : resp_simple(e->reply, "OK");
}

/* clang-format off */
static const struct subcommand subs[] = {
    {"state", 2, PERM_READ, state_command, "", "Returns the state of the current or last migration, or nil.", 0},
    {"begin", 4, ADMIN_CHANGE | PERM_WRITE | EVERY_KEY, change_command, "<expected-state> <state>", "Begins a migration in an empty cluster. Only DW.REPLAY can then change keys, and expired keys are not deleted.", 0},
    {"end", 4, ADMIN_CHANGE | PERM_WRITE | EVERY_KEY, change_command, "<expected-state> <state>", "Ends the migration, once no failover can lose its writes.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.migration", CMD_BAD_MULTI, NULL, "dabbawal", "Begins and ends a migration from Redis. `dabbawal load` and `dabbawal cutover` use this command.", "Not in Redis.", subs),
    COMMAND("dw.replay", 3, CMD_CHANGES, PERM_ADMIN | PERM_WRITE | EVERY_KEY | RECORDS_ITSELF, run_write_command, replay, NO_KEY, "dabbawal", "expected-state state",
            "As the first command of a transaction, makes it part of a migration and stores the new state. The transaction sees expired keys, and has no effect if one of its commands fails.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(migration_commands, specs);
