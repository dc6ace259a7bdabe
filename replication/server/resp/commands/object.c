/* OBJECT and MEMORY. Redis tools use them to show the encoding and size of a key. */
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/server/resp/collection_commands/collection_context.h"
#include "replication/server/resp/commands/info.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/reads/read_command.h"
#include "replication/server/resp/protocol/map_entries.h"
#include "replication/server/resp/role.h"
#include "wal/base/status.h"

/* ---- subcommands that describe a key --------------------------------------------------------------- */

/* Replies with the encoding that Redis would choose: "int" for a 64-bit integer in canonical form, "embstr" for
 * other values of up to 44 bytes, and "raw" for longer ones. */
static int string_encoding(struct key_command *e, struct slice key) {
  struct slice start;
  long long number;
  const int rc = key_get_range(e, key.data, key.n, 0, 44, &start.data, &start.n);
  if (rc) return rc;
  return resp_bulk_str(e->reply, start.n > 44 ? "raw" : whole_number(start.data, start.n, &number) ? "int" : "embstr");
}

static int string_usage(struct key_command *e, struct slice key) {
  size_t n;
  const int rc = key_length(e, key.data, key.n, &n);
  return rc ? rc : resp_int(e->reply, (long long)key.n + (long long)n);
}

static const char *collection_encoding(const struct collection *c) {
  switch (c->type) {
  case VALUE_HASH: return c->large ? "hashtable" : "listpack";
  case VALUE_ZSET: return c->large ? "skiplist" : "listpack";
  case VALUE_LIST: return "quicklist";
  case VALUE_SET: return "hashtable";
  default: return "stream";
  }
}

static int about_collection(struct key_command *e, struct slice key, bool usage) {
  struct collection c;
  int rc = key_open(e, key, e->type, &c);
  if (rc == DW_OK)
    rc = usage ? resp_int(e->reply, (long long)key.n + (long long)c.bytes)
               : resp_bulk_str(e->reply, collection_encoding(&c));
  collection_close(&c);
  return rc;
}

/* `sub` is the command without its first word, so its key is argument 1. */
static int about_key(struct key_command *e, const struct cmd *sub) {
  const struct slice key = cmd_arg(sub, 1);
  const bool usage = cmd_is(sub, 0, "usage");
  long long samples;
  if (sub->argc != 2 && (sub->argc != 4 || !cmd_is(sub, 2, "SAMPLES"))) return resp_error(e->reply, SYNTAX_ERROR);
  if (sub->argc == 4 && !cmd_int(sub, 3, &samples)) return resp_error(e->reply, NOT_AN_INTEGER);
  const int rc = key_exists(e, key.data, key.n);
  if (rc) return rc == DW_NOT_FOUND ? resp_nil(e->reply, e->proto) : rc;
  if (cmd_is(sub, 0, "freq"))
    return resp_error(e->reply, "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please "
                                "note that when switching between policies at runtime LRU and LFU data will take "
                                "some time to adjust.");
  if (!usage && !cmd_is(sub, 0, "encoding")) return resp_int(e->reply, cmd_is(sub, 0, "refcount")); /* or IDLETIME */
  if (e->type != VALUE_BYTES) return about_collection(e, key, usage);
  return usage ? string_usage(e, key) : string_encoding(e, key);
}

static struct cmd without_first_word(const struct cmd *cmd) {
  return (struct cmd){cmd->argc - 1, cmd->argv + 1, cmd->argl + 1};
}

static int about(struct key_command *e, const struct cmd *cmd) {
  const struct cmd sub = without_first_word(cmd);
  return about_key(e, &sub);
}

static int about_at_point(struct engine_point *point, void *arg) {
  return reading_run_key_command(arg, point, about_key);
}

static int read_about(struct reading *r) {
  return engine_at_point(r->e, &r->ro, 1, about_at_point, r);
}

/* The executor expects the key in argument 1, where it checks whether the value is large or not in memory. */
static enum handled cmd_about(struct conn *c, const struct cmd *cmd) {
  const struct cmd sub = without_first_word(cmd);
  return read_as(c, &(struct reading){.cmd = &sub, .name = "", .run = read_about, .non_keys = sub.argc - 2});
}

/* ---- OBJECT ---------------------------------------------------------------------------------------- */

static const struct subcommand object_subs[] = {
    {"encoding", 3, PERM_READ, cmd_about, "<key>", "Returns the encoding that Redis would use for the key's value.", 2},
    {"freq", 3, PERM_READ, cmd_about, "<key>",
     "Returns an error for an existing key, because access frequency is not tracked.", 2},
    {"idletime", 3, PERM_READ, cmd_about, "<key>",
     "Returns 0 for an existing key, because the time of the last access is not available.", 2},
    {"refcount", 3, PERM_READ, cmd_about, "<key>", "Returns 1 for an existing key, because values are never shared.",
     2},
};

/* ---- MEMORY ---------------------------------------------------------------------------------------- */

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
  const uint64_t all = (uint64_t)memory_resident(), keys = s->approximate_keys;
  struct buf *out = &c->output.buf;
  resp_map(out, c->proto, 10);
  map_add_number(out, "peak.allocated", (uint64_t)memory_peak());
  map_add_number(out, "total.allocated", all);
  map_add_number(out, "startup.allocated", 0);
  map_add_number(out, "replication.backlog", 0);
  map_add_number(out, "clients.slaves", 0);
  map_add_number(out, "clients.normal", 0);
  map_add_number(out, "aof.buffer", 0);
  map_add_number(out, "overhead.total", all);
  map_add_number(out, "keys.count", keys);
  map_add_number(out, "keys.bytes-per-key", keys ? all / keys : 0);
  return HANDLED;
}

static const struct subcommand memory_subs[] = {
    {"doctor", 2, PERM_MONITOR, memory_doctor, "",
     "Explains what this server uses memory for, and where to check its health.", 0},
    {"malloc-stats", 2, PERM_MONITOR, memory_malloc_stats, "", "Reports that allocator statistics are not available.",
     0},
    {"purge", 2, PERM_ADMIN, memory_purge, "", "Returns unused memory to the operating system.", 0},
    {"stats", 2, PERM_MONITOR, memory_stats, "", "Returns the memory usage of the server process.", 0},
    {"usage", -3, PERM_READ, cmd_about, "<key> [SAMPLES <count>]", "Returns the size of a key and its value, in bytes.",
     2},
};

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("object", CMD_READ, about, "generic", "Reports how Redis would store a key's value, for compatibility with Redis tools.", "ENCODING reports `listpack` only for a hash or sorted set of up to 64 elements and about 1 KiB, and never `intset`. IDLETIME always returns 0. FREQ returns an error, because access frequency is not tracked.", object_subs),
    CONTAINER("memory", CMD_READ, about, "server", "Reports the memory usage of the server, or the size of a key and its value.", "USAGE returns the uncompressed size of the key and its value or elements, in bytes.", memory_subs),
};
/* clang-format on */
COMMAND_LIST(object_commands, specs);
