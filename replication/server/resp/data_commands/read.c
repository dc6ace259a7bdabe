/* GET, MGET, STRLEN and GETRANGE. These functions run in transactions, in scripts and between pipelined writes. A
 * command on its own takes the fast path in exec/read_command.c. */
#include "replication/server/resp/data_commands/read.h"

#include "replication/server/resp/exec/command_context.h"

void value_range(long long start, long long end, const char **val, size_t *n) {
  const long long len = (long long)*n;
  long long from = start < 0 ? start + len : start, to = end < 0 ? end + len : end;
  if (from < 0) from = 0;
  if (to < 0 && (start >= 0 || start <= end)) to = 0; /* Redis treats an end before the value as its first byte */
  if (to >= len) to = len - 1;
  *val += from <= to ? from : 0;
  *n = from <= to ? (size_t)(to - from + 1) : 0;
}

static int get(struct key_command *e, const struct cmd *cmd) {
  const uint8_t *val;
  size_t n;
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &val, &n);
  return key_reply_value(e, rc, val, n);
}

static int mget(struct key_command *e, const struct cmd *cmd) {
  int rc = resp_array(e->reply, cmd->argc - 1);
  for (size_t i = 1; rc == DW_OK && i < cmd->argc; i++) {
    const uint8_t *val;
    size_t n;
    rc = key_get(e, cmd->argv[i], cmd->argl[i], &val, &n);
    rc = key_reply_value(e, rc == DW_WRONG_TYPE ? DW_NOT_FOUND : rc, val, n);
  }
  return rc;
}

static int length(struct key_command *e, const struct cmd *cmd) {
  size_t n;
  int rc = key_length(e, cmd->argv[1], cmd->argl[1], &n);
  return rc && rc != DW_NOT_FOUND ? rc : resp_int(e->reply, (long long)n);
}

static int getrange(struct key_command *e, const struct cmd *cmd) {
  long long start, end;
  const uint8_t *val;
  size_t n;
  if (!cmd_int(cmd, 2, &start) || !cmd_int(cmd, 3, &end)) return resp_error(e->reply, NOT_AN_INTEGER);
  int rc = key_get_range(e, cmd->argv[1], cmd->argl[1], start, end, &val, &n);
  return key_reply_value(e, rc == DW_NOT_FOUND ? DW_OK : rc, val, n);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("get", 2, CMD_READ, PERM_READ, cmd_get, get, ONE_KEY, "string", "key", "Returns the value of a key, or nil if the key does not exist.", SAME),
    COMMAND("mget", -2, CMD_READ, PERM_READ, cmd_mget, mget, ALL_KEYS, "string", "key [key ...]", "Returns the values of several keys, all read at the same point in time.", SAME),
    COMMAND("strlen", 2, CMD_READ, PERM_READ, cmd_strlen, length, ONE_KEY, "string", "key", "Returns the length of a key's value, in bytes.", "Reads the whole value from disk if it is not cached."),
    COMMAND("getrange", 4, CMD_READ, PERM_READ, cmd_getrange, getrange, ONE_KEY, "string", "key start end", "Returns the bytes of a key's value from offset start to offset end, inclusive. Negative offsets count from the end.", "Reads the whole value from disk if it is not cached."),
    COMMAND("substr", 4, CMD_READ, PERM_READ, cmd_getrange, getrange, ONE_KEY, "string", "key start end", "Returns a part of a key's value. An alias of GETRANGE.", SAME),
};
/* clang-format on */
COMMAND_LIST(read_commands, specs);
