/* Expiry commands: the EXPIRE and TTL families, PERSIST and GETEX.
 *
 * The expiry time is stored with the value (engine/format/value_header.h), so changing it rewrites a short
 * string. The current time is the engine's time at the point where the key is read, never this machine's clock. */
#include "replication/server/resp/data_commands/expire.h"

#include "engine/collections/split_string.h"
#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/data_commands/long_strings.h"

/* ---- arguments ------------------------------------------------------------------------------------- */

/* Converts *n to Unix time in milliseconds. Returns false on overflow. */
static bool to_unix_ms(struct expiry_arg w, uint64_t now_ms, long long *n) {
  return !__builtin_mul_overflow(*n, w.seconds ? 1000 : 1, n) &&
         !__builtin_add_overflow(*n, w.from_now ? (long long)now_ms : 0, n);
}

uint64_t expiry_arg_time(const struct cmd *cmd, struct expiry_arg w, uint64_t now_ms) {
  long long n;
  return cmd_int(cmd, w.at, &n) && n > 0 && to_unix_ms(w, now_ms, &n) ? (uint64_t)n : 0;
}

int expiry_arg_error(struct buf *reply, const struct cmd *cmd, struct expiry_arg w) {
  long long n;
  if (!cmd_int(cmd, w.at, &n)) return resp_error(reply, NOT_AN_INTEGER);
  return resp_error(reply, "ERR invalid expire time in '%s' command", resp_find(cmd->argv[0], cmd->argl[0])->name);
}

/* Parses EX, PX, EXAT or PXAT followed by an argument. As in Redis, the same option may be repeated, and the last
 * one applies. */
static bool parse_expiry_option(const struct cmd *cmd, size_t i, struct expiry_arg *w) {
  const struct expiry_arg given = {i + 1, cmd_is(cmd, i, "EX") || cmd_is(cmd, i, "EXAT"), cmd->argl[i] == 2};
  if (given.at == cmd->argc || !(given.seconds || cmd_is(cmd, i, "PX") || cmd_is(cmd, i, "PXAT"))) return false;
  if (w->at && (w->seconds != given.seconds || w->from_now != given.from_now)) return false;
  *w = given;
  return true;
}

static struct value_options parse_value_options(const struct cmd *cmd, size_t first, bool of_set) {
  struct value_options o = {0};
  for (size_t i = first; i < cmd->argc && !o.syntax_error; i++) {
    if (parse_expiry_option(cmd, i, &o.expiry_arg))
      i++;
    else if (of_set && cmd_is(cmd, i, "NX"))
      o.nx = true;
    else if (of_set && cmd_is(cmd, i, "XX"))
      o.xx = true;
    else if (of_set && cmd_is(cmd, i, "GET"))
      o.get = true;
    else if (of_set && cmd_is(cmd, i, "IFEQ") && !o.if_equal && i + 1 < cmd->argc)
      o.if_equal = ++i;
    else if (of_set && cmd_is(cmd, i, "KEEPTTL"))
      o.keep_ttl = true;
    else if (!of_set && cmd_is(cmd, i, "PERSIST"))
      o.persist = true;
    else
      o.syntax_error = true;
  }
  o.reads_value = o.get || o.if_equal;
  o.syntax_error |= o.nx + o.xx + (o.if_equal != 0) > 1 || (o.expiry_arg.at && (o.keep_ttl || o.persist));
  return o;
}

struct value_options value_options(const struct cmd *cmd, bool of_set) {
  return parse_value_options(cmd, of_set ? 3 : 2, of_set);
}

struct value_options set_options_from(const struct cmd *cmd, size_t first) {
  return parse_value_options(cmd, first, true);
}

/* ---- changing an expiry time ----------------------------------------------------------------------- */

/* Gives the command's key, which key_get_stored has just returned, a new expiry time. 0 means none. */
static int rewrite(struct key_command *e, const struct cmd *cmd, struct slice stored, uint64_t deadline_ms) {
  if (e->type == VALUE_BYTES || e->type == VALUE_SPLIT)
    return string_set_expiry(e, cmd_arg(cmd, 1), stored, deadline_ms);
  return key_set_collection_expiry(e, cmd_arg(cmd, 1), deadline_ms);
}

