/* Runs read-only commands outside a transaction.
 *
 * All keys of one command are read at one consistent point (engine_at_point), so an MGET never sees half of an MSET.
 * Reads run on the event loop, from memory. If a key is not in memory, the I/O threads load it and the read runs again
 * (io/cold_keys.h). A worker reads large values, and keys that are still missing then (large_read.c). A read whose
 * consistency level is not met yet is retried later (dispatch.c). */
#include "replication/server/resp/exec/reads/read_command.h"

#include <stdlib.h>

#include "engine/collections/split_string.h"
#include "engine/core/engine.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/data_commands/read.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/command_context.h"
#include "replication/server/resp/exec/handlers.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/reads/large_read.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "wal/base/status.h"

/* Appends the reply for one key of GET, MGET, GETRANGE or STRLEN. */
static int value_reply(const struct reading *r, bool found, const char *val, size_t vlen) {
  if (r->name[0] == 's') return resp_int(r->out, (long long)vlen);
  return found || r->part ? resp_bulk(r->out, val, vlen) : resp_nil(r->out, r->proto);
}

bool answers_values(const char *name) {
  return name[0] == 'g' || name[0] == 'm';
}

static int check_reply(const struct buf *out, size_t n) {
  return out->len + n > OUT_HARD
             ? dw_fail(DW_INVALID, "the reply would exceed the limit of %u bytes; request less data at once", OUT_HARD)
             : DW_OK;
}

/* ---- a pipeline ------------------------------------------------------------------------------------ */

#define BEFORE_KEY_N (sizeof "*2\r\n$3\r\nGET\r\n$" - 1)
#define KEY_DIGITS 5u /* the parser handles longer keys */

/* Recognizes a complete GET, in the form that clients send, at the start of the buffer. Sets *key and returns the
 * length of the whole command, or returns 0. A recognized command runs without being parsed, so this must be as
 * strict as the parser. */
static size_t see_get(const uint8_t *at, size_t n, struct engine_key *key) {
  size_t len = 0, used = BEFORE_KEY_N;
  if (n <= BEFORE_KEY_N || memcmp(at, "*2\r\n$3\r\n", 8) != 0 || memcmp(at + 11, "\r\n$", 3) != 0) return 0;
  if ((at[8] | 32) != 'g' || (at[9] | 32) != 'e' || (at[10] | 32) != 't') return 0;
  while (used < n && at[used] >= '0' && at[used] <= '9' && used < BEFORE_KEY_N + KEY_DIGITS)
    len = 10 * len + (at[used++] - '0');
  if (used == BEFORE_KEY_N || n - used < len + 4) return 0;
  if (memcmp(at + used, "\r\n", 2) != 0 || memcmp(at + used + 2 + len, "\r\n", 2) != 0) return 0;
  *key = (struct engine_key){at + used + 2, len};
  return used + len + 4;
}

unsigned gets_ahead(const struct conn *c, struct get_ahead gets[LOOK_AHEAD]) {
  struct engine_key keys[LOOK_AHEAD];
  unsigned count = 0;
  for (size_t at = c->input.used, n = 1; n && count < LOOK_AHEAD; at += n) {
    n = see_get(c->input.buf.data + at, c->input.buf.len - at, &keys[count]);
    if (n) gets[count] = (struct get_ahead){keys[count].data, keys[count].n, n}, count++;
  }
  engine_look_ahead(c->s->e, database_ns(c->db), keys, count);
  return count;
}

/* ---- a command ------------------------------------------------------------------------------------- */

/* A worker cannot ask the memory budget. It copies values while the whole reply fits, and after that only adds up
 * their sizes. */
static int copy_value_on_worker(struct reading *r, const char *val, size_t vlen) {
  int rc = answers_values(r->name) ? check_reply(&(struct buf){.len = r->bytes_needed}, vlen) : DW_OK;
  if (rc) return rc;
  r->bytes_needed += VALUE_FRAMING_BYTES + (answers_values(r->name) ? vlen : 0);
  if (r->bytes_needed > r->room) return DW_OK;
  if (!r->out->data) {
    if (!(r->out->data = malloc(r->room))) return dw_fail_nomem(r->room);
    r->out->cap = r->room;
    large_pages(r->out->data, r->room);
  }
  return value_reply(r, true, val, vlen);
}

/* Copies the value from the store directly into the reply. */
static int see_value(void *arg, const char *val, size_t vlen) {
  struct reading *r = arg;
  if (r->part) value_range(r->from, r->to, &val, &vlen);
  if (r->counts) return DW_OK;
  if (!r->c) return copy_value_on_worker(r, val, vlen);
  int rc = answers_values(r->name) ? check_reply(r->out, vlen) : DW_OK;
  if (rc == DW_OK && answers_values(r->name)) rc = memory_reserve(r->c, r->out, vlen);
  return rc ? rc : value_reply(r, true, val, vlen);
}

static void look_ahead(const struct reading *r, size_t first) {
  struct engine_key keys[LOOK_AHEAD];
  size_t n = 0;
  for (size_t i = first; i < r->cmd->argc && n < LOOK_AHEAD; i++)
    keys[n++] = (struct engine_key){r->cmd->argv[i], r->cmd->argl[i]};
  engine_look_ahead(r->e, database_ns(r->db), keys, n);
}

