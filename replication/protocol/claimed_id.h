/* Who does the other end of a link say that it is? Looks at the headers of its frames before any state machine gets them. Pure.
 *
 * An id is claimed by the sender of HELLO, WELCOME, FENCE and FENCED, whose decoders take no other in the body, and by that of a
 * REFUSE that has one; the machines hold all other frames to those. FETCH claims nothing: its id is only logged, and is that of
 * whoever began the damaged file.
 */
#ifndef DW_REPLICATION_CLAIMS_H
#define DW_REPLICATION_CLAIMS_H

#include "replication/protocol/message.h"

struct claims { /* zero-initialise */
  uint8_t header[MSG_HEADER_BYTES];
  size_t have; /* of it */
  size_t skip; /* what is left of a body */
};

typedef int (*claim_fn)(void *arg, enum msg_type, uint64_t node_id); /* not DW_OK: it is refused */

/* DW_OK: these bytes may be passed on, for `judge` has agreed to the claim of every header that they complete. Else its error, or why
 * they are no frames; none of them may be passed on, nor any later ones. */
int claims_scan(struct claims *, const void *, size_t n, claim_fn judge, void *arg);

#endif
