/* DW.ERASED, with which the tools that copy old data into a cluster ask its erasure filter. */
#include "engine/erasure/erasure.h"
#include "engine/erasure/interface/filter.h"
#include "replication/server/resp/admin/runner.h"

static int look_up(struct admin_call *call) {
  struct erasure_filter *filter;
  struct last_erasure last;
  if (call->cmd.argc == 1) {
    resp_int(&call->reply, erasures_last_ms(call->e) != 0);
    return DW_OK;
  }
  int rc = erasure_filter_create(call->e, &filter);
  if (rc == DW_OK) resp_array(&call->reply, call->cmd.argc - 1);
  for (size_t i = 1; rc == DW_OK && i < call->cmd.argc; i++) {
    rc = erasure_filter_last(filter, (struct slice){call->cmd.argv[i], call->cmd.argl[i]}, &last);
    if (rc) break;
    resp_array(&call->reply, 2);
    resp_bulk(&call->reply, last.id, strlen(last.id));
    resp_int(&call->reply, (long long)last.recorded_ms);
  }
  erasure_filter_destroy(filter);
  return rc;
}
ADMIN_COMMAND(cmd_dw_erased) = {.run = look_up};

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.erased", -1, CMD_BAD_MULTI | CMD_SECRET, PERM_READ, cmd_dw_erased, NULL, ALL_KEYS, "dabbawal", "[key ...]", "Used by `dabbawal restore --keys` and `dabbawal diverged replay` to leave out erased keys. Returns a pair for each key: the id of the last erasure that covers it, and when that was recorded, in ms since the Unix epoch. Without such an erasure, the pair is an empty string and 0. Without keys, every user may run it, and it returns 1 if the node has any erasure, or else 0.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(erased_keys_commands, specs);
