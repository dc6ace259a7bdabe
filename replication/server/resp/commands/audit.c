/* DW.ANCHORS returns the audit log checkpoints (hashes) that this node stores for a given node. `dabbawal audit
 * verify` uses it. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/audit/audit_anchors.h"
#include "replication/server/audit/audit_line.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/work.h"
#include "replication/util/values.h"
#include "wal/base/status.h"

struct page {
  struct work w;
  uint64_t node_id;
  uint8_t cursor[ANCHOR_CURSOR_BYTES];
  struct buf rows, text;
  int rc;
  struct dw_message error;
};

static int add_line(struct buf *text, const uint8_t *bytes, size_t n) {
  char line[2 * ANCHOR_ROW_BYTES + 1];
  audit_hex(bytes, n, line);
  line[2 * n] = '\n';
  return buf_append(text, line, 2 * n + 1);
}

static bool run(struct work *w) {
  struct page *k = (struct page *)w;
  bool more;
  k->rc = anchor_rows(w->e, k->node_id, k->cursor, &k->rows, &more);
  if (k->rc == DW_OK) k->rc = add_line(&k->text, k->cursor, more ? sizeof k->cursor : 0);
  for (size_t at = 0; k->rc == DW_OK && at < k->rows.len; at += ANCHOR_ROW_BYTES)
    k->rc = add_line(&k->text, k->rows.data + at, ANCHOR_ROW_BYTES);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void after(struct work *w) {
  struct page *k = (struct page *)w;
  if (k->rc)
    reply_rc(w->c, k->rc, &k->error);
  else
    resp_bulk(&w->c->output.buf, k->text.data, k->text.len);
  buf_free(&k->rows);
  buf_free(&k->text);
  free(k);
}

static enum handled cmd_dw_anchors(struct conn *c, const struct cmd *cmd) {
  struct page asked = {.w = {.run = run, .after = after}}, *k;
  char id[24] = "";
  if (cmd->argl[1] < sizeof id) memcpy(id, cmd->argv[1], cmd->argl[1]);
  if (cmd->argc > 3 || !parse_number(id, 1, UINT64_MAX, &asked.node_id) ||
      (cmd->argc == 3 && !audit_unhex((const char *)cmd->argv[2], cmd->argl[2], asked.cursor, sizeof asked.cursor))) {
    conn_error(c, "ERR usage: DW.ANCHORS <node id> [cursor], where the cursor is the first line of the previous reply");
  } else if ((k = malloc(sizeof *k))) {
    *k = asked;
    work_start(c, &k->w);
  } else {
    conn_error(c, "OOM out of memory; cannot run DW.ANCHORS");
  }
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.anchors", -2, CMD_BAD_MULTI, PERM_MONITOR, cmd_dw_anchors, NULL, NO_KEY, "dabbawal", "node [cursor]",
            "Returns the audit log checkpoints (hashes) that the cluster stores for the given node ID, one per line. The first line of the reply is the cursor for the next page, and is empty on the last page.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(audit_commands, specs);
