/* DW.CONFLICTS reads the conflict log and restores values from it, within the user's key patterns. */
#include "dabbawal_merge.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/residency/client_region.h"

#define LIST_DEFAULT 100
#define LIST_VALUE_BYTES 256u
#define LIST_REPLY_BYTES (1u << 20) /* a list ends early after this, because keys and fields can be long */
#define LIST_FULL DW_WOULD_BLOCK    /* ends the listing; the engine's reads never return it */

static bool allowed(const struct admin_call *call, unsigned rights, const dw_conflict *c) {
  return !call->user || user_may_key(call->user, rights, c->key.data, c->key.size);
}

static int require(struct admin_call *call, unsigned rights, const dw_conflict *c) {
  call->key_denied = !allowed(call, rights, c);
  return call->key_denied ? dw_fail(DW_INVALID, "the user's key patterns do not allow the conflict's key") : DW_OK;
}

static void add_conflict(struct buf *out, enum resp_proto proto, const dw_conflict *c, size_t value_max) {
  resp_map(out, proto, c->has_field ? 14 : 13);
  map_add_number(out, "id", c->id);
  map_add_number(out, "time_ms", c->time_ms);
  map_add_number(out, "db", c->database);
  map_add_bytes(out, "key", c->key);
  if (c->has_field) map_add_bytes(out, "field", c->field);
  map_add_bytes(out, "value", (dw_bytes){c->value.data, c->value.size < value_max ? c->value.size : value_max});
  map_add_number(out, "value_bytes", c->value.size);
  map_add_number(out, "expires_ms", c->deadline_ms);
  map_add_text(out, "cluster", c->cluster);
  map_add_number(out, "written_ms", c->written_ms);
  map_add_text(out, "winner", c->winner);
  map_add_number(out, "winner_ms", c->winner_ms);
  map_add_number(out, "winner_deleted", c->winner_deleted != 0);
  map_add_number(out, "is_description", c->is_description != 0);
}

static int parse_positive(const struct admin_call *call, size_t i, const char *what, uint64_t *out) {
  if (cmd_number(&call->cmd, i, 1, INT64_MAX, out)) return DW_OK;
  return dw_fail(DW_INVALID, "%s must be a whole number above 0", what);
}

struct listing {
  struct admin_call *call;
  uint64_t count;
};

static int add_to_list(void *arg, const dw_conflict *c) {
  const struct listing *l = arg;
  struct admin_call *call = l->call;
  if (!allowed(call, PERM_READ, c)) return DW_OK;
  add_conflict(&call->items, call->proto, c, LIST_VALUE_BYTES);
  return ++call->items_n < l->count && call->items.len < LIST_REPLY_BYTES ? DW_OK : LIST_FULL;
}

static int list(struct admin_call *call) {
  struct listing l = {call, LIST_DEFAULT};
  uint64_t from = 1;
  int rc = DW_OK;
  for (size_t i = 2; rc == DW_OK && i < call->cmd.argc; i += 2)
    rc = cmd_is(&call->cmd, i, "FROM")    ? parse_positive(call, i + 1, "FROM", &from)
         : cmd_is(&call->cmd, i, "COUNT") ? parse_positive(call, i + 1, "COUNT", &l.count)
                                          : dw_fail(DW_INVALID, "syntax error");
  if (rc == DW_OK) rc = dw_conflicts_list(call->e, from, DW_MAX_CONFLICTS, add_to_list, &l);
  return rc && rc != LIST_FULL ? rc : resp_array(&call->reply, call->items_n);
}

static int with_conflict(struct admin_call *call, dw_conflict_fn fn, uint64_t *id) {
  const int rc = parse_positive(call, 2, "the id of a conflict", id);
  return rc ? rc : dw_conflict_get(call->e, *id, fn, call);
}

static int show_if_allowed(void *arg, const dw_conflict *c) {
  struct admin_call *call = arg;
  const int rc = require(call, PERM_READ, c);
  if (rc == DW_OK) add_conflict(&call->reply, call->proto, c, SIZE_MAX);
  return rc;
}

static int show_or_list(struct admin_call *call) {
  uint64_t id = 0;
  return cmd_is(&call->cmd, 1, "LIST") ? list(call) : with_conflict(call, show_if_allowed, &id);
}

static int require_write(void *call, const dw_conflict *c) {
  return require(call, PERM_WRITE, c);
}

static int restore(struct admin_call *call) {
  uint64_t id = 0;
  const int rc = with_conflict(call, require_write, &id);
  return rc ? rc : dw_conflict_restore(call->e, &call->write, id, &call->lsn);
}

static enum handled read_command(struct conn *c, const struct cmd *cmd) {
  static const struct admin_command command = {
      .run = show_or_list, .max_args = 6, .reads_data = true, .key_rights = PERM_READ, .reply_error = reply_setting};
  const char *name = cmd_is(cmd, 1, "LIST") ? "dw.conflicts|list" : "dw.conflicts|show";
  return client_region_permits(c, name, (dw_bytes){0}) ? admin_start(c, cmd, &command) : HANDLED;
}

ADMIN_COMMAND(restore_command) = {.run = restore,
                                  .writes = true,
                                  .key_rights = PERM_WRITE,
                                  .event = "command",
                                  .audited_args = 1,
                                  .reply_error = reply_setting};

/* clang-format off */
static const struct subcommand subs[] = {
    {"list", -2, PERM_READ, read_command, "[FROM <id>] [COUNT <count>]", "Returns up to 100 conflicts, or COUNT, oldest first, with the first 256 bytes of each losing value. It leaves out keys that the user may not read. Continue after the last id until the reply is empty.", 0},
    {"show", 3, PERM_READ, read_command, "<id>", "Returns one conflict with the whole losing value.", 0},
    {"restore", 3, PERM_WRITE | ADMIN_WRITE, restore_command, "<id>", "Writes the losing value to its key again. Send it to the primary.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.conflicts", CMD_BAD_MULTI, NULL, "dabbawal", "Lists and restores the values that lost to concurrent writes in linked clusters. `dabbawal conflicts` uses this command.", "Not in Redis.", subs),
};
/* clang-format on */
COMMAND_LIST(conflict_commands, specs);
