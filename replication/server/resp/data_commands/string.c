/* Commands that write string values: SET and its variants, MSET, APPEND, SETRANGE and the counters. Each command is one
 * commit.
 *
 * A write that does not depend on the current value (MSET, or SET with at most an expiry option) normally goes straight
 * to the engine (exec/blind_write.c). All other writes use the functions in this file. */
#include <limits.h>
#include <math.h>

#include "engine/txn/counter.h"
#include "replication/server/resp/data_commands/expire.h"
#include "replication/server/resp/data_commands/long_strings.h"
#include "replication/server/resp/data_commands/numbers.h"
#include "replication/server/resp/exec/command_context.h"
#include "wal/base/minmax.h"

/* ---- SET ------------------------------------------------------------------------------------------- */

/* `val` is the argument index of the value. */
static int set_as(struct key_command *e, const struct cmd *cmd, size_t val, const struct value_options *o) {
  const uint8_t *old = NULL;
  size_t old_n = 0;
  const uint64_t deadline_ms = o->expiry_arg.at ? expiry_arg_time(cmd, o->expiry_arg, key_command_now_ms(e)) : 0;
  if (o->expiry_arg.at && !deadline_ms) return expiry_arg_error(e->reply, cmd, o->expiry_arg);
  int rc = o->reads_value                  ? key_get(e, cmd->argv[1], cmd->argl[1], &old, &old_n)
           : o->nx || o->xx || o->keep_ttl ? key_exists(e, cmd->argv[1], cmd->argl[1])
                                           : DW_NOT_FOUND;
  const bool found = rc == DW_OK;
  const struct slice required = {cmd->argv[o->if_equal], cmd->argl[o->if_equal]};
  const bool differs = o->if_equal && !(found && slice_equal((struct slice){old, old_n}, required));
  const bool skip = (o->nx && found) || (o->xx && !found) || differs;
  if (rc && rc != DW_NOT_FOUND) return rc;
  rc = o->get ? key_reply_value(e, rc, old, old_n) : skip ? resp_nil(e->reply, e->proto) : resp_simple(e->reply, "OK");
  if (rc || skip) return rc;
  return key_put_until(e, cmd->argv[1], cmd->argl[1], cmd->argv[val], cmd->argl[val],
                       o->keep_ttl ? e->deadline_ms : deadline_ms);
}

static int set(struct key_command *e, const struct cmd *cmd) {
  const struct value_options o = value_options(cmd, true);
  return o.syntax_error ? resp_error(e->reply, "ERR syntax error") : set_as(e, cmd, 2, &o);
}
static int setex(struct key_command *e, const struct cmd *cmd) {
  return set_as(e, cmd, 3, &(struct value_options){.expiry_arg = SETEX_EXPIRY});
}
static int psetex(struct key_command *e, const struct cmd *cmd) {
  return set_as(e, cmd, 3, &(struct value_options){.expiry_arg = PSETEX_EXPIRY});
}

static int setnx(struct key_command *e, const struct cmd *cmd) {
  int rc = key_exists(e, cmd->argv[1], cmd->argl[1]);
  if (rc && rc != DW_NOT_FOUND) return rc;
  const bool there = rc == DW_OK;
  rc = resp_int(e->reply, !there);
  return rc || there ? rc : key_put(e, cmd->argv[1], cmd->argl[1], cmd->argv[2], cmd->argl[2]);
}

static int getset(struct key_command *e, const struct cmd *cmd) {
  const uint8_t *old;
  size_t old_n;
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &old, &old_n);
  rc = key_reply_value(e, rc, old, old_n);
  return rc ? rc : key_put(e, cmd->argv[1], cmd->argl[1], cmd->argv[2], cmd->argl[2]);
}

static int getdel(struct key_command *e, const struct cmd *cmd) {
  const uint8_t *old;
  size_t old_n;
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &old, &old_n);
  const bool found = rc == DW_OK;
  rc = key_reply_value(e, rc, old, old_n);
  return rc || !found ? rc : key_delete(e, cmd->argv[1], cmd->argl[1]);
}

