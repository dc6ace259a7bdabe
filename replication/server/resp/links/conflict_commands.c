/* DW.CONFLICTS reads the conflict log and restores values from it, within the user's key patterns. */
#include "dabbawal_merge.h"
#include "replication/server/resp/links/merge_work.h"
#include "replication/server/resp/residency/client_region.h"
#include "wal/base/status.h"

#define LIST_DEFAULT 100
#define LIST_VALUE_BYTES 256u
#define LIST_REPLY_BYTES (1u << 20) /* a list ends early after this, because keys and fields can be long */
#define LIST_FULL DW_WOULD_BLOCK    /* ends the listing; the engine's reads never return it */

static bool allowed(const struct merge_call *m, unsigned rights, const dw_conflict *c) {
  return !m->user || user_may_key(m->user, rights, c->key.data, c->key.size);
}

static int require(struct merge_call *m, unsigned rights, const dw_conflict *c) {
  m->key_denied = !allowed(m, rights, c);
  return m->key_denied ? dw_fail(DW_INVALID, "the user's key patterns do not allow the conflict's key") : DW_OK;
}

static void add_conflict(struct buf *out, enum resp_proto proto, const dw_conflict *c, size_t value_max) {
  resp_map(out, proto, c->has_field ? 13 : 12);
  merge_reply_number(out, "id", c->id);
  merge_reply_number(out, "time_ms", c->time_ms);
  merge_reply_number(out, "db", c->database);
  merge_reply_bytes(out, "key", c->key);
  if (c->has_field) merge_reply_bytes(out, "field", c->field);
  merge_reply_bytes(out, "value", (dw_bytes){c->value.data, c->value.size < value_max ? c->value.size : value_max});
  merge_reply_number(out, "value_bytes", c->value.size);
  merge_reply_number(out, "expires_ms", c->deadline_ms);
  merge_reply_text(out, "cluster", c->cluster);
  merge_reply_number(out, "written_ms", c->written_ms);
  merge_reply_text(out, "winner", c->winner);
  merge_reply_number(out, "winner_ms", c->winner_ms);
  merge_reply_number(out, "winner_deleted", c->winner_deleted != 0);
}

static int parse_positive(const struct merge_call *m, size_t i, const char *what, long long *out) {
  return i < m->cmd.argc && cmd_int(&m->cmd, i, out) && *out > 0
             ? DW_OK
             : dw_fail(DW_INVALID, "%s must be a whole number above 0", what);
}

struct listing {
  struct merge_call *call;
  long long count;
};

static int add_to_list(void *arg, const dw_conflict *c) {
  const struct listing *l = arg;
  struct merge_call *m = l->call;
  if (!allowed(m, PERM_READ, c)) return DW_OK;
  add_conflict(&m->items, m->proto, c, LIST_VALUE_BYTES);
  return ++m->items_n < (size_t)l->count && m->items.len < LIST_REPLY_BYTES ? DW_OK : LIST_FULL;
}

static int list(struct merge_call *m) {
  struct listing l = {m, LIST_DEFAULT};
  long long from = 1;
  int rc = DW_OK;
  for (size_t i = 2; rc == DW_OK && i < m->cmd.argc; i += 2)
    rc = cmd_is(&m->cmd, i, "FROM")    ? parse_positive(m, i + 1, "FROM", &from)
         : cmd_is(&m->cmd, i, "COUNT") ? parse_positive(m, i + 1, "COUNT", &l.count)
                                       : dw_fail(DW_INVALID, "syntax error");
  if (rc == DW_OK) rc = dw_conflicts_list(m->e, (uint64_t)from, DW_MAX_CONFLICTS, add_to_list, &l);
  return rc && rc != LIST_FULL ? rc : resp_array(&m->reply, m->items_n);
}

static int with_conflict(struct merge_call *m, dw_conflict_fn fn, long long *id) {
  const int rc = parse_positive(m, 2, "the id of a conflict", id);
  return rc ? rc : dw_conflict_get(m->e, (uint64_t)*id, fn, m);
}

static int show_if_allowed(void *arg, const dw_conflict *c) {
  struct merge_call *m = arg;
  const int rc = require(m, PERM_READ, c);
  if (rc == DW_OK) add_conflict(&m->reply, m->proto, c, SIZE_MAX);
  return rc;
}

static int show(struct merge_call *m) {
  long long id = 0;
  return with_conflict(m, show_if_allowed, &id);
}

static int require_write(void *call, const dw_conflict *c) {
  return require(call, PERM_WRITE, c);
}

static int restore(struct merge_call *m) {
  long long id = 0;
  const int rc = with_conflict(m, require_write, &id);
  return rc ? rc : dw_conflict_restore(m->e, &m->write, (uint64_t)id, &m->lsn);
}

static enum handled list_command(struct conn *c, const struct cmd *cmd) {
  if (!client_region_permits(c, "dw.conflicts|list", (dw_bytes){0})) return HANDLED;
  return merge_work_start(c, cmd, (struct merge_command){.run = list, .key_rights = PERM_READ});
}
static enum handled show_command(struct conn *c, const struct cmd *cmd) {
  if (!client_region_permits(c, "dw.conflicts|show", (dw_bytes){0})) return HANDLED;
  return merge_work_start(c, cmd, (struct merge_command){.run = show, .key_rights = PERM_READ});
}
static enum handled restore_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){restore, PERM_WRITE, "command", 1});
}

/* clang-format off */
static const struct subcommand subs[] = {
    {"list", -2, PERM_READ, list_command, "[FROM <id>] [COUNT <count>]", "Returns up to 100 conflicts, or COUNT, oldest first, with the first 256 bytes of each losing value. It leaves out keys that the user may not read. Continue after the last id until the reply is empty.", 0},
    {"show", 3, PERM_READ, show_command, "<id>", "Returns one conflict with the whole losing value.", 0},
    {"restore", 3, PERM_WRITE | ADMIN_WRITE, restore_command, "<id>", "Writes the losing value to its key again. Send it to the primary.", 0},
};
static const struct subcommands subcommands = {subs, sizeof subs / sizeof *subs};

static struct cmd_spec specs[] = {
    CONTAINER("dw.conflicts", CMD_BAD_MULTI, NULL, "dabbawal", "Lists and restores the values that lost to concurrent writes in linked clusters. `dabbawal conflicts` uses this command.", "Not in Redis.", &subcommands),
};
/* clang-format on */
COMMAND_LIST(conflict_commands, specs);
