/* Chooses the timestamps of log blocks. TTLs are measured against these timestamps, so a wrong wall clock must not be
 * trusted blindly. The rules:
 *
 *  - Time never decreases. A block is at least as late as the previous block, whichever node wrote that one. In old
 *    logs, whose timestamps may decrease, the highest timestamp so far counts.
 *  - The first block after an open or a promotion uses this node's wall clock. If other nodes' clocks contradict it,
 *    the lower median of all clocks is used. A gap alone, such as a weekend of downtime, is not a contradiction.
 *  - Later blocks use the wall clock while it agrees with the monotonic clock. A jump is accepted if other nodes'
 *    clocks confirm it. If no other clock is known, jumps are followed by at most one hour in total, up or down.
 *  - If the log is ahead of the trusted time, timestamps advance 10% slower until the trusted time catches up. Keys
 *    therefore still expire after a faulty clock has moved the log to 2038.
 *
 * A clock that is well behind the log's time at open is assumed to have been reset (to 1970, say) and gets no vote. If
 * most clocks are behind, the log itself is ahead, and no clock is trusted until enough clocks have caught up with it.
 *
 * This module does no I/O: the caller passes in clock readings. All times are in ns; wall times count from the Unix
 * epoch. Not thread-safe. */
#ifndef DW_ENGINE_CLOCK_COMMIT_CLOCK_H
#define DW_ENGINE_CLOCK_COMMIT_CLOCK_H

#include <stdbool.h>
#include <stdint.h>

/* Two clocks that differ by more than this contradict each other. NTP keeps clocks within milliseconds and adjusts
 * the rate of the monotonic clock too, but a reading from another node may be seconds old when it arrives. */
#define COMMIT_CLOCK_MAX_SKEW_NS 10000000000ull
/* The furthest that an unconfirmed jump is followed. This covers clocks that are corrected by hand or once a day,
 * and a time zone that is off by one hour. A key whose expiry is wrong by an hour still expires. */
#define COMMIT_CLOCK_MAX_JUMP_NS 3600000000000ull
/* How long a reading of another node's clock stays valid. */
#define COMMIT_CLOCK_PEER_VALID_NS 600000000000ull
/* For this long after an open or a promotion, other nodes can overrule the initial time. They connect within
 * seconds. */
#define COMMIT_CLOCK_OPENING_NS 60000000000ull
/* If the cluster has other nodes but none has reported its clock yet, a time more than LEAP_NS after the last block
 * is ignored for PATIENCE_NS, because such a leap can never be undone. */
#define COMMIT_CLOCK_LEAP_NS (30 * 86400000000000ull)
#define COMMIT_CLOCK_PATIENCE_NS 5000000000ull

#define COMMIT_CLOCK_NODES 16u /* only the most recently reported clocks are kept */

/* The source of the last block's timestamp. */
enum commit_clock_source {
  CLOCK_NONE,   /* no clock is trusted; time continues from the previous block */
  CLOCK_OWN,    /* this node's wall clock */
  CLOCK_PARTLY, /* this node's wall clock, which jumped and is followed only up to the limit */
  CLOCK_OTHERS  /* other nodes' clocks, or the monotonic clock when they agree with it */
};

/* An event to log, if `any` is set: this node's clock jumped, stopped being trusted, or is trusted again. */
struct commit_clock_event {
  bool any;
  enum commit_clock_source source;
  uint64_t wall;     /* this node's wall clock */
  uint64_t expected; /* the correct time according to the monotonic clock or other nodes */
  uint64_t time;     /* the block's timestamp */
};
#define COMMIT_CLOCK_QUIET_NS 60000000000ull /* minimum time between events; some clocks jump constantly */

struct commit_clock {
  uint64_t highest, highest_mono; /* the last block's timestamp, and when it was recorded */
  uint64_t began_mono, floor;     /* when the open or promotion happened, and the log's time then */
  bool others_exist;
  enum commit_clock_source source;

  bool anchored; /* the trusted time at anchor_mono was anchor_wall */
  bool doubted;  /* another node's clock has contradicted the anchor since the last vote */
  uint64_t anchor_wall, anchor_mono;
  uint64_t last_wall, last_mono; /* the last reading; 0 if there was none since commit_clock_begin */

  struct peer_clock {
    uint64_t node_id, wall, mono;
  } others[COMMIT_CLOCK_NODES];
  unsigned others_n;

  struct commit_clock_event pending_event;
  uint64_t reported_mono;
  bool reported;
};

/* Call this at an open or a promotion, before the first block. `others` says whether the cluster has other nodes,
 * reachable or not. Readings from other nodes are kept. A zeroed struct is a valid initial state. */
void commit_clock_begin(struct commit_clock *, uint64_t mono, bool others);
/* Reports that the log contains a block with this timestamp. */
void commit_clock_seen(struct commit_clock *, uint64_t time, uint64_t mono);
/* Reports that another node's wall clock showed `wall` at some point during the last `round_trip` ns. */
void commit_clock_report_peer(struct commit_clock *, uint64_t node_id, uint64_t wall, uint64_t round_trip,
                              uint64_t mono);
/* Returns the timestamp for a block that is written now, and fills in the event to log, if any. */
uint64_t commit_clock_stamp(struct commit_clock *, uint64_t wall, uint64_t mono, struct commit_clock_event *);
/* Describes the current state without changing it. Sets `any` if this node's clock was not used for the last block
 * and would not be used for the next one. */
void commit_clock_state(const struct commit_clock *, uint64_t wall, uint64_t mono, struct commit_clock_event *);

#endif
