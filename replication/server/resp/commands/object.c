/* OBJECT and MEMORY. Redis tools use them to show the encoding and size of a key. */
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

/* Replies with the encoding that Redis would choose: "int" for a 64-bit integer in canonical form, "embstr" for
 * other values of up to 44 bytes, and "raw" for longer ones. */
int value_encoding(struct buf *out, const uint8_t *val, size_t vlen) {
  char text[24], again[24];
  if (vlen > 44) return resp_bulk_str(out, "raw");
  if (!vlen || vlen > 20) return resp_bulk_str(out, "embstr");
  memcpy(text, val, vlen);
  text[vlen] = 0;
  snprintf(again, sizeof again, "%lld", strtoll(text, NULL, 10));
  return resp_bulk_str(out, strcmp(text, again) == 0 ? "int" : "embstr");
}

/* Reads the key that follows the subcommand name in `cmd`. */
static enum handled read_about(struct conn *c, const struct cmd *cmd, const char *name) {
  const struct cmd key = {2, cmd->argv + 1, cmd->argl + 1};
  return read_command(c, &key, name, false, false);
}

static enum handled object_about(struct conn *c, const struct cmd *cmd) {
  return read_about(c, cmd, about_value(cmd));
}

static const struct subcommand object_subs[] = {
    {"encoding", 3, PERM_READ, object_about, "<key>",
     "Returns the encoding that Redis would use for the key's value: int, embstr or raw.", 2},
    {"freq", 3, PERM_READ, object_about, "<key>",
     "Returns an error for an existing key, because access frequency is not tracked.", 2},
    {"idletime", 3, PERM_READ, object_about, "<key>",
     "Returns 0 for an existing key, because the time of the last access is not available.", 2},
    {"refcount", 3, PERM_READ, object_about, "<key>", "Returns 1 for an existing key, because values are never shared.",
     2},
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
      "This server stores its data on disk. It uses memory for caches, recent writes and client buffers. To check the "
      "health of this node, run `dabbawal status` or read the HTTP endpoint /metrics.\n";
  (void)cmd;
  resp_text(&c->output.buf, c->proto, text, sizeof text - 1);
  return HANDLED;
}

/* malloc_trim belongs to glibc, and has no effect with another allocator. */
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
    {"doctor", 2, PERM_MONITOR, memory_doctor, "",
     "Explains what this server uses memory for, and where to check its health.", 0},
    {"malloc-stats", 2, PERM_MONITOR, memory_malloc_stats, "", "Reports that allocator statistics are not available.",
     0},
    {"purge", 2, PERM_ADMIN, memory_purge, "", "Returns unused memory to the operating system.", 0},
    {"stats", 2, PERM_MONITOR, memory_stats, "", "Returns the memory usage of the server process.", 0},
    {"usage", -3, PERM_READ, memory_usage, "<key> [SAMPLES <count>]",
     "Returns the size of a key and its value, in bytes.", 2},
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

/* Runs an OBJECT or MEMORY subcommand that takes a key, inside a transaction. */
static int about(struct key_command *e, const struct cmd *cmd) {
  const uint8_t *val;
  size_t n;
  if (!about_value(cmd)) return resp_error(e->reply, "%s", usage_error(cmd));
  int rc = key_get(e, cmd->argv[2], cmd->argl[2], &val, &n);
  return value_reply(e->reply, e->proto, about_value(cmd), cmd->argl[2], rc, val, n);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("object", CMD_READ, about, "generic", "Reports how Redis would store a key's value, for compatibility with Redis tools.", "IDLETIME always returns 0. FREQ returns an error, because access frequency is not tracked.", &object_subcommands),
    CONTAINER("memory", CMD_READ, about, "server", "Reports the memory usage of the server, or the size of a key and its value.", "USAGE returns the uncompressed size of the key and its value, in bytes.", &memory_subcommands),
};
/* clang-format on */
COMMAND_LIST(object_commands, specs);
