/* The commands for the tools that copy old data into a cluster. A tool gets a mark with DW.ERASUREMARK, asks DW.ERASED
 * about a group of keys, and writes the others with DW.UNLESSERASED, which catches the erasures since the mark. */
#include <inttypes.h>
#include <stdio.h>

#include "engine/erasure/erasure.h"
#include "engine/erasure/interface/filter.h"
#include "engine/erasure/interface/mark.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/writes/format_upgrade.h"

/* A shard has its own part of each erasure since it was added, so an inherited record matters only without one. */
static int find_last(struct erasure_filter *filter, struct erasure_set *inherited, struct slice key,
                     struct last_erasure *last) {
  struct erasure *found = NULL;
  int rc = erasure_filter_last(filter, key, last);
  if (rc == DW_OK && !last->id[0]) rc = erasure_set_match(inherited, key.data, key.n, &found);
  if (!found) return rc;
  hash128_hex(&found->id, last->id);
  last->recorded_ms = found->recorded_ms;
  return rc;
}

static int answer_keys(struct admin_call *call, struct erasure_set *inherited) {
  struct erasure_filter *filter;
  struct last_erasure last;
  int rc = erasure_filter_create(call->e, &filter);
  if (rc == DW_OK) resp_array(&call->reply, call->cmd.argc - 1);
  for (size_t i = 1; rc == DW_OK && i < call->cmd.argc; i++) {
    rc = find_last(filter, inherited, (struct slice){call->cmd.argv[i], call->cmd.argl[i]}, &last);
    if (rc) break;
    resp_array(&call->reply, 2);
    resp_bulk(&call->reply, last.id, strlen(last.id));
    resp_int(&call->reply, (long long)last.recorded_ms);
  }
  erasure_filter_destroy(filter);
  return rc;
}

static int look_up(struct admin_call *call) {
  struct erasure_set inherited = {0};
  bool has_any = erasures_last_ms(call->e) != 0;
  int rc = erasures_inherited(call->e, &inherited);
  for (size_t i = 0; i < erasure_set_count(&inherited); i++)
    has_any |= erasure_id_ends(&erasure_set_at(&inherited, i)->id, INHERITED_ID_SUFFIX);
  if (rc == DW_OK) rc = call->cmd.argc == 1 ? resp_int(&call->reply, has_any) : answer_keys(call, &inherited);
  buf_free(&inherited.bytes);
  return rc;
}
ADMIN_COMMAND(cmd_dw_erased) = {.run = look_up};

static int get_mark(struct admin_call *call) {
  dw_point mark;
  const int rc = erasures_mark(call->e, &mark);
  snprintf(call->ok, sizeof call->ok, "%" PRIu64 ":%" PRIu64, mark.epoch, mark.lsn);
  return rc;
}
ADMIN_COMMAND(cmd_dw_erasuremark) = {.run = get_mark};

static bool parse_mark(const struct cmd *cmd, dw_point *mark) {
  const uint8_t *text = cmd->argv[1], *end = text + cmd->argl[1], *colon = memchr(text, ':', cmd->argl[1]);
  long long epoch, lsn;
  if (!colon || !whole_number(text, (size_t)(colon - text), &epoch) ||
      !whole_number(colon + 1, (size_t)(end - colon - 1), &lsn))
    return false;
  *mark = (dw_point){(uint64_t)epoch, (dw_lsn)lsn};
  return true;
}

static struct cmd guarded_command(const struct cmd *cmd) {
  return cmd_unwrap(*cmd, resp_find(cmd->argv[0], cmd->argl[0]));
}

/* Returns the keys of the inner command, or none if it cannot be guarded. */
static struct key_range guarded_keys(const struct cmd *cmd) {
  const struct cmd inner = guarded_command(cmd);
  const struct cmd_spec *spec = resp_find(inner.argv[0], inner.argl[0]);
  struct key_range keys = {.step = 1};
  if (spec && arity_fits(spec->arity, inner.argc) && key_command_of(&inner) && spec->flags & CMD_WRITE &&
      !(spec->flags & (CMD_SCRIPT | CMD_BAD_MULTI)))
    keys = command_keys(&inner, spec, subcommand_of(&inner, spec));
  const size_t offset = cmd->argc - inner.argc;
  return (struct key_range){keys.first + offset, keys.end + offset, keys.step, keys.skip ? keys.skip + offset : 0};
}

