/* OBJECT and MEMORY: what tools for Redis show beside a key. */
#include <ctype.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/server/resp/commands/info.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/point.h"
#include "replication/server/resp/role.h"
#include "wal/base/status.h"

/* ---- OBJECT ---------------------------------------------------------------------------------------- */

/* As Redis stores it: a whole number of 64 bits as it would print it, up to 44 bytes beside the key, or by itself. */
int value_encoding(struct buf *out, const uint8_t *val, size_t vlen) {
  char text[24], again[24];
  if (vlen > 44) return resp_bulk_str(out, "raw");
  if (!vlen || vlen > 20) return resp_bulk_str(out, "embstr");
  memcpy(text, val, vlen);
  text[vlen] = 0;
  snprintf(again, sizeof again, "%lld", strtoll(text, NULL, 10));
  return resp_bulk_str(out, strcmp(text, again) == 0 ? "int" : "embstr");
}

/* `cmd` has the key behind the subcommand's name. */
static enum handled read_about(struct conn *c, const struct cmd *cmd, const char *name) {
  const struct cmd key = {2, cmd->argv + 1, cmd->argl + 1};
  return read_command(c, &key, name, false, false);
}

static enum handled object_about(struct conn *c, const struct cmd *cmd) {
  return read_about(c, cmd, about_value(cmd));
}

static const struct subcommand object_subs[] = {
    {"encoding", 3, RIGHT_READ, object_about, "<key>", "How Redis would store the value: int, embstr or raw.", 2},
    {"freq", 3, RIGHT_READ, object_about, "<key>", "Refused: reads are not counted.", 2},
    {"idletime", 3, RIGHT_READ, object_about, "<key>", "0: it is not known when a key was read.", 2},
    {"refcount", 3, RIGHT_READ, object_about, "<key>", "1.", 2},
};
static const struct subcommands object_subcommands = {object_subs, sizeof object_subs / sizeof *object_subs};

/* ---- MEMORY ---------------------------------------------------------------------------------------- */

static const char *usage_error(const struct cmd *cmd) {
  long long samples;
  if (cmd->argc != 3 && (cmd->argc != 5 || !cmd_is(cmd, 3, "SAMPLES"))) return "ERR syntax error";
  return cmd->argc == 5 && !cmd_int(cmd, 4, &samples) ? NOT_AN_INTEGER : NULL;
}

static enum handled memory_usage(struct conn *c, const struct cmd *cmd) {
  const char *error = usage_error(cmd);
  if (!error) return read_about(c, cmd, "usage");
  conn_error(c, "%s", error);
  return HANDLED;
}

static enum handled memory_doctor(struct conn *c, const struct cmd *cmd) {
  static const char text[] =
      "Data is on disk; memory holds caches, recent writes and what connections have under way. `dabbawal "
      "status` and /metrics say how this node does.\n";
  (void)cmd;
  resp_text(&c->output.buf, c->proto, text, sizeof text - 1);
  return HANDLED;
}

/* glibc's; with another allocator it does nothing. */
static enum handled memory_purge(struct conn *c, const struct cmd *cmd) {
  malloc_trim(0);
  return reply_ok(c, cmd);
}

static enum handled memory_malloc_stats(struct conn *c, const struct cmd *cmd) {
  static const char text[] = "Stats not supported for the current allocator";
  (void)cmd;
  resp_text(&c->output.buf, c->proto, text, sizeof text - 1);
  return HANDLED;
}

static enum handled memory_stats(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  const dw_status *s = loop_view(c->l, true);
  const long long all = memory_resident(), keys = (long long)s->approximate_keys;
  const struct {
    const char *name;
    long long v;
  } rows[] = {{"peak.allocated", memory_peak()},
              {"total.allocated", all},
              {"startup.allocated", 0},
              {"replication.backlog", 0},
              {"clients.slaves", 0},
              {"clients.normal", 0},
              {"aof.buffer", 0},
              {"overhead.total", all},
              {"keys.count", keys},
              {"keys.bytes-per-key", keys ? all / keys : 0}};
  resp_map(&c->output.buf, c->proto, sizeof rows / sizeof *rows);
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
    resp_bulk_str(&c->output.buf, rows[i].name);
    resp_int(&c->output.buf, rows[i].v);
  }
  return HANDLED;
}

static const struct subcommand memory_subs[] = {
    {"doctor", 2, RIGHT_MONITOR, memory_doctor, "", "Says where to look.", 0},
    {"malloc-stats", 2, RIGHT_MONITOR, memory_malloc_stats, "", "Nothing.", 0},
    {"purge", 2, RIGHT_ADMIN, memory_purge, "", "Gives unused memory back to the system.", 0},
    {"stats", 2, RIGHT_MONITOR, memory_stats, "", "The memory of the process.", 0},
    {"usage", -3, RIGHT_READ, memory_usage, "<key> [SAMPLES <count>]", "The bytes of a key and its value.", 2},
};
static const struct subcommands memory_subcommands = {memory_subs, sizeof memory_subs / sizeof *memory_subs};

/* ---- both ------------------------------------------------------------------------------------------ */

const char *about_value(const struct cmd *cmd) {
  if (cmd->argc < 3) return NULL;
  if (cmd_is(cmd, 0, "memory")) return cmd_is(cmd, 1, "usage") && !usage_error(cmd) ? "usage" : NULL;
  for (size_t i = 0; cmd_is(cmd, 0, "object") && cmd->argc == 3 && i < object_subcommands.count; i++)
    if (cmd_is(cmd, 1, object_subs[i].name)) return object_subs[i].name;
  return NULL;
}

/* In a transaction, of the key that they name. */
static int about(struct edit *e, const struct cmd *cmd) {
  const uint8_t *val;
  size_t n;
  int rc = edit_look(e, cmd->argv[2], cmd->argl[2], &val, &n);
  return value_reply(e->reply, e->proto, about_value(cmd), cmd->argl[2], rc, val, n);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("object", CMD_READ, about, "generic", "How a value is stored.", "IDLETIME is always 0, FREQ not known.", &object_subcommands),
    CONTAINER("memory", CMD_READ, about, "server", "Memory, and the size of a value.", "USAGE: the bytes of key and value, uncompressed.", &memory_subcommands),
};
/* clang-format on */
COMMAND_LIST(object_commands, specs);