/* Like rewrite, but deletes the key if the time has passed. */
static int set_expiry(struct key_command *e, const struct cmd *cmd, struct slice stored, long long deadline_ms) {
  if (deadline_ms <= (long long)key_command_expiry_ms(e))
    return key_expire_now(e, cmd->argv[1], cmd->argl[1], deadline_ms > 0 ? (uint64_t)deadline_ms : 0);
  return rewrite(e, cmd, stored, (uint64_t)deadline_ms);
}

enum { NX = 1, XX = 2, GT = 4, LT = 8 };

static unsigned condition_at(const struct cmd *cmd, size_t i) {
  static const char *const words[] = {"NX", "XX", "GT", "LT"};
  for (unsigned k = 0; k < 4; k++)
    if (cmd_is(cmd, i, words[k])) return 1u << k;
  return 0;
}

/* A key without an expiry time counts as expiring later than any other. */
static bool conditions_check(unsigned all, long long old_ms, long long new_ms) {
  if (!old_ms) return !(all & (XX | GT));
  return !(all & NX) && !(all & GT && new_ms <= old_ms) && !(all & LT && new_ms >= old_ms);
}

static int expire_as(struct key_command *e, const struct cmd *cmd, struct expiry_arg w) {
  unsigned all = 0;
  long long deadline_ms;
  struct slice stored;
  for (size_t i = 3; i < cmd->argc; i++) {
    const unsigned one = condition_at(cmd, i);
    if (!one) return resp_error(e->reply, "ERR Unsupported option %.*s", QUOTED_ARG(cmd, i));
    all |= one;
  }
  if (all & NX && all != NX)
    return resp_error(e->reply, "ERR NX and XX, GT or LT options at the same time are not compatible");
  if (all & GT && all & LT) return resp_error(e->reply, "ERR GT and LT options at the same time are not compatible");
  if (!cmd_int(cmd, w.at, &deadline_ms) || !to_unix_ms(w, key_command_now_ms(e), &deadline_ms))
    return expiry_arg_error(e->reply, cmd, w);
  int rc = key_get_stored(e, cmd_arg(cmd, 1), &stored);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (rc || !conditions_check(all, (long long)e->deadline_ms, deadline_ms)) return resp_int(e->reply, 0);
  if (w.from_now && deadline_ms <= (long long)key_command_now_ms(e)) deadline_ms = 0; /* it has passed on any clock */
  rc = set_expiry(e, cmd, stored, deadline_ms);
  return rc ? rc : resp_int(e->reply, 1);
}

static int expire(struct key_command *e, const struct cmd *cmd) {
  return expire_as(e, cmd, (struct expiry_arg){.at = 2, .seconds = true, .from_now = true});
}
static int pexpire(struct key_command *e, const struct cmd *cmd) {
  return expire_as(e, cmd, (struct expiry_arg){.at = 2, .from_now = true});
}
static int expireat(struct key_command *e, const struct cmd *cmd) {
  return expire_as(e, cmd, (struct expiry_arg){.at = 2, .seconds = true});
}
static int pexpireat(struct key_command *e, const struct cmd *cmd) {
  return expire_as(e, cmd, (struct expiry_arg){.at = 2});
}

static int persist(struct key_command *e, const struct cmd *cmd) {
  struct slice stored;
  int rc = key_get_stored(e, cmd_arg(cmd, 1), &stored);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (!e->deadline_ms) return resp_int(e->reply, 0);
  rc = rewrite(e, cmd, stored, 0);
  return rc ? rc : resp_int(e->reply, 1);
}

static int getex(struct key_command *e, const struct cmd *cmd) {
  const struct value_options o = value_options(cmd, false);
  const uint8_t *val;
  size_t n;
  if (o.syntax_error) return resp_error(e->reply, "ERR syntax error");
  int rc = key_get(e, cmd->argv[1], cmd->argl[1], &val, &n);
  if (rc) return key_reply_value(e, rc, val, n);
  const uint64_t deadline_ms = o.expiry_arg.at ? expiry_arg_time(cmd, o.expiry_arg, key_command_now_ms(e)) : 0;
  if (o.expiry_arg.at && !deadline_ms) return expiry_arg_error(e->reply, cmd, o.expiry_arg);
  rc = key_reply_value(e, rc, val, n);
  if (rc || !(deadline_ms || (o.persist && e->deadline_ms))) return rc;
  struct slice stored = {val, n};
  if (n >= SPLIT_STRING_MIN_BYTES && (rc = key_get_stored(e, cmd_arg(cmd, 1), &stored))) return rc;
  return deadline_ms ? set_expiry(e, cmd, stored, (long long)deadline_ms) : rewrite(e, cmd, stored, 0);
}

