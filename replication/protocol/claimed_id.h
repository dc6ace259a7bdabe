/* Extracts the node id that the peer claims from its frame headers, before any state machine sees the frames. No
 * I/O.
 *
 * The sender field is a claim in HELLO, WELCOME, FENCE and FENCED, whose decoders require the same id in the body,
 * and in a REFUSE if the field is nonzero. The state machines check all other frames against that id. FETCH makes no
 * claim: its id comes from the damaged log file and is only logged. */
#ifndef DW_PROTOCOL_CLAIMED_ID_H
#define DW_PROTOCOL_CLAIMED_ID_H

#include "replication/protocol/message.h"

struct claims { /* Must be zero-initialized. */
  uint8_t header[MSG_HEADER_BYTES];
  size_t have; /* Bytes of `header` received so far. */
  size_t skip; /* Bytes left in the current body. */
};

typedef int (*claim_fn)(void *arg, enum msg_type, uint64_t node_id); /* Returns an error to refuse the claim. */

/* Scans the next `n` bytes of the stream and calls `judge` for each claim in a completed header. Returns DW_OK if
 * the bytes may be passed on. Otherwise returns the error from `judge` or a framing error; neither these bytes nor
 * any later ones may then be passed on. */
int claims_scan(struct claims *, const void *, size_t n, claim_fn judge, void *arg);

#endif
