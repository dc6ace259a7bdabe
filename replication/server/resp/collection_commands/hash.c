/* Hash commands. */
#include "engine/collections/map.h"
#include "replication/server/resp/collection_commands/collection_context.h"

static int put_fields(struct key_command *e, const struct cmd *cmd, struct collection *c) {
  uint64_t added = 0;
  int rc = DW_OK;
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i += 2)
    rc = map_put(c, cmd_arg(cmd, i), cmd_arg(cmd, i + 1), &added);
  if (rc == DW_OK) rc = key_save(e, c, DID_HSET);
  if (rc) return rc;
  return cmd_is(cmd, 0, "hset") ? resp_int(e->reply, (long long)added) : resp_simple(e->reply, "OK");
}

static int hset(struct key_command *e, const struct cmd *cmd) {
  if (cmd->argc % 2 == 0) return key_with_collection(e, cmd, VALUE_HASH, put_fields);
  return resp_error(e->reply, "ERR wrong number of arguments for '%s' command", cmd->argl[0] == 4 ? "hset" : "hmset");
}

COLLECTION_COMMAND(hget, VALUE_HASH) {
  struct map_entry entry;
  const int rc = map_find(c, cmd_arg(cmd, 2), &entry);
  return rc ? rc : entry.found ? key_reply_element(e, entry.value) : resp_nil(e->reply, e->proto);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("hset", -4, CMD_CHANGES, PERM_WRITE, run_write_command, hset, ONE_KEY, "hash", "key field value [field value ...]", "Sets fields of a hash, and returns how many of them are new.", SAME),
    COMMAND("hget", 3, CMD_READ, PERM_READ, run_read_command, hget, ONE_KEY, "hash", "key field", "Returns the value of a field of a hash, or nil.", SAME),
};
/* clang-format on */
COMMAND_LIST(hash_commands, specs);
