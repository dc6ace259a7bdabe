/* A command that exceeds a size limit gets an error, and the connection goes on, as on a node. No I/O.
 *
 * The router discards the command and forwards only its name. The node rejects that too, with the same effect on an
 * open transaction or a pending token, and the router replaces the error's text. */
#ifndef DW_ROUTER_OVERSIZED_H
#define DW_ROUTER_OVERSIZED_H

#include "replication/server/resp/protocol/discard.h"

struct oversized {
  struct resp_skip rest; /* rest.args is not 0 while more of the command must be discarded */
  char reply[128];
};

/* Call after RESP_ERROR, with the command at offset `at` of the input. Replaces what the parser has read by the name,
 * and resets the parser. Returns false, and changes nothing, if the connection cannot go on. */
bool oversized_replace(struct oversized *, struct resp_parser *, struct buf *in, size_t at, const char *error);
/* Removes what has arrived of the rest, at offset `at`. The results are those of resp_skip. */
enum resp_result oversized_discard(struct oversized *, struct buf *in, size_t at);

#endif
