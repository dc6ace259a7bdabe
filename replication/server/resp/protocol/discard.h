/* The rest of a command that is not taken: it is dropped as it comes, and the connection goes on behind it. No sockets here. */
#ifndef DW_RESP_SKIP_H
#define DW_RESP_SKIP_H

#include "replication/server/resp/protocol/codec.h"

#define RESP_SKIP_MAX (16ull << 30) /* bytes of one command; who sends more is hung up on */

struct resp_skip {
  uint64_t args;    /* still to come, the one under way included; 0: there is nothing to skip */
  uint64_t body;    /* bytes of that one still to come, its line break included; 0: its length is next */
  uint64_t skipped; /* so far */
  size_t line_n;    /* a length in parts */
  char line[24];
};

/* From the place on where the parser stands in an array whose length it has read. Returns how many bytes of what it was given are
 * done with; the parser may be used anew. */
size_t resp_skip_begin(struct resp_skip *, const struct resp_parser *);
/* *used bytes are done with. RESP_COMMAND: that was the end of it. RESP_MORE: all are. RESP_ERROR: this is no argument, or too much. */
enum resp_result resp_skip(struct resp_skip *, const uint8_t *data, size_t n, size_t *used);

#endif
