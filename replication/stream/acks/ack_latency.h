/* Measures how long a follower takes to acknowledge blocks, at one acknowledgement level.
 *
 * Every shipment of blocks is timed, including those sent while earlier ones are unacknowledged, so a stall is
 * weighted by the number of shipments that it delays. To bound memory, a shipment is merged with the previous one if
 * they are closer together than 1/16 of the oldest shipment's wait. Merged shipments are timed from the first send
 * to the last acknowledgement. A duration is therefore never too short, and too long by at most about 1/16 of the
 * longest one.
 *
 * No I/O. A zeroed struct is ready for use. */
#ifndef DW_STREAM_ACK_LATENCY_H
#define DW_STREAM_ACK_LATENCY_H

#include "dabbawal.h"
#include "wal/base/histogram.h"

/* Enough for a wait that grows from 20 us to a minute. Further shipments are merged into the last entry. */
#define ACK_LATENCY_WAITING 256u

struct ack_latency {
  struct ack_awaited {
    dw_lsn lsn;
    uint64_t sent_ns, shipments;
  } waiting[ACK_LATENCY_WAITING];
  unsigned first, count;
  struct latency took;
};

void ack_latency_sent(struct ack_latency *, dw_lsn last, uint64_t now_ns); /* `last` must not decrease between calls. */
void ack_latency_acked(struct ack_latency *, dw_lsn upto, uint64_t now_ns);

#endif