static int delifeq(struct key_command *e, const struct cmd *cmd) {
  struct slice old;
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &old.data, &old.n);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc || !slice_equal(old, (struct slice){cmd->argv[2], cmd->argl[2]})) return resp_int(e->reply, 0);
  rc = key_delete(e, cmd->argv[1], cmd->argl[1]);
  return rc ? rc : resp_int(e->reply, 1);
}

/* ---- MSET ------------------------------------------------------------------------------------------ */

static int put_all(struct key_command *e, const struct cmd *cmd) {
  int rc = DW_OK;
  for (size_t i = 1; rc == DW_OK && i < cmd->argc; i += 2)
    rc = key_put(e, cmd->argv[i], cmd->argl[i], cmd->argv[i + 1], cmd->argl[i + 1]);
  return rc;
}

static int mset(struct key_command *e, const struct cmd *cmd) {
  if (cmd->argc % 2 == 0) return resp_error(e->reply, "ERR wrong number of arguments for 'mset' command");
  int rc = put_all(e, cmd);
  return rc ? rc : resp_simple(e->reply, "OK");
}

static int msetnx(struct key_command *e, const struct cmd *cmd) {
  if (cmd->argc % 2 == 0) return resp_error(e->reply, "ERR wrong number of arguments for 'msetnx' command");
  int rc = DW_NOT_FOUND;
  for (size_t i = 1; rc == DW_NOT_FOUND && i < cmd->argc; i += 2) rc = key_exists(e, cmd->argv[i], cmd->argl[i]);
  if (rc != DW_NOT_FOUND) return rc ? rc : resp_int(e->reply, 0);
  rc = put_all(e, cmd);
  return rc ? rc : resp_int(e->reply, 1);
}

/* The range is empty if argument 1 is not a number of pairs that the command has. */
static struct key_range counted_pairs(const struct cmd *cmd) {
  uint64_t pairs = 0;
  (void)cmd_number(cmd, 1, 1, (cmd->argc - 2) / 2, &pairs);
  return (struct key_range){2, 2 + 2 * (size_t)pairs, 2, 0};
}

static int msetex(struct key_command *e, const struct cmd *cmd) {
  const struct key_range keys = counted_pairs(cmd);
  if (!cmd_number(cmd, 1, 1, INT_MAX, &(uint64_t){0}))
    return resp_error(e->reply, "ERR invalid numkeys value or out of range");
  const struct value_options o = set_options_from(cmd, keys.end);
  if (keys.first == keys.end || o.syntax_error || o.reads_value) return resp_error(e->reply, SYNTAX_ERROR);
  const uint64_t deadline_ms = o.expiry_arg.at ? expiry_arg_time(cmd, o.expiry_arg, key_command_now_ms(e)) : 0;
  if (o.expiry_arg.at && !deadline_ms) return expiry_arg_error(e->reply, cmd, o.expiry_arg);
  for (size_t i = keys.first; (o.nx || o.xx) && i < keys.end; i += 2) {
    const int rc = key_exists(e, cmd->argv[i], cmd->argl[i]);
    if (rc && rc != DW_NOT_FOUND) return rc;
    if (rc == DW_OK ? o.nx : o.xx) return resp_int(e->reply, 0);
  }
  for (size_t i = keys.first; i < keys.end; i += 2) {
    int rc = o.keep_ttl ? key_exists(e, cmd->argv[i], cmd->argl[i]) : DW_OK;
    if (rc == DW_OK || rc == DW_NOT_FOUND)
      rc = key_put_until(e, cmd->argv[i], cmd->argl[i], cmd->argv[i + 1], cmd->argl[i + 1],
                         o.keep_ttl ? e->deadline_ms : deadline_ms);
    if (rc) return rc;
  }
  return resp_int(e->reply, 1);
}

