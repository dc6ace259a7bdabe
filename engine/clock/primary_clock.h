/* A follower's estimate of the primary's clock (commit_clock.h). It is based on block timestamps, on replies to probes,
 * and on the follower's monotonic clock. The follower's wall clock is not used. There are two estimates:
 *
 *   lower bound   reported time + elapsed time      Reads use it, so no key expires early.
 *   upper bound   lower bound + round trip + drift  A promotion continues from it, so no expired key reappears.
 *
 * This module does no I/O: the caller passes in clock readings. All times are in ns. A zeroed struct has no
 * estimate. */
#ifndef DW_ENGINE_CLOCK_PRIMARY_CLOCK_H
#define DW_ENGINE_CLOCK_PRIMARY_CLOCK_H

#include <stdint.h>

/* If a reply is at most this far behind the time that reads have used, the estimate pauses until the primary's clock
 * catches up. A larger difference means that a different primary has a different time, so the estimate moves back. */
#define PRIMARY_CLOCK_HOLD_NS 1000000000ull

struct primary_clock {
  uint64_t time, mono;  /* at monotonic time `mono`, the primary's clock showed at least `time` */
  uint64_t uncertainty; /* and at most `time` + `uncertainty` */
  uint64_t held;        /* the highest time that reads may already have used */
};

/* Reports that the primary's clock showed `time` at some point during the last `round_trip` ns. */
void primary_clock_report(struct primary_clock *, uint64_t time, uint64_t round_trip, uint64_t mono);
/* Reports a block's timestamp. The block may be of any age. */
void primary_clock_block(struct primary_clock *, uint64_t time, uint64_t mono);
uint64_t primary_clock_now(const struct primary_clock *, uint64_t mono); /* the lower bound; 0 if it is unknown */
/* Returns the upper bound. */
uint64_t primary_clock_latest(const struct primary_clock *, uint64_t mono);

#endif