/* p is NULL if the command has only one key. */
static int read_keys(struct engine_point *p, void *arg) {
  struct reading *r = arg;
  const struct cmd *cmd = r->cmd;
  r->out->len = r->begun;
  int rc = r->array ? resp_array(r->out, cmd->argc - 1) : DW_OK;
  r->hits = 0;
  r->bytes_needed = VALUE_FRAMING_BYTES;
  if (r->part || !answers_values(r->name))
    split_reads = (struct split_reads){r->part ? SPLIT_RANGE : SPLIT_LENGTH, r->from, r->to};
  for (size_t i = 1; rc == DW_OK && i < cmd->argc; i++) {
    if (p && i % LOOK_AHEAD == 1) look_ahead(r, i);
    rc = p ? engine_point_look(p, database_ns(r->db), cmd->argv[i], cmd->argl[i], see_value, r)
           : engine_look(r->e, &r->ro, database_ns(r->db), cmd->argv[i], cmd->argl[i], see_value, r);
    if (rc == DW_WRONG_TYPE && (r->counts || r->array)) rc = r->counts ? DW_OK : DW_NOT_FOUND; /* EXISTS, MGET */
    r->hits += rc == DW_OK;
    if (rc == DW_NOT_FOUND) rc = r->counts ? DW_OK : value_reply(r, false, "", 0);
  }
  split_reads.need = SPLIT_WHOLE;
  return rc == DW_OK && r->counts ? resp_int(r->out, (long long)r->hits) : rc;
}

int reading_run(struct reading *r) {
  r->begun = r->out->len;
  int rc = r->run              ? r->run(r)
           : r->cmd->argc == 2 ? read_keys(NULL, r)
                               : engine_at_point(r->e, &r->ro, r->cmd->argc - 1, read_keys, r);
  if (rc) r->out->len = r->begun;
  return rc;
}

enum handled reading_ends(struct conn *c, const struct reading *r, int rc, const struct dw_message *why) {
  if (read_later(c, rc) || memory_later(c, rc)) return HANDLE_LATER;
  if (rc)
    reply_rc(c, rc, why);
  else
    count_more(&c->l->counts.hits, r->hits);
  if (!r->walks) count_more(&c->l->counts.reads, r->cmd->argc - 1 - r->non_keys);
  return HANDLED;
}

enum handled read_as(struct conn *c, struct reading *r) {
  const struct cmd *cmd = r->cmd;
  r->e = c->s->e;
  r->ro = read_now(c);
  r->proto = c->proto;
  r->db = c->db;
  r->out = &c->output.buf;
  r->c = c;
  int rc = memory_refuses(c);
  if (rc) return reading_ends(c, r, rc, dw_error());
  const size_t keys = cmd->argc - 1 - r->non_keys;
  if (c->current.large_read || r->walks || any_large(c, cmd, keys)) return large_read_run(c, r);
  memory_reads_begin(c->prefetch.set);
  rc = reading_run(r);
  memory_reads_end();
  if (rc == DW_WOULD_BLOCK) return cold_keys_missed(c, cmd, keys) ? HANDLE_LATER : large_read_run(c, r);
  return reading_ends(c, r, rc, dw_error());
}

enum handled read_command(struct conn *c, const struct cmd *cmd, const char *name, bool array, bool counts) {
  return read_as(c, &(struct reading){.cmd = cmd, .name = name, .array = array, .counts = counts});
}

int reading_run_key_command(struct reading *r, struct engine_point *point, key_command_fn fn) {
  struct key_command e = {.reply = r->out, .proto = r->proto, .db = r->db, .point = point, .c = r->c, .room = r->room};
  e.waiter = r->waiter;
  r->out->len = r->begun;
  const int rc = fn(&e, r->cmd);
  r->hits = e.hits;
  r->bytes_needed = e.bytes_needed;
  key_command_end(&e);
  return rc;
}

static int key_command_at_point(struct engine_point *point, void *arg) {
  struct reading *r = arg;
  return reading_run_key_command(r, point, key_command_of(r->cmd));
}

static int run_key_command(struct reading *r) {
  return engine_at_point(r->e, &r->ro, 1, key_command_at_point, r);
}

enum handled run_read_command(struct conn *c, const struct cmd *cmd) {
  return read_as(
      c, &(struct reading){
             .cmd = cmd, .name = "", .run = run_key_command, .non_keys = cmd->argc - 2, .waiter = c->blocking.waiter});
}

enum handled cmd_get(struct conn *c, const struct cmd *cmd) {
  return read_command(c, cmd, "get", false, false);
}
enum handled cmd_mget(struct conn *c, const struct cmd *cmd) {
  return read_command(c, cmd, "mget", true, false);
}
enum handled cmd_strlen(struct conn *c, const struct cmd *cmd) {
  return read_command(c, cmd, "strlen", false, false);
}

enum handled cmd_getrange(struct conn *c, const struct cmd *cmd) {
  const struct cmd key = {2, cmd->argv, cmd->argl};
  struct reading r = {.cmd = &key, .name = "getrange", .part = true};
  if (cmd_int(cmd, 2, &r.from) && cmd_int(cmd, 3, &r.to)) return read_as(c, &r);
  return conn_error(c, NOT_AN_INTEGER);
}
enum handled cmd_exists(struct conn *c, const struct cmd *cmd) {
  return read_command(c, cmd, "exists", false, true);
}
