/* The `resp` input format: RESP commands, a Redis dump (rdb/file_reader.h), or a dump followed by commands, as in an
 * append-only file.
 *
 * Commands are forwarded unchanged, and a dump's values become commands (load_value.h). An append-only file is
 * recognized by how Redis starts one: with a dump that declares it, a timestamp, or SELECT as an array. Some of its
 * commands are rewritten (load_rewrite.c), and it may end in the middle of a command, as it does after a crash. */
#include <ctype.h>
#include <stdio.h>

#include "dabbawal.h"
#include "engine/collections/encoding.h"
#include "replication/cli/load/load_parse.h"
#include "replication/cli/load/load_ttl.h"
#include "replication/cli/request.h"
#include "wal/base/status.h"
#include "wal/format.h"

#define MARK_BYTES 40u /* the hexadecimal end marker that `redis-cli --rdb -` prints after a dump */

typedef unsigned long long ull;

static bool in_dump(const struct load_parser *p) {
  return p->rdb.arg && p->rdb.state != RDB_DONE;
}

/* The commands that replace one command of the input all have its number. */
static int forward(void *arg, const uint8_t *bytes, size_t n) {
  struct load_parser *p = arg;
  return p->sink.command(p->sink.arg, p->commands += in_dump(p), bytes, n);
}

void load_resp_init(struct load_parser *p) {
  resp_parser_init(&p->resp);
  p->command = (struct load_command){.send = forward, .arg = p};
  p->dump_value.command = &p->command;
}

void load_refuse(struct load_parser *p, const struct slice *key, const char *verb, const char *kind) {
  char name[LOAD_KEY_TEXT_BYTES] = "the input", what[sizeof name + 80];
  if (key) load_key_text(name, p->database, *key);
  snprintf(what, sizeof what, "%s %s a %s", name, key ? verb : "has", kind);
  p->sink.unsupported(p->sink.arg, kind, what);
}

void load_omit(struct load_parser *p, struct slice key, const char *what) {
  char name[LOAD_KEY_TEXT_BYTES], text[sizeof name + 160];
  const bool repeats = strcmp(what, RDB_IDEMPOTENCY_RECORDS) == 0;
  if (repeats && p->told_idempotency) return;
  p->told_idempotency |= repeats;
  load_key_text(name, p->database, key);
  snprintf(text, sizeof text, "loads %s without its %s%s", name, what,
           repeats ? "; the same goes for all other streams" : "");
  p->sink.odd(p->sink.arg, p->commands, text);
}

uint64_t load_postpone(struct load_parser *p, uint64_t ms) {
  if (!(p->aof || p->rdb.of_aof) || p->keeps_deadlines || ms >= POSTPONED_BELOW_MS) return ms;
  p->postponed = true;
  return ms + POSTPONED_MS;
}

