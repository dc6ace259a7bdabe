/* What the primary's clock (commit_clock.h) says, as another node knows it: by the times of blocks and of answers to
 * probes, and its own monotonic clock since. Its wall clock has no say.
 *
 *   what was told + time since                          reads go by it: nothing ends early
 *   ... + the answer's round trip + what clocks drift   a promotion goes on from it: nothing that has ended comes back
 *
 * Pure: readings of clocks are events. All times in ns. All zero is one that has heard nothing. */
#ifndef DW_PRIMARY_CLOCK_H
#define DW_PRIMARY_CLOCK_H

#include <stdint.h>

/* An answer that is no further than this behind what reads went by holds time still. Beyond, another primary has another
 * time, and that counts. */
#define PRIMARY_CLOCK_HOLD_NS 1000000000ull

struct primary_clock {
  uint64_t time, mono; /* it said at least so much then, */
  uint64_t unsure;     /* and at most so much more */
  uint64_t held;       /* what reads may have gone by before */
};

/* It said `time` between `round_trip` ago and now. */
void primary_clock_told(struct primary_clock *, uint64_t time, uint64_t round_trip, uint64_t mono);
/* A block has this time, however long ago that was. */
void primary_clock_block(struct primary_clock *, uint64_t time, uint64_t mono);
uint64_t primary_clock_now(const struct primary_clock *, uint64_t mono); /* 0: nothing is known */
uint64_t primary_clock_latest(const struct primary_clock *, uint64_t mono);

#endif
