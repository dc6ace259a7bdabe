/* DW.ANCHORS returns the audit log checkpoints (hashes) that this node stores for a given node. `dabbawal audit
 * verify` uses it. */
#include "replication/server/audit/audit_anchors.h"
#include "replication/server/audit/audit_line.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/util/values.h"

struct page {
  uint64_t node_id;
  uint8_t cursor[ANCHOR_CURSOR_BYTES];
};

static int add_line(struct buf *text, const uint8_t *bytes, size_t n) {
  char line[2 * ANCHOR_ROW_BYTES + 1];
  audit_hex(bytes, n, line);
  line[2 * n] = '\n';
  return buf_append(text, line, 2 * n + 1);
}

static int parse(struct admin_call *call) {
  struct page *k = call->state;
  const dw_bytes id = admin_arg(call, 1), cursor = admin_arg(call, 2);
  if (call->cmd.argc <= 3 && id.size < 24 && parse_number(id.data, 1, UINT64_MAX, &k->node_id) &&
      (call->cmd.argc == 2 || audit_unhex(cursor.data, cursor.size, k->cursor, sizeof k->cursor)))
    return DW_OK;
  return dw_fail(DW_INVALID,
                 "usage: DW.ANCHORS <node id> [cursor], where the cursor is the first line of the previous reply");
}

static int run(struct admin_call *call) {
  struct page *k = call->state;
  struct buf rows = {0};
  bool more;
  int rc = anchor_rows(call->e, k->node_id, k->cursor, &rows, &more);
  if (rc == DW_OK) rc = add_line(&call->text, k->cursor, more ? sizeof k->cursor : 0);
  for (size_t at = 0; rc == DW_OK && at < rows.len; at += ANCHOR_ROW_BYTES)
    rc = add_line(&call->text, rows.data + at, ANCHOR_ROW_BYTES);
  buf_free(&rows);
  return rc;
}

ADMIN_COMMAND(cmd_dw_anchors) = {
    .parse = parse, .run = run, .state_bytes = sizeof(struct page), .not_started = "cannot run DW.ANCHORS"};

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.anchors", -2, CMD_BAD_MULTI, PERM_MONITOR, cmd_dw_anchors, NULL, NO_KEY, "dabbawal", "node [cursor]",
            "Returns the audit log checkpoints (hashes) that the cluster stores for the given node ID, one per line. The first line of the reply is the cursor for the next page, and is empty on the last page.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(audit_commands, specs);
