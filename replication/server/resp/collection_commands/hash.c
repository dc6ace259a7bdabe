/* Commands that only hashes have. The others are in map_commands.c. */
#include <math.h>

#include "engine/collections/map.h"
#include "engine/txn/counter.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/data_commands/numbers.h"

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
  if (cmd->argc % 2 == 0) return key_add_elements(e, cmd, VALUE_HASH, put_fields);
  return resp_error(e->reply, "ERR wrong number of arguments for '%s' command", cmd->argl[0] == 4 ? "hset" : "hmset");
}

static int store_and_save(struct key_command *e, struct collection *c, struct map_entry *entry, const void *value,
                          size_t n, enum collection_operation operation) {
  const int rc = map_store(c, entry, (struct slice){value, n});
  return rc ? rc : key_save(e, c, operation);
}

COLLECTION_COMMAND(hsetnx, VALUE_HASH) {
  struct map_entry entry;
  int rc = map_find(c, cmd_arg(cmd, 2), &entry);
  if (rc || entry.found) return rc ? rc : resp_int(e->reply, 0);
  rc = store_and_save(e, c, &entry, cmd->argv[3], cmd->argl[3], DID_HSET);
  return rc ? rc : resp_int(e->reply, 1);
}

COLLECTION_COMMAND(get_fields, VALUE_HASH) {
  struct map_entry entry;
  int rc = cmd_is(cmd, 0, "hget") ? DW_OK : resp_array(e->reply, cmd->argc - 2);
  for (size_t i = 2; rc == DW_OK && i < cmd->argc; i++) {
    rc = map_find(c, cmd_arg(cmd, i), &entry);
    if (rc == DW_OK) rc = entry.found ? key_reply_element(e, entry.value) : resp_nil(e->reply, e->proto);
  }
  return rc;
}

COLLECTION_COMMAND(hstrlen, VALUE_HASH) {
  struct map_entry entry;
  const int rc = map_find(c, cmd_arg(cmd, 2), &entry);
  return rc ? rc : resp_int(e->reply, (long long)entry.value.n);
}

/* ---- counters -------------------------------------------------------------------------------------- */

static int add_integer(struct key_command *e, const struct cmd *cmd, struct collection *c, long long by) {
  struct map_entry entry;
  char text[COUNTER_TEXT_BYTES];
  long long sum = 0;
  int rc = map_find(c, cmd_arg(cmd, 2), &entry);
  if (rc) return rc;
  if (entry.found && !whole_number(entry.value.data, entry.value.n, &sum))
    return resp_error(e->reply, "ERR hash value is not an integer");
  if (__builtin_add_overflow(sum, by, &sum)) return resp_error(e->reply, INCREMENT_OVERFLOWS);
  rc = store_and_save(e, c, &entry, text, counter_format(sum, text), DID_HINCRBY);
  return rc ? rc : resp_int(e->reply, sum);
}

static int hincrby(struct key_command *e, const struct cmd *cmd) {
  struct collection c;
  long long by;
  if (!cmd_int(cmd, 3, &by)) return resp_error(e->reply, NOT_AN_INTEGER);
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_HASH, &c);
  if (rc == DW_OK) rc = add_integer(e, cmd, &c, by);
  collection_close(&c);
  return rc;
}

static int add_float(struct key_command *e, const struct cmd *cmd, struct collection *c, long double by) {
  struct map_entry entry;
  char text[LONG_DOUBLE_TEXT_BYTES];
  long double sum = 0;
  int rc = map_find(c, cmd_arg(cmd, 2), &entry);
  if (rc) return rc;
  if (entry.found && !parse_long_double(entry.value.data, entry.value.n, &sum))
    return resp_error(e->reply, "ERR hash value is not a float");
  sum += by;
  if (!isfinite(sum)) return resp_error(e->reply, INCREMENT_NOT_FINITE);
  const size_t n = format_long_double(sum, text);
  rc = store_and_save(e, c, &entry, text, n, DID_HINCRBYFLOAT);
  return rc ? rc : resp_bulk(e->reply, text, n);
}

static int hincrbyfloat(struct key_command *e, const struct cmd *cmd) {
  struct collection c;
  long double by;
  if (!parse_long_double(cmd->argv[3], cmd->argl[3], &by)) return resp_error(e->reply, NOT_A_FLOAT);
  if (!isfinite(by)) return resp_error(e->reply, "ERR value is NaN or Infinity");
  int rc = key_open(e, cmd_arg(cmd, 1), VALUE_HASH, &c);
  if (rc == DW_OK) rc = add_float(e, cmd, &c, by);
  collection_close(&c);
  return rc;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("hset", -4, CMD_CHANGES, PERM_WRITE, run_mergeable_write, hset, ONE_KEY, "hash", "key field value [field value ...]", "Sets fields of a hash, and returns how many of them are new.", SAME),
    COMMAND("hmset", -4, CMD_CHANGES, PERM_WRITE, run_mergeable_write, hset, ONE_KEY, "hash", "key field value [field value ...]", "Sets fields of a hash. Like HSET, but returns OK.", SAME),
    COMMAND("hsetnx", 4, CMD_CHANGES, PERM_WRITE, run_write_command, hsetnx, ONE_KEY, "hash", "key field value", "Sets a field of a hash only if the field does not exist.", SAME),
    COMMAND("hget", 3, CMD_READ, PERM_READ, run_read_command, get_fields, ONE_KEY, "hash", "key field", "Returns the value of a field of a hash, or nil.", SAME),
    COMMAND("hmget", -3, CMD_READ, PERM_READ, run_read_command, get_fields, ONE_KEY, "hash", "key field [field ...]", "Returns the values of several fields of a hash, with nil for each missing field.", SAME),
    COMMAND("hstrlen", 3, CMD_READ, PERM_READ, run_read_command, hstrlen, ONE_KEY, "hash", "key field", "Returns the length of a field's value, or 0 if the field does not exist.", "Reads the whole value."),
    COMMAND("hincrby", 4, CMD_CHANGES, READ_AND_WRITE, run_write_command, hincrby, ONE_KEY, "hash", "key field increment", "Adds the increment to the integer in a field of a hash and returns the result.", SAME),
    COMMAND("hincrbyfloat", 4, CMD_CHANGES, READ_AND_WRITE, run_write_command, hincrbyfloat, ONE_KEY, "hash", "key field increment", "Adds a floating-point increment to the number in a field of a hash and returns the result.", SAME),
};
/* clang-format on */
COMMAND_LIST(hash_commands, specs);
