/* How long a follower takes to acknowledge what is sent to it, at one ack level.
 *
 * Each shipment of blocks is timed, also those that leave while earlier ones wait: so a stall weighs as much as it has held up. Any
 * number may be under way, in bounded memory: a shipment goes with the one before it, and is timed from when that left until both
 * are acknowledged, if they are closer together than a sixteenth of the oldest one's wait. So a duration is never too short, and
 * too long by about a sixteenth of the longest at most. All zeros is the beginning. Pure.
 */
#ifndef DW_REPLICATION_ACK_TIMES_H
#define DW_REPLICATION_ACK_TIMES_H

#include "dabbawal.h"
#include "wal/base/histogram.h"

#define ACK_TIMES_WAITING 256u /* enough for a wait that grows from 20 us to a minute; beyond, all go with the last one */

struct ack_times {
  struct ack_awaited {
    dw_lsn lsn;
    uint64_t sent_ns, shipments;
  } waiting[ACK_TIMES_WAITING];
  unsigned first, count;
  struct latency took;
};

void ack_times_sent(struct ack_times *, dw_lsn last, uint64_t now_ns); /* LSNs do not fall */
void ack_times_acked(struct ack_times *, dw_lsn upto, uint64_t now_ns);

#endif
