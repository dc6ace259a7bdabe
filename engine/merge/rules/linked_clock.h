/* The time that linked clusters share: that of the fastest clock among them. Without it, the writes of a cluster with a
 * slow clock would seem older than an erasure or a delete that came before them. Pure. */
#ifndef DW_ENGINE_MERGE_RULES_LINKED_CLOCK_H
#define DW_ENGINE_MERGE_RULES_LINKED_CLOCK_H

#include <stdbool.h>

#include "dabbawal_links.h"

/* A time also travels in circles. This limit ends that once the clock that it came from has been corrected. */
#define LINKED_CLOCK_MAX_HOPS 8u
#define LINKED_CLOCK_TOLERANCE_MS 10u    /* a smaller lead may be an error of the measurement */
#define LINKED_CLOCK_MAX_OFFSET_MS 5000u /* clocks that are further apart disagree */

struct linked_time {
  uint64_t ms;     /* since the Unix epoch */
  uint64_t hops;   /* the number of links that it has crossed; 0 for a cluster's own clock */
  uint64_t own_ms; /* the sender's own clock, or 0 if its release does not send that */
};

/* Zero-initialize it. It extrapolates with the monotonic clock, so a jump of the own wall clock does not affect it. */
struct linked_clock {
  struct source_clock {
    uint64_t cluster, monotonic_ms;
    struct linked_time time;
  } sources[DW_MAX_LINKS];
  size_t count;
};

/* Replaces what is known of a source's time. If there is no room, it drops the source that has been silent longest. */
void linked_clock_note(struct linked_clock *, uint64_t cluster, struct linked_time, uint64_t monotonic_ms);
/* Ignores the sources that have been silent for DW_MAX_ABSENCE_MS. */
struct linked_time linked_clock_read(const struct linked_clock *, uint64_t wall_ms, uint64_t monotonic_ms);

/* Returns the slowest of those sources' clocks that disagree with `wall_ms`, or `wall_ms` if none is slower. Returns 0
 * until a source is noted. */
uint64_t linked_clock_slowest(const struct linked_clock *, uint64_t wall_ms, uint64_t monotonic_ms);

/* Returns the time on the slowest clock, however long that has been silent, or UINT64_MAX if none is known. */
uint64_t linked_clock_earliest(const struct linked_clock *, uint64_t monotonic_ms);
/* Returns the time on the fastest clock, or 0 if none is known. */
uint64_t linked_clock_latest(const struct linked_clock *, uint64_t monotonic_ms);

/* Returns the largest distance from `wall_ms` among the clocks that have been silent for less than `silent_ms`. */
uint64_t linked_clock_largest_offset(const struct linked_clock *, uint64_t wall_ms, uint64_t silent_ms,
                                     uint64_t monotonic_ms);

/* Returns true if the cluster's clock was never noted, although there is room for it. */
bool linked_clock_lacks(const struct linked_clock *, uint64_t cluster);

void linked_clock_forget(struct linked_clock *, uint64_t cluster); /* it no longer counts as a slow clock */

#endif
