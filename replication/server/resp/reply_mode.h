/* CLIENT REPLY ON, OFF and SKIP. A connection is muted only while none of its replies is pending, and unmuted likewise.
 * So while it is muted, everything in its output buffer is discarded, except Pub/Sub messages and invalidations
 * (delivery_begin_push). All functions run on the connection's event loop. */
#ifndef DW_RESP_REPLY_MODE_H
#define DW_RESP_REPLY_MODE_H

#include "replication/server/resp/command.h"

enum reply_mode {
  REPLY_ON, /* 0: callers test for it before they call the last three functions below */
  REPLY_OFF,
  REPLY_SKIP_ASKED, /* CLIENT REPLY SKIP itself is running */
  REPLY_SKIP_NEXT,  /* the next command is the one to skip */
  REPLY_SKIP_ENDING /* that command has run, but its reply may still be pending */
};

enum handled client_reply(struct conn *, const struct cmd *);
/* Call after each command, also after one that was refused. */
void reply_mode_command_done(struct conn *);
/* Call before output is sent. */
void reply_mode_discard(struct conn *);
/* Call before each command, while the connection is not blocked. False: it now waits for the skipped reply. */
bool reply_mode_ready(struct conn *);

#endif
