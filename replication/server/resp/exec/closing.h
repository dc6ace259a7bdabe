/* The cases in which a node and a router must both close a client's connection. */
#ifndef DW_RESP_EXEC_CLOSING_H
#define DW_RESP_EXEC_CLOSING_H

#include "replication/server/resp/command.h"

/* When a node closes a client on purpose, as for CLIENT KILL, its last line to a router starts with this byte. The
 * router then closes the client instead of reconnecting. It is not a reply type, so a router that does not know it
 * gives up the link as after any close. */
#define ROUTED_KILLED '^'

/* `in` holds a router's unread input from a node, from the start of a reply. */
static inline bool reports_kill(const struct buf *in) {
  return in->len && in->data[0] == ROUTED_KILLED;
}

/* A web page can make a browser send an HTTP request to a local port, and the body would then run as commands. */
static inline bool looks_like_http(const struct cmd *cmd) {
  return cmd_is(cmd, 0, "POST") || cmd_is(cmd, 0, "Host:");
}

#endif
