/* See reply_mode.h. */
#include "replication/server/resp/reply_mode.h"

#include "replication/server/resp/internal.h"

enum handled client_reply(struct conn *c, const struct cmd *cmd) {
  if (cmd_is(cmd, 2, "ON")) {
    c->reply_mode = REPLY_ON;
    resp_simple(&c->out, "OK");
  } else if (!cmd_is(cmd, 2, "OFF") && !cmd_is(cmd, 2, "SKIP")) {
    conn_error(c, "ERR syntax error");
  } else if (c->multi) {
    conn_error(c, "ERR CLIENT REPLY OFF and SKIP are not allowed inside MULTI");
  } else if (c->out.len) { /* earlier replies must leave first */
    c->stalled = true;
    return HANDLE_LATER;
  } else if (c->reply_mode != REPLY_OFF) {
    c->reply_mode = cmd_is(cmd, 2, "OFF") ? REPLY_OFF : REPLY_SKIP_ASKED;
  }
  return HANDLED;
}

void reply_mode_command_done(struct conn *c) {
  if (c->reply_mode == REPLY_SKIP_ASKED)
    c->reply_mode = REPLY_SKIP_NEXT;
  else if (c->reply_mode == REPLY_SKIP_NEXT)
    c->reply_mode = REPLY_SKIP_ENDING;
}

void reply_mode_discard(struct conn *c) {
  c->out.len = 0;
}

bool reply_mode_ready(struct conn *c) {
  reply_mode_discard(c);
  if (c->reply_mode != REPLY_SKIP_ENDING) return true;
  if (c->inflight)
    set_block(c, BLOCK_WRITES);
  else
    c->reply_mode = REPLY_ON;
  return !c->inflight;
}
