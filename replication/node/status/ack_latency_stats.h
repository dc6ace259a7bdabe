/* Acknowledgement latency histograms (replication/stream/ack_latency.h) for each follower connection since its last
 * HELLO. They are kept only if the engine measures latencies (engine/core/latency_stats.h). */
#ifndef DW_REPLICATION_ACK_METERS_H
#define DW_REPLICATION_ACK_METERS_H

#include "dabbawal.h"
#include "wal/base/histogram.h"

#define ACK_LEVELS 3u /* The dw_ack levels, starting at DW_ACK_RECEIVED. */

struct ack_meter;
struct msg_ack;
struct peer;

/* Call these only during a turn of the loop. ack_stats_begin sets p->meter, or leaves it NULL if measuring is off or
 * memory is short. ack_stats_end frees it and sets it to NULL. */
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
void ack_meters_read(dw_engine *, struct ack_readings *); /* May be called from any thread. Never waits for the loop. */

#endif
