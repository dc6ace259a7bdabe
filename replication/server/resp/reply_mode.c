/* See reply_mode.h. */
#include "replication/server/resp/reply_mode.h"

#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"

enum handled client_reply(struct conn *c, const struct cmd *cmd) {
  if (cmd_is(cmd, 2, "ON")) {
    c->output.mode = REPLY_ON;
    resp_simple(&c->output.buf, "OK");
  } else if (!cmd_is(cmd, 2, "OFF") && !cmd_is(cmd, 2, "SKIP")) {
    conn_error(c, "ERR syntax error");
  } else if (c->txn.open) {
    conn_error(c, "ERR CLIENT REPLY OFF and SKIP are not allowed inside MULTI");
  } else if (c->output.buf.len) { /* earlier replies must leave first */
    c->output.stalled = true;
    return HANDLE_LATER;
  } else if (c->output.mode != REPLY_OFF) {
    c->output.mode = cmd_is(cmd, 2, "OFF") ? REPLY_OFF : REPLY_SKIP_ASKED;
  }
  return HANDLED;
}

void reply_mode_command_done(struct conn *c) {
  if (c->output.mode == REPLY_SKIP_ASKED)
    c->output.mode = REPLY_SKIP_NEXT;
  else if (c->output.mode == REPLY_SKIP_NEXT)
    c->output.mode = REPLY_SKIP_ENDING;
}

void reply_mode_discard(struct conn *c) {
  c->output.buf.len = c->output.pushed;
}

bool reply_mode_ready(struct conn *c) {
  reply_mode_discard(c);
  if (c->output.mode != REPLY_SKIP_ENDING) return true;
  if (c->queue.count)
    set_block(c, BLOCK_WRITES);
  else
    c->output.mode = REPLY_ON;
  return !c->queue.count;
}
