/* Acknowledgement latency histograms (replication/stream/acks/ack_latency.h) for each follower connection since its
 * last HELLO. They are kept only if the engine measures latencies (engine/core/diagnostics/latency_stats.h). */
#ifndef DW_NODE_STATUS_ACK_LATENCY_STATS_H
#define DW_NODE_STATUS_ACK_LATENCY_STATS_H

#include "dabbawal.h"
#include "wal/base/histogram.h"

#define ACK_LEVELS 3u /* The dw_ack levels, starting at DW_ACK_RECEIVED. */

struct ack_stats;
struct msg_ack;
struct peer;

/* Call these only during a turn of the loop. ack_stats_begin sets p->meter, or leaves it NULL if measuring is off or
 * memory is short. ack_stats_end frees it and sets it to NULL. */
void ack_stats_begin(struct peer *, uint64_t node_id);
void ack_stats_end(struct peer *);
void ack_stats_sent(struct ack_stats *, dw_lsn last, uint64_t now_ns);
void ack_stats_acked(struct ack_stats *, const struct msg_ack *, uint64_t now_ns);

struct ack_readings {
  uint32_t count;
  struct ack_reading {
    uint64_t node_id;
    struct latency_counts levels[ACK_LEVELS];
  } of[DW_STATUS_MAX_FOLLOWERS];
};
void ack_stats_read(dw_engine *, struct ack_readings *); /* May be called from any thread. Never waits for the loop. */

#endif
