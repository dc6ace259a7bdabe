/* Discards the rest of a rejected command as it arrives, so that the connection can continue with the next command.
 * Does no I/O. */
#ifndef DW_RESP_PROTOCOL_DISCARD_H
#define DW_RESP_PROTOCOL_DISCARD_H

#include "replication/server/resp/protocol/codec.h"

#define RESP_SKIP_MAX (16ull << 30) /* bytes per command; a client that sends more is disconnected */

struct resp_skip {
  uint64_t args;    /* arguments left, including the current one; 0: nothing to skip */
  uint64_t body;    /* bytes left of the current argument, including CR LF; 0: its header is next */
  uint64_t skipped; /* bytes discarded so far */
  size_t line_n;    /* bytes of an incomplete header in `line` */
  char line[24];
};

/* Starts discarding at the parser's position, inside an array whose length it has read. Returns how many bytes the
 * parser has consumed. The parser can then be reset and reused. */
size_t resp_skip_begin(struct resp_skip *, const struct resp_parser *);
/* Discards input and sets *used to the bytes consumed. Returns RESP_COMMAND at the end of the command, RESP_MORE if
 * all n bytes were consumed, or RESP_ERROR if the input is malformed or exceeds RESP_SKIP_MAX. */
enum resp_result resp_skip(struct resp_skip *, const uint8_t *data, size_t n, size_t *used);

#endif