/* ---- reading an expiry time ------------------------------------------------------------------------ */

static int ttl(struct key_command *e, const struct cmd *cmd) {
  const int rc = key_exists(e, cmd->argv[1], cmd->argl[1]);
  if (rc) return rc == DW_NOT_FOUND ? resp_int(e->reply, -2) : rc;
  if (!e->deadline_ms) return resp_int(e->reply, -1);
  const bool seconds = cmd_is(cmd, 0, "ttl") || cmd_is(cmd, 0, "expiretime");
  const uint64_t from = cmd_is(cmd, 0, "ttl") || cmd_is(cmd, 0, "pttl") ? key_command_now_ms(e) : 0;
  const uint64_t until = e->deadline_ms < INT64_MAX ? e->deadline_ms : INT64_MAX, ms = until > from ? until - from : 0;
  return resp_int(e->reply, (long long)(seconds ? (ms + 500) / 1000 : ms));
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("expire", -3, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE, run_write_command, expire, ONE_KEY, "generic", "key seconds [NX | XX | GT | LT]",
            "Makes a key expire after the given number of seconds. The options add a condition: the key has no expiry time (NX), it has one (XX), or the new time is later (GT) or earlier (LT) than the current one.", "The expiry time is stored with the value, so changing it writes a string to the WAL again, unless that is a [long string](../guides/long-commands.md#long-strings)."),
    COMMAND("pexpire", -3, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE, run_write_command, pexpire, ONE_KEY, "generic", "key milliseconds [NX | XX | GT | LT]",
            "Makes a key expire after the given number of milliseconds. The options are those of EXPIRE.", SAME),
    COMMAND("expireat", -3, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE, run_write_command, expireat, ONE_KEY, "generic", "key unix-time-seconds [NX | XX | GT | LT]",
            "Makes a key expire at the given Unix time in seconds. The options are those of EXPIRE.", SAME),
    COMMAND("pexpireat", -3, CMD_WRITES | CMD_FORMAT_2, PERM_WRITE, run_write_command, pexpireat, ONE_KEY, "generic", "key unix-time-milliseconds [NX | XX | GT | LT]",
            "Makes a key expire at the given Unix time in milliseconds. The options are those of EXPIRE.", SAME),
    COMMAND("ttl", 2, CMD_READ, PERM_READ, run_read_command, ttl, ONE_KEY, "generic", "key", "Returns the number of seconds until a key expires, -1 if the key has no expiry time, or -2 if it does not exist.", SAME),
    COMMAND("pttl", 2, CMD_READ, PERM_READ, run_read_command, ttl, ONE_KEY, "generic", "key", "Returns the number of milliseconds until a key expires, -1 if the key has no expiry time, or -2 if it does not exist.", SAME),
    COMMAND("expiretime", 2, CMD_READ, PERM_READ, run_read_command, ttl, ONE_KEY, "generic", "key", "Returns the Unix time in seconds at which a key expires, -1 if the key has no expiry time, or -2 if it does not exist.", SAME),
    COMMAND("pexpiretime", 2, CMD_READ, PERM_READ, run_read_command, ttl, ONE_KEY, "generic", "key", "Returns the Unix time in milliseconds at which a key expires, -1 if the key has no expiry time, or -2 if it does not exist.", SAME),
    COMMAND("persist", 2, CMD_WRITES, PERM_WRITE, run_write_command, persist, ONE_KEY, "generic", "key", "Removes a key's expiry time, so that the key no longer expires.", "Costs as much as EXPIRE."),
    COMMAND("getex", -2, CMD_WRITES, READ_AND_WRITE, run_write_command, getex, ONE_KEY, "string",
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
            "Returns the value of a key, and optionally sets its expiry time or removes it (PERSIST).", "Changing the expiry time costs as much as EXPIRE."),
};
/* clang-format on */
COMMAND_LIST(expire_commands, specs);
