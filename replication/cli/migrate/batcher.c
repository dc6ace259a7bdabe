/* See batcher.h. */
#include "replication/cli/migrate/batcher.h"

#include "engine/collections/encoding.h"

#define BATCH_COMMANDS 512u
#define BATCH_BYTES (96u << 10) /* well below the size from which a node does not pipeline a transaction */

static struct slice text_of(const char *text) {
  return (struct slice){(const uint8_t *)text, strlen(text)};
}

static int emit(struct batcher *b) {
  char db[12];
  b->next.step = b->last.loader == b->loader ? b->last.step + 1 : 1;
  b->next.loader = b->loader;
  snprintf(db, sizeof db, "%u", b->last.database);
  const struct state_text before = migration_state_format(&b->last), after = migration_state_format(&b->next);
  const dw_bytes replay[] = {{"DW.REPLAY", 9}, {before.text, strlen(before.text)}, {after.text, strlen(after.text)}};
  struct buf *out = &b->transaction;
  out->len = 0;
  int rc = append_slice(out, text_of("*1\r\n$5\r\nMULTI\r\n"));
  if (rc == DW_OK) rc = resp_request_append(out, replay, 3);
  if (rc == DW_OK) rc = resp_request_append(out, (const dw_bytes[]){{"SELECT", 6}, {db, strlen(db)}}, 2);
  if (rc == DW_OK) rc = append_slice(out, (struct slice){b->body.data, b->complete_bytes});
  if (rc == DW_OK) rc = append_slice(out, text_of("*1\r\n$4\r\nEXEC\r\n"));
  if (rc == DW_OK) rc = b->emit(b->arg, &(struct spool_entry){b->next, out->len, b->complete_commands}, out->data);
  if (rc) return rc;
  if (b->complete_bytes) buf_consume(&b->body, b->complete_bytes);
  b->commands -= b->complete_commands;
  b->complete_bytes = b->complete_commands = 0;
  b->last = b->next;
  return DW_OK;
}

int batcher_flush(struct batcher *b) {
  return b->complete_commands || b->next.offset != b->last.offset ? emit(b) : DW_OK;
}

static int mark_complete(struct batcher *b) {
  b->complete_bytes = b->body.len;
  b->complete_commands = b->commands;
  b->next.database = b->parser.database;
  const bool single = b->next.phase == PHASE_STREAM && b->next.offset <= b->single_until;
  return single || b->commands >= BATCH_COMMANDS || b->body.len >= BATCH_BYTES ? emit(b) : DW_OK;
}

static int add_command(struct batcher *b, struct slice command) {
  b->commands++;
  return append_slice(&b->body, command);
}

/* ---- what the parser finds ------------------------------------------------------------------------- */

/* Messages are not data, and a subscriber that has moved early must not get them twice. */
static bool is_dropped(const uint8_t *command, size_t n) {
  static const char *const names[] = {"MULTI", "EXEC", "PING", "REPLCONF", "PUBLISH", "SPUBLISH"};
  const uint8_t *name = command, *end = command + n;
  for (int lines = *command == '*' ? 2 : 0; lines && name; lines--)
    if ((name = memchr(name, '\n', (size_t)(end - name)))) name++;
  for (size_t i = 0; name && i < sizeof names / sizeof *names; i++) {
    const size_t length = strlen(names[i]);
    if ((size_t)(end - name) > length && name[length] == '\r' && strncasecmp((const char *)name, names[i], length) == 0)
      return true;
  }
  return false;
}

static int unsupported_data(void) {
  return dw_fail(DW_UNSUPPORTED,
                 "Redis has data that dabbawal cannot store, so the migration cannot go on; remove that "
                 "data, and run the command again with --reload");
}

static int on_command(void *arg, uint64_t number, const uint8_t *command, size_t n) {
  struct batcher *b = arg;
  (void)number;
  if (b->unsupported || is_dropped(command, n)) return DW_OK;
  const int rc = add_command(b, (struct slice){command, n});
  return rc || b->next.phase == PHASE_STREAM ? rc : mark_complete(b);
}

static int on_boundary(void *arg, uint64_t offset) {
  struct batcher *b = arg;
  if (b->next.phase != PHASE_STREAM) return dw_fail(DW_CORRUPT, "Redis has sent a snapshot that is not a dump");
  if (b->unsupported) return unsupported_data();
  b->next.offset = b->stream_start + offset;
  return mark_complete(b);
}

/* The rest of a dump is still read, so that the user learns of all such data at once. */
static void on_unsupported(void *arg, const char *kind, const char *what) {
  (void)kind;
  ((struct batcher *)arg)->unsupported++;
  cli_wrong("load", "%s, which is not supported", what);
}

static void on_odd(void *arg, uint64_t number, const char *what) {
  (void)arg, (void)number;
  cli_wrong("load", "warning: the migration %s", what);
}

static int on_malformed(void *arg, uint64_t number, const char *why) {
  (void)arg, (void)number;
  return dw_fail(DW_CORRUPT, "Redis has sent malformed data: %s", why);
}

/* ---- phases ---------------------------------------------------------------------------------------- */

static void begin(struct batcher *b, const struct migration_state *from, enum migration_phase phase) {
  if (b->has_parser) load_parser_free(&b->parser);
  load_parser_init(&b->parser, LOAD_RESP,
                   &(struct load_sink){.command = on_command,
                                       .malformed = on_malformed,
                                       .odd = on_odd,
                                       .unsupported = on_unsupported,
                                       .boundary = on_boundary,
                                       .arg = b});
  b->has_parser = b->parser.keeps_deadlines = b->parser.aof = true;
  b->parser.database = b->last.database;
  b->next = *from;
  b->next.phase = phase;
  b->next.database = b->last.database;
  b->body.len = b->commands = b->complete_bytes = b->complete_commands = b->unsupported = 0;
}

int batcher_begin_snapshot(struct batcher *b, const struct migration_state *from) {
  begin(b, from, PHASE_SNAPSHOT);
  b->single_until = 0;
  int rc = add_command(b, text_of("*1\r\n$8\r\nFLUSHALL\r\n"));
  if (rc == DW_OK) rc = add_command(b, text_of("*2\r\n$8\r\nFUNCTION\r\n$5\r\nFLUSH\r\n"));
  return rc ? rc : mark_complete(b);
}

int batcher_begin_stream(struct batcher *b, const struct migration_state *from) {
  const uint64_t offset = b->last.offset;
  begin(b, from, PHASE_STREAM);
  b->stream_start = b->next.offset = offset;
  return emit(b);
}

int batcher_feed(struct batcher *b, const uint8_t *data, size_t n) {
  return n ? load_parser_feed(&b->parser, data, n) : DW_OK;
}

int batcher_end_snapshot(struct batcher *b) {
  if (b->parser.rdb.state != RDB_DONE || b->parser.pending.len)
    return dw_fail(DW_CORRUPT, "the snapshot of Redis does not end where its dump ends");
  if (b->unsupported) return unsupported_data();
  const int rc = emit(b);
  return rc ? rc : batcher_begin_stream(b, &b->last);
}

void batcher_free(struct batcher *b) {
  if (b->has_parser) load_parser_free(&b->parser);
  buf_free(&b->transaction);
  buf_free(&b->body);
}
