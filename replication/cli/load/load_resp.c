/* The `resp` input format: RESP commands, a Redis dump (load_rdb.h), or a dump followed by commands, as in an
 * append-only file.
 *
 * Commands are forwarded unchanged, and a dump's strings become SELECT and SET commands. An append-only file is
 * recognized by how Redis starts one: with a dump that declares it, a timestamp, or SELECT as an array. Its expiry
 * times are postponed (load_ttl.h), and it may end in the middle of a command, as it does after a crash. */
#include <ctype.h>
#include <stdio.h>

#include "dabbawal.h"
#include "replication/cli/load/load_parse.h"
#include "replication/cli/load/load_ttl.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/command.h"
#include "wal/base/status.h"
#include "wal/format.h"

#define WORDS 8u       /* the commands that are inspected have at most this many arguments */
#define MARK_BYTES 40u /* the hexadecimal end marker that `redis-cli --rdb -` prints after a dump */

typedef unsigned long long ull;

/* Forwards the command with argument `at` replaced by `number`. If `at` is 0, forwards it unchanged. */
static int forward_command(struct load_parser *p, const struct cmd *cmd, size_t at, uint64_t number) {
  const void *argv[WORDS];
  size_t argl[WORDS];
  char text[24];
  for (size_t i = 0; i < cmd->argc; i++) argv[i] = cmd->argv[i], argl[i] = cmd->argl[i];
  if (at) argv[at] = text, argl[at] = (size_t)snprintf(text, sizeof text, "%llu", (ull)number);
  p->value.len = 0;
  int rc = resp_command_append(&p->value, cmd->argc, argv, argl);
  return rc ? rc : p->sink.command(p->sink.arg, ++p->commands, p->value.data, p->value.len);
}

static uint64_t postpone(struct load_parser *p, uint64_t ms) {
  if (!(p->aof || p->rdb.of_aof) || ms >= POSTPONED_BELOW_MS) return ms;
  p->postponed = true;
  return ms + POSTPONED_MS;
}

/* An unknown database is fatal. If the SELECT were merely rejected, later commands would go to the previous
 * database. */
static int select_database(struct load_parser *p, uint64_t db) {
  if (db >= DATABASES)
    return dw_fail(DW_UNSUPPORTED, "command %llu selects an unsupported database; only databases 0 to %u exist",
                   (ull)p->commands + 1, DATABASES - 1);
  p->database = (unsigned)db;
  return DW_OK;
}

/* ---- a dump -------------------------------------------------------------------------------------- */

static int on_database(void *arg, uint64_t db) {
  const uint8_t *argv[2] = {(const uint8_t *)"SELECT"};
  int rc = select_database(arg, db);
  return rc ? rc : forward_command(arg, &(struct cmd){2, argv, (size_t[2]){6}}, 1, db);
}

static int on_string(void *arg, const struct buf *key, const struct buf *value, uint64_t deadline_ms) {
  const uint8_t *argv[5] = {(const uint8_t *)"SET", key->data, value->data, (const uint8_t *)"PXAT"};
  const struct cmd set = {deadline_ms ? 5 : 3, argv, (size_t[5]){3, key->len, value->len, 4}};
  return deadline_ms ? forward_command(arg, &set, 4, postpone(arg, deadline_ms)) : forward_command(arg, &set, 0, 0);
}

static int on_other(void *arg, const char *kind, const struct buf *key) {
  struct load_parser *p = arg;
  char what[200];
  if (key)
    snprintf(what, sizeof what, "'%.*s' of database %u is a %s", (int)(key->len < 100 ? key->len : 100),
             (const char *)key->data, p->database, kind);
  else
    snprintf(what, sizeof what, "a %s", kind);
  p->sink.unsupported(p->sink.arg, kind, what);
  return DW_OK;
}

static bool in_dump(const struct load_parser *p) {
  return p->rdb.sink.arg && p->rdb.state != RDB_DONE;
}

static int feed_dump(struct load_parser *p, size_t *used) {
  if (!p->offset && rdb_begins(p->pending.data, p->pending.len))
    p->rdb.sink = (struct rdb_sink){on_database, on_string, on_other, p};
  if (!in_dump(p)) return DW_OK;
  int rc = rdb_feed(&p->rdb, p->pending.data, p->pending.len, used);
  p->aof |= p->rdb.of_aof;
  return rc == DW_CORRUPT || rc == DW_UNSUPPORTED ? dw_fail_prefix(rc, "byte %llu of the dump", (ull)p->offset + *used)
                                                  : rc;
}

/* ---- commands ------------------------------------------------------------------------------------ */

