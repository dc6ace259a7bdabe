/* The times of followers' acknowledgements (replication/stream/ack_latency.h), for each connection since its last HELLO. Only where the
 * engine measures (engine/core/latency_stats.h). */
#ifndef DW_REPLICATION_ACK_METERS_H
#define DW_REPLICATION_ACK_METERS_H

#include "dabbawal.h"
#include "wal/base/histogram.h"

#define ACK_LEVELS 3u /* dw_ack, from DW_ACK_RECEIVED on */

struct ack_meter;
struct msg_ack;
struct peer;

/* In the loop's turn. Both leave p->meter NULL, the first only where nothing is measured or there is no memory. */
void ack_meter_begin(struct peer *, uint64_t node_id);
void ack_meter_end(struct peer *);
void ack_meter_sent(struct ack_meter *, dw_lsn last, uint64_t now_ns);
void ack_meter_acked(struct ack_meter *, const struct msg_ack *, uint64_t now_ns);

struct ack_readings {
  uint32_t count;
  struct ack_reading {
    uint64_t node_id;
    struct latency_counts levels[ACK_LEVELS];
  } of[DW_STATUS_MAX_FOLLOWERS];
};
void ack_meters_read(dw_engine *, struct ack_readings *); /* any thread; never waits for the loop */

#endif