uint64_t load_postpone_field(struct load_parser *p, uint64_t ms) {
  const uint64_t sent = ms ? load_postpone(p, ms) : 0;
  p->postponed_field |= sent != ms;
  return sent;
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

static int send_select(struct load_parser *p) {
  p->keys.len = 0;
  load_command_word(&p->command, "SELECT");
  load_command_format(&p->command, "%u", p->database);
  return load_command_send(&p->command);
}

/* ---- a dump -------------------------------------------------------------------------------------- */

static int on_database(void *arg, uint64_t db) {
  const int rc = select_database(arg, db);
  return rc ? rc : send_select(arg);
}

static int on_item(void *arg, const struct rdb_item *item) {
  struct load_parser *p = arg;
  const struct slice key = buf_slice(&p->rdb.key);
  if (item->kind == RDB_REFUSED) load_refuse(p, p->rdb.has_key ? &key : NULL, "is", item->what);
  if (item->kind == RDB_OMITTED) load_omit(p, key, item->what);
  p->keys.len = 0;
  const int rc = p->rdb.has_key ? load_keys_add(&p->keys, p->database, key) : DW_OK;
  struct rdb_item sent = *item;
  sent.deadline_ms = load_postpone_field(p, item->deadline_ms);
  return rc ? rc
            : load_value_item(&p->dump_value, key, p->rdb.deadline_ms ? load_postpone(p, p->rdb.deadline_ms) : 0,
                              &sent);
}

/* Names the place in the dump where the current error has occurred. */
static int fail_in_dump(const struct load_parser *p, int rc, uint64_t offset) {
  char name[LOAD_KEY_TEXT_BYTES] = "";
  if (p->rdb.has_key) load_key_text(name, p->database, buf_slice(&p->rdb.key));
  return dw_fail_prefix(rc, "byte %llu of the dump%s%s", (ull)offset, *name ? ", key " : "", name);
}

static int feed_dump(struct load_parser *p, size_t *used) {
  if (!p->offset && !p->rdb.arg && rdb_file_begins(p->pending.data, p->pending.len))
    p->rdb = (struct rdb_file){.database = on_database, .item = on_item, .arg = p};
  if (!in_dump(p)) return DW_OK;
  const int rc = rdb_file_feed(&p->rdb, p->pending.data, p->pending.len, used);
  p->aof |= p->rdb.of_aof;
  return rc == DW_CORRUPT || rc == DW_UNSUPPORTED ? fail_in_dump(p, rc, p->offset + *used) : rc;
}

/* ---- commands ------------------------------------------------------------------------------------ */

/* Of an unknown command in an append-only file, the first argument is taken to be the key. */
static struct key_range keys_of(const struct load_parser *p, const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  if (spec && !spec->subs && arity_fits(spec->arity, cmd->argc)) return command_keys(cmd, spec, NULL);
  const bool keyless = cmd_is(cmd, 0, "FUNCTION") || cmd_is(cmd, 0, "SWAPDB") || cmd_is(cmd, 0, "MSETEX");
  const size_t key = cmd_is(cmd, 0, "XGROUP") ? 2 : !spec && p->aof && !keyless;
  return (struct key_range){key, key ? key + 1 : 0, 1, 0};
}

static int record_keys(struct load_parser *p, const struct cmd *cmd) {
  const struct key_range keys = keys_of(p, cmd);
  int rc = DW_OK;
  p->keys.len = 0;
  for (size_t i = keys.first; rc == DW_OK && i < keys.end && i < cmd->argc; i = key_next(keys, i))
    rc = load_keys_add(&p->keys, p->database, (struct slice){cmd->argv[i], cmd->argl[i]});
  return rc || !p->multi || !p->keys.len ? rc : buf_append(&p->multi_keys, p->keys.data, p->keys.len);
}

int load_send_exec(struct load_parser *p, const uint8_t *bytes, size_t n) {
  const struct buf keys = p->multi_keys;
  p->multi_keys = p->keys;
  p->multi_keys.len = 0;
  p->keys = keys;
  return forward(p, bytes, n);
}

/* Repeats a transaction's SELECT after it. If the server rejected the transaction, later commands would otherwise go
 * to the previous database. */
static int end_transaction(struct load_parser *p, bool done, const uint8_t *bytes, size_t n) {
  if (!done) p->database = p->before;
  p->multi = 0;
  const int rc = load_send_exec(p, bytes, n);
  return rc || p->database == p->before ? rc : send_select(p);
}

static int export_is_truncated(const struct load_parser *p) {
  return dw_fail(DW_CORRUPT, "command %llu: the export is truncated, so its last key may be incomplete",
                 (ull)p->commands + 1);
}

/* `dabbawal export` marks its start and its end with ECHO. */
static int check_export_marker(struct load_parser *p, const struct cmd *cmd) {
  if (cmd->argc != 2 || !cmd_is(cmd, 0, "ECHO")) return DW_OK;
  const bool begins = cmd_is(cmd, 1, "dabbawal-export-begin");
  if (begins && p->in_export) return export_is_truncated(p);
  if (begins || cmd_is(cmd, 1, "dabbawal-export-end")) p->in_export = begins;
  return DW_OK;
}

static int command(struct load_parser *p, const uint8_t *bytes, size_t n) {
  struct cmd cmd;
  long long number;
  int rc = cli_parsed_command(&p->resp, bytes, &p->arguments, &cmd);
  if (rc || (rc = check_export_marker(p, &cmd))) return rc;
  const bool timestamp = n > 4 && memcmp(bytes, "#TS:", 4) == 0, selects = cmd_is(&cmd, 0, "SELECT");
  if (!p->commands && (timestamp || (selects && bytes[0] == '*'))) p->aof = true;
  if (timestamp) return DW_OK;
  if (selects) rc = select_database(p, cmd.argc == 2 && cmd_int(&cmd, 1, &number) ? (uint64_t)number : DATABASES);
  if (rc || (rc = record_keys(p, &cmd))) return rc;
  p->commands++;
  if (cmd_is(&cmd, 0, "MULTI")) p->multi = p->commands, p->before = p->database;
  if (cmd_is(&cmd, 0, "RESET")) p->multi = p->multi_keys.len = p->database = 0;
  if (p->multi && (cmd_is(&cmd, 0, "EXEC") || cmd_is(&cmd, 0, "DISCARD")))
    return end_transaction(p, cmd_is(&cmd, 0, "EXEC"), bytes, n);
  const load_rewrite_fn rewrite = p->aof ? load_find_rewrite(&cmd) : NULL;
  return rewrite ? rewrite(p, &cmd) : forward(p, bytes, n);
}

/* Reports the command that the parser has found too large. Returns how many of its bytes have been read. */
static size_t begin_skipping(struct load_parser *p, const uint8_t *bytes) {
  struct slice key = {0};
  if (p->resp.argc > 1) key.data = resp_arg_at(&p->resp, bytes, 1, &key.n);
  p->commands++;
  load_refuse(p, key.data ? &key : NULL, "has", "command over the size limit");
  const size_t used = resp_skip_begin(&p->skip, &p->resp);
  resp_parser_free(&p->resp);
  resp_parser_init(&p->resp);
  return used;
}

/* Handles the command that begins at offset `at` of the pending input. *used stays 0 if more input is needed. */
static int feed_command(struct load_parser *p, size_t at, size_t *used) {
  const uint8_t *bytes = p->pending.data + at;
  const char *why = NULL;
  if (p->skip.args)
    return resp_skip(&p->skip, bytes, p->pending.len - at, used) != RESP_ERROR
               ? DW_OK
               : dw_fail(DW_CORRUPT, "command %llu is malformed", (ull)p->commands);
  const enum resp_result r = resp_parse(&p->resp, bytes, p->pending.len - at, used, &why);
  if (r == RESP_COMMAND) return p->resp.argc ? command(p, bytes, *used) : DW_OK;
  if (r == RESP_ERROR && !(p->resp.skippable && p->aof))
    return dw_fail(DW_CORRUPT, "command %llu, byte %llu: %s%s", (ull)p->commands + 1, (ull)p->offset + at,
                   p->resp.skippable ? "" : "not RESP: ", why);
  *used = r == RESP_ERROR ? begin_skipping(p, bytes) : 0;
  return DW_OK;
}

int load_resp_feed(struct load_parser *p, const uint8_t *data, size_t n) {
  size_t at = 0;
  int rc = buf_append(&p->pending, data, n);
  if (rc == DW_OK) rc = feed_dump(p, &at);
  while (rc == DW_OK && !in_dump(p) && at < p->pending.len) {
    size_t used = 0;
    rc = feed_command(p, at, &used);
    if (!used) break;
    at += used;
    if (rc == DW_OK && p->sink.boundary && !p->multi) rc = p->sink.boundary(p->sink.arg, p->offset + at);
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
  if (in_dump(p)) return fail_in_dump(p, dw_fail(DW_CORRUPT, "the input ends in the middle of the dump"), p->offset);
  if (p->in_export) return export_is_truncated(p);
  if (p->rdb.state == RDB_DONE && is_mark(&p->pending)) p->pending.len = 0;
  if (p->skip.args)
    return dw_fail(DW_CORRUPT, "command %llu: the input ends in the middle of this command", (ull)p->commands);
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
