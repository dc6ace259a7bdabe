/* See merged_writes.h. */
#include "replication/server/resp/exec/writes/merged_writes.h"

#include <stdlib.h>

#include "replication/server/config/event_classes.h"
#include "engine/conditional/key_waits.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "wal/base/minmax.h"

/* A commit can store the key once for each argument, as the records of a linked collection do. This limit on those
 * copies keeps a job far below the size limits of a commit. */
#define KEY_COPIES_BYTES ((size_t)4 << 20)

/* The bytes of a command in the input, up to the end of its key. Commands that begin with the same bytes have the same
 * name, key and number of arguments. */
struct command_prefix {
  const uint8_t *data;
  size_t n;
};

static bool has_prefix(const uint8_t *data, size_t n, struct command_prefix prefix) {
  return n > prefix.n && memcmp(data, prefix.data, prefix.n) == 0;
}

/* Parses the command at the start of `data`. Returns its length if it is complete and has the prefix, and else 0. */
static size_t parse_same_write(struct resp_parser *parser, const uint8_t *data, size_t n,
                               struct command_prefix prefix) {
  const char *error;
  size_t used;
  return has_prefix(data, n, prefix) && resp_parse(parser, data, n, &used, &error) == RESP_COMMAND ? used : 0;
}

/* Builds the job from the `count` commands in the `bytes` of input that begin with `first`. */
static struct job *build_job(struct resp_parser *parser, struct command_prefix first, size_t bytes, uint32_t count,
                             size_t argc) {
  struct job *j = job_create(count, count * argc, 0);
  if (!j) return NULL;
  size_t at = 0, args = 0, used;
  const bool allocated = buf_append(&j->bytes, first.data, bytes) == DW_OK;
  for (; allocated && (used = parse_same_write(parser, j->bytes.data + at, bytes - at, first)); at += used) {
    for (size_t i = 0; i < argc; i++, args++)
      j->argv[args] = resp_arg_at(parser, j->bytes.data + at, i, &j->argl[args]);
    j->begin[++j->count] = args;
  }
  if (j->count == count) return j;
  job_free(j);
  return NULL;
}

struct job *merged_job_create(const struct conn *c, const struct cmd *cmd, uint32_t most) {
  const uint8_t *data = c->input.buf.data + c->input.used;
  const size_t received = c->input.buf.len - c->input.used, n = received < LARGE_COMMAND ? received : LARGE_COMMAND;
  size_t bytes = c->input.parsed_bytes;
  /* An idempotency token and CLIENT REPLY SKIP each apply to one command. The arguments of an inline command do not
   * point into the input, and those of a command inside another one do not begin with the input. */
  if (bytes >= n || tokens_in_use(&c->tokens) || c->output.mode) return NULL;
  if (events_are_on(c->s->opt.keyspace_events)) return NULL; /* each command must have its own event */
  if (monitors_exist(&c->s->monitors)) return NULL;          /* MONITOR shows the commands that are dispatched */
  /* A blocked client must get the element of the first command, not the best one of all. */
  if (c->current.spec->flags & CMD_FORMAT_2 && key_waits_any_write(c->s->e)) return NULL;
  if (*data != '*' || c->input.parser.argc != cmd->argc) return NULL;
  const struct command_prefix first = {data, (size_t)(cmd->argv[1] - data) + cmd->argl[1]};
  if (!has_prefix(data + bytes, n - bytes, first)) return NULL;
  struct resp_parser parser;
  uint32_t count = 1;
  most = (uint32_t)least((size_t)most, KEY_COPIES_BYTES / cmd->argc / (cmd->argl[1] + 1));
  resp_parser_init(&parser);
  for (size_t used; count < most && (used = parse_same_write(&parser, data + bytes, n - bytes, first)); count++)
    bytes += used;
  resp_parser_free(&parser); /* it may have stopped inside a command */
  if (count == 1) return NULL;
  resp_parser_init(&parser);
  struct job *j = build_job(&parser, first, bytes, count, cmd->argc);
  resp_parser_free(&parser);
  if (j) j->merged_bytes = bytes - c->input.parsed_bytes;
  return j;
}

void merged_job_consume(struct conn *c, const struct job *j) {
  c->input.parsed_bytes += j->merged_bytes;
  for (uint32_t k = 1; k < j->count && c->prefetch.commands > 1; k++) c->prefetch.commands--;
  count_more(&c->l->counts.by_command[c->current.spec->index].calls, j->count - 1);
}

/* Returns the offset after the line that begins at `at`, and after its data if it begins a bulk string. */
static size_t next_line(const struct buf *replies, size_t at) {
  const uint8_t *line = replies->data + at, *end = at < replies->len ? memchr(line, '\n', replies->len - at) : NULL;
  if (!end) return replies->len;
  const long long bulk = *line == '$' ? strtoll((const char *)line + 1, NULL, 10) : -1;
  return (size_t)(end + 1 - replies->data) + (bulk < 0 ? 0 : (size_t)bulk + 2);
}

void merged_job_reply(struct conn *c, const struct job *j, const struct buf *replies, int rc,
                      const struct dw_message *why) {
  struct loop_counts *counts = &c->l->counts;
  if (rc) {
    for (uint32_t k = 1; k < j->count && !c->closing; k++) reply_rc(c, rc, why);
    count_more(&counts->by_command[resp_find(j->argv[0], j->argl[0])->index].failed, j->count - 1);
    return;
  }
  for (size_t i = next_line(replies, 0); i < replies->len; i = next_line(replies, i)) {
    if (replies->data[i] != '-') continue;
    count_up(&counts->errors);
    stats_error(c->l, replies->data + i + 1, replies->len - i - 1);
  }
}