/* Returns the index of the expiry time in the two command forms that Redis logs, or 0 if there is none. */
static size_t deadline_at(const struct cmd *cmd) {
  if (cmd_is(cmd, 0, "PEXPIREAT")) return cmd->argc > 2 ? 2 : 0;
  for (size_t i = 3; i + 1 < cmd->argc && cmd_is(cmd, 0, "SET"); i++)
    if (cmd_is(cmd, i, "PXAT")) return i + 1;
  return 0;
}

/* Repeats a transaction's SELECT after it. If the server rejected the transaction, later commands would otherwise go
 * to the previous database. */
static int end_transaction(struct load_parser *p, bool done, const uint8_t *bytes, size_t n) {
  if (!done) p->database = p->before;
  p->multi = 0;
  int rc = p->sink.command(p->sink.arg, ++p->commands, bytes, n);
  if (rc || p->database == p->before) return rc;
  p->commands--; /* the input's commands keep their numbers */
  return on_database(p, p->database);
}

static int command(struct load_parser *p, const uint8_t *bytes, size_t n) {
  const uint8_t *argv[WORDS] = {0};
  size_t argl[WORDS] = {0};
  const struct cmd cmd = {p->resp.argc, argv, argl};
  long long number;
  if (cmd.argc > WORDS) return p->sink.command(p->sink.arg, ++p->commands, bytes, n);
  for (size_t i = 0; i < cmd.argc; i++) argv[i] = resp_arg_at(&p->resp, bytes, i, &argl[i]);
  const bool timestamp = n > 4 && memcmp(bytes, "#TS:", 4) == 0, selects = cmd_is(&cmd, 0, "SELECT");
  if (!p->commands && (timestamp || (selects && bytes[0] == '*'))) p->aof = true;
  if (timestamp) return DW_OK;
  int rc =
      selects ? select_database(p, cmd.argc == 2 && cmd_int(&cmd, 1, &number) ? (uint64_t)number : DATABASES) : DW_OK;
  if (rc) return rc;
  if (cmd_is(&cmd, 0, "MULTI")) p->multi = p->commands + 1, p->before = p->database;
  if (cmd_is(&cmd, 0, "RESET")) p->multi = p->database = 0;
  if (p->multi && (cmd_is(&cmd, 0, "EXEC") || cmd_is(&cmd, 0, "DISCARD")))
    return end_transaction(p, cmd_is(&cmd, 0, "EXEC"), bytes, n);
  const size_t at = p->aof ? deadline_at(&cmd) : 0;
  if (at && cmd_int(&cmd, at, &number) && number > 0)
    return forward_command(p, &cmd, at, postpone(p, (uint64_t)number));
  return p->sink.command(p->sink.arg, ++p->commands, bytes, n);
}

int load_resp_feed(struct load_parser *p, const uint8_t *data, size_t n) {
  size_t at = 0;
  int rc = buf_append(&p->pending, data, n);
  if (rc == DW_OK) rc = feed_dump(p, &at);
  while (rc == DW_OK && !in_dump(p) && at < p->pending.len) {
    size_t used = 0;
    const char *why = NULL;
    enum resp_result r = resp_parse(&p->resp, p->pending.data + at, p->pending.len - at, &used, &why);
    if (r == RESP_MORE) break;
    if (r == RESP_ERROR)
      return dw_fail(DW_CORRUPT, "command %llu, byte %llu: %s%s", (ull)p->commands + 1, (ull)p->offset + at,
                     p->resp.skippable ? "" : "not RESP: ", why);
    if (p->resp.argc) rc = command(p, p->pending.data + at, used);
    at += used;
  }
  if (at) buf_consume(&p->pending, at);
  p->offset += at;
  return rc;
}

static bool is_mark(const struct buf *rest) {
  for (size_t i = 0; i < rest->len; i++)
    if (!isxdigit(rest->data[i])) return false;
  return rest->len == MARK_BYTES;
}

int load_resp_end(struct load_parser *p, bool last) {
  if (in_dump(p)) return dw_fail(DW_CORRUPT, "byte %llu: the input ends in the middle of the dump", (ull)p->offset);
  if (p->rdb.state == RDB_DONE && is_mark(&p->pending)) p->pending.len = 0;
  if (!p->pending.len && !p->multi) return DW_OK;
  if (!last || (p->pending.len && !p->aof))
    return dw_fail(DW_CORRUPT, "command %llu, byte %llu: the input ends in the middle of this command",
                   (ull)p->commands + 1, (ull)p->offset);
  /* Redis ignores an incomplete tail. It is reported here because a truncated copy looks the same. */
  if (p->multi)
    return p->sink.malformed(p->sink.arg, p->multi, "this MULTI has no EXEC, so the transaction was skipped");
  return p->sink.malformed(p->sink.arg, p->commands + 1,
                           "the file ends in the middle of this command, so it was skipped");
}