/* ---- parts of values ------------------------------------------------------------------------------- */

static int setrange(struct key_command *e, const struct cmd *cmd) {
  const uint8_t *old;
  size_t old_n;
  long long from;
  if (!cmd_int(cmd, 2, &from)) return resp_error(e->reply, NOT_AN_INTEGER);
  if (from < 0) return resp_error(e->reply, "ERR offset is out of range");
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &old, &old_n);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (!cmd->argl[3]) return resp_int(e->reply, (long long)old_n);
  if ((unsigned long long)from > DW_MAX_VALUE_BYTES - cmd->argl[3]) return resp_error(e->reply, STRING_TOO_LONG);
  rc = key_put_part(e, cmd->argv[1], cmd->argl[1], old_n, (size_t)from, cmd->argv[3], cmd->argl[3]);
  return rc ? rc : resp_int(e->reply, (long long)greatest((size_t)from + cmd->argl[3], old_n));
}

/* ---- counters -------------------------------------------------------------------------------------- */

static int step(struct key_command *e, const struct cmd *cmd, long long by) {
  const uint8_t *old;
  size_t old_n;
  long long now = 0;
  char text[COUNTER_TEXT_BYTES];
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &old, &old_n);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc == DW_OK && !whole_number(old, old_n, &now)) return resp_error(e->reply, NOT_AN_INTEGER);
  if (__builtin_add_overflow(now, by, &now)) return resp_error(e->reply, INCREMENT_OVERFLOWS);
  rc = key_put_incremented(e, cmd->argv[1], cmd->argl[1], (const uint8_t *)text, counter_format(now, text), by);
  return rc ? rc : resp_int(e->reply, now);
}

static int incr(struct key_command *e, const struct cmd *cmd) {
  return step(e, cmd, 1);
}
static int decr(struct key_command *e, const struct cmd *cmd) {
  return step(e, cmd, -1);
}
static int incrby(struct key_command *e, const struct cmd *cmd) {
  long long by;
  return cmd_int(cmd, 2, &by) ? step(e, cmd, by) : resp_error(e->reply, NOT_AN_INTEGER);
}
static int decrby(struct key_command *e, const struct cmd *cmd) {
  long long by;
  if (!cmd_int(cmd, 2, &by)) return resp_error(e->reply, NOT_AN_INTEGER);
  return by == LLONG_MIN ? resp_error(e->reply, "ERR decrement would overflow") : step(e, cmd, -by);
}