static enum handled cmd_dw_unlesserased(struct conn *c, const struct cmd *cmd) {
  const struct cmd inner = guarded_command(cmd);
  const struct key_range keys = guarded_keys(cmd);
  if (!parse_mark(cmd, &(dw_point){0})) return conn_error(c, "ERR the mark must be a reply of DW.ERASUREMARK");
  if (keys.first >= keys.end)
    return conn_error(c, "ERR DW.UNLESSERASED needs a complete command that writes named keys and is not a script");
  if (!auth_permits(c, &inner, resp_find(inner.argv[0], inner.argl[0]))) return HANDLED;
  const enum upgrade_need need = format_upgrade_need(c, &inner);
  return need ? format_upgrade_await(c, need) : run_write_command(c, cmd);
}

/* Scripts are refused, because they would skip the handler's checks of the inner command. */
static int refuse_if_erased(struct key_command *e, const struct cmd *cmd) {
  const struct key_range keys = guarded_keys(cmd);
  enum recent_verdict verdict = NOT_ERASED_SINCE;
  dw_point mark = {0};
  if (e->script) return resp_error(e->reply, "ERR This Redis command is not allowed from script");
  e->needs_log_order = !e->log;
  if (!e->log) return dw_fail(DW_INVALID, "DW.UNLESSERASED must run in log order");
  (void)parse_mark(cmd, &mark);
  for (size_t i = keys.first; verdict == NOT_ERASED_SINCE && i < keys.end; i = key_next(keys, i)) {
    const int rc = recent_erasures_check(e->log, mark, (struct slice){cmd->argv[i], cmd->argl[i]}, &verdict);
    if (rc) return rc;
  }
  if (verdict == NOT_ERASED_SINCE) return DW_OK;
  e->job->was_refused = true;
  e->job->news.len = 0;
  if (verdict == ERASED_SINCE) return resp_error(e->reply, "ERASED nothing was written, because a key has been erased");
  return resp_error(
      e->reply,
      "RECHECK nothing was written, because this primary cannot tell which keys have been erased since the mark");
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.erased", -1, CMD_BAD_MULTI | CMD_SECRET, PERM_READ, cmd_dw_erased, NULL, ALL_KEYS, "dabbawal", "[key ...]", "Used by `dabbawal restore --keys` and `dabbawal diverged replay` to leave out erased keys. Returns a pair for each key: the id of the last erasure that covers it, and when that was recorded, in ms since the Unix epoch. Without such an erasure, the pair is an empty string and 0. Without keys, every user may run it, and it returns 1 if the node has any erasure, or else 0.", "Not in Redis."),
    COMMAND("dw.erasuremark", 1, CMD_BAD_MULTI, PERM_READ | NEVER_DENIED, cmd_dw_erasuremark, NULL, NO_KEY, "dabbawal", "", "Returns a mark for `DW.UNLESSERASED`. Call it before `DW.ERASED`.", "Not in Redis."),
    COMMAND("dw.unlesserased", -3, CMD_WRITES | CMD_WRAPS | CMD_BAD_MULTI | CMD_SECRET, PERM_WRITE | NEVER_DENIED, cmd_dw_unlesserased, refuse_if_erased, KEYS_FOUND_BY(guarded_keys), "dabbawal", "mark command [arg [arg ...]]", "Runs a command that writes named keys, unless an erasure has covered one of them since `DW.ERASUREMARK` returned the mark. It needs the write permission on all of them, and never blocks. The error for an erased key is `ERASED`. After a restart, a failover or about 1,000 erasures, the error can be `RECHECK`: get a new mark, ask `DW.ERASED` again and repeat the write. Both errors leave an idempotency token unused, and a retry with the token may have another mark.", "Not in Redis. It cannot wrap a script, `DW.ONCE` or a reservation, and cannot run in a script or a transaction."),
};
/* clang-format on */
COMMAND_LIST(erased_keys_commands, specs);
