/* See command_slots.h. */
#include "replication/server/resp/shards/command_slots.h"

#include "engine/shard/slots.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/collection_commands/sort.h"

struct key_range command_routing_keys(const struct cmd *cmd, const struct cmd_spec *spec) {
  if (spec->flags & (CMD_READ | CMD_WRITE) || strcmp(spec->name, "watch") == 0)
    return command_keys(cmd, spec, spec->subs ? subcommand_of(cmd, spec) : NULL);
  const size_t end = strcmp(spec->name, "spublish") == 0 ? 2 : strcmp(spec->name, "ssubscribe") == 0 ? cmd->argc : 0;
  return (struct key_range){.first = end != 0, .end = end, .step = 1};
}

void command_add_slots(const struct cmd *cmd, const struct cmd_spec *spec, struct used_slots *used) {
  const struct key_range keys = command_routing_keys(cmd, spec);
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i))
    used_slots_add(used, key_slot(cmd->argv[i], cmd->argl[i]));
  if (spec->rights & SORT_PATTERNS) used->several |= sort_may_leave_slot(cmd);
}

static bool is_other_database(const struct cmd *cmd, size_t i) {
  long long db;
  return cmd_int(cmd, i, &db) && db != 0;
}

const char *command_database_error(const struct cmd *cmd, const struct cmd_spec *spec) {
  if (cmd_is(cmd, 0, "move")) return "ERR MOVE is not allowed in cluster mode";
  if (cmd_is(cmd, 0, "select") && is_other_database(cmd, 1)) return "ERR SELECT is not allowed in cluster mode";
  for (size_t i = 3; i + 1 < cmd->argc && strcmp(spec->name, "copy") == 0; i++)
    if (cmd_is(cmd, i, "DB") && is_other_database(cmd, i + 1))
      return "ERR Copying to another database is not allowed in cluster mode";
  return NULL;
}