static int incrbyfloat(struct key_command *e, const struct cmd *cmd) {
  const uint8_t *old;
  size_t old_n;
  long double now = 0, by;
  char text[LONG_DOUBLE_TEXT_BYTES];
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &old, &old_n);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if ((rc == DW_OK && !parse_long_double(old, old_n, &now)) || !parse_long_double(cmd->argv[2], cmd->argl[2], &by))
    return resp_error(e->reply, NOT_A_FLOAT);
  now += by;
  if (isnan(now) || isinf(now)) return resp_error(e->reply, INCREMENT_NOT_FINITE);
  const size_t n = format_long_double(now, text);
  rc = key_check_increment(e, cmd->argv[1], cmd->argl[1], true);
  if (rc == DW_OK) rc = key_put_modified(e, cmd->argv[1], cmd->argl[1], (const uint8_t *)text, n, e->deadline_ms);
  return rc ? rc : resp_bulk(e->reply, text, n);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("set", -3, CMD_WRITES, PERM_WRITE | GET_READS, cmd_set, set, ONE_KEY, "string",
            "key value [NX | XX | IFEQ comparison-value] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
            "Sets the value of a key. NX writes only if the key does not exist, XX only if it does, and IFEQ only if it has that value. GET returns the previous value. EX, PX, EXAT and PXAT set an expiry time, and KEEPTTL keeps the current one; otherwise the key does not expire.", SAME),
    COMMAND("setex", 4, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE, cmd_setex, setex, ONE_KEY, "string", "key seconds value", "Sets the value of a key and makes the key expire after the given number of seconds.", SAME),
    COMMAND("psetex", 4, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE, cmd_psetex, psetex, ONE_KEY, "string", "key milliseconds value", "Sets the value of a key and makes the key expire after the given number of milliseconds.", SAME),
    COMMAND("setnx", 3, CMD_WRITES, PERM_WRITE, run_write_command, setnx, ONE_KEY, "string", "key value", "Sets the value of a key only if the key does not exist.", SAME),
    COMMAND("getset", 3, CMD_WRITES, READ_AND_WRITE, run_write_command, getset, ONE_KEY, "string", "key value", "Sets the value of a key and returns the previous value.", SAME),
    COMMAND("getdel", 2, CMD_WRITES, READ_AND_WRITE, run_write_command, getdel, ONE_KEY, "string", "key", "Deletes a key and returns the value that it had.", SAME),
    COMMAND("delifeq", 3, CMD_WRITES, READ_AND_WRITE, run_write_command, delifeq, ONE_KEY, "string", "key value", "Deletes a key only if it has that value, and returns 1 if it did.", "Needs permission to read and to write the key."),
    COMMAND("mset", -3, CMD_WRITES, PERM_WRITE, cmd_mset, mset, KEYS_AND_VALUES, "string", "key value [key value ...]",
            "Sets the values of several keys in one commit.", SAME),
    COMMAND("msetnx", -3, CMD_WRITES, PERM_WRITE, run_write_command, msetnx, KEYS_AND_VALUES, "string", "key value [key value ...]",
            "Sets the values of several keys in one commit, but only if none of the keys exists.", SAME),
    COMMAND("msetex", -4, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE, run_write_command, msetex, KEYS_FOUND_BY(counted_pairs), "string",
            "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
            "Sets the values and the expiry time of several keys in one commit, and returns 1 if it did. NX writes only if none of the keys exists, and XX only if all do.", SAME),
    COMMAND("append", 3, CMD_WRITES, PERM_WRITE, run_mergeable_write, string_append, ONE_KEY, "string", "key value", "Appends bytes to a key's value and returns the new length.", "Writes the whole value to the WAL again, unless it is a [long string](../guides/long-commands.md#long-strings)."),
    COMMAND("setrange", 4, CMD_WRITES, PERM_WRITE, run_mergeable_write, setrange, ONE_KEY, "string", "key offset value",
            "Overwrites a key's value from the given byte offset and returns the new length.", "Writes the whole value to the WAL again, once for each transaction, script or run of pipelined SETRANGEs."),
    COMMAND("incr", 2, CMD_WRITES, READ_AND_WRITE, run_write_command, incr, ONE_KEY, "string", "key", "Adds 1 to the integer stored at a key and returns the result.", SAME),
    COMMAND("decr", 2, CMD_WRITES, READ_AND_WRITE, run_write_command, decr, ONE_KEY, "string", "key", "Subtracts 1 from the integer stored at a key and returns the result.", SAME),
    COMMAND("incrby", 3, CMD_WRITES, READ_AND_WRITE, run_write_command, incrby, ONE_KEY, "string", "key increment", "Adds the increment to the integer stored at a key and returns the result.", SAME),
    COMMAND("decrby", 3, CMD_WRITES, READ_AND_WRITE, run_write_command, decrby, ONE_KEY, "string", "key decrement", "Subtracts the decrement from the integer stored at a key and returns the result.", SAME),
    COMMAND("incrbyfloat", 3, CMD_WRITES, READ_AND_WRITE, run_write_command, incrbyfloat, ONE_KEY, "string", "key increment",
            "Adds a floating-point increment to the number stored at a key and returns the result.", SAME),
};
/* clang-format on */
COMMAND_LIST(string_commands, specs);
