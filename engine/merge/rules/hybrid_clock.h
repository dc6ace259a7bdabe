/* Hybrid logical time: milliseconds since the Unix epoch in the upper 48 bits, and a counter in the lower 16. A write
 * gets a later time than everything that its cluster has seen, however far the wall clocks are apart. */
#ifndef DW_ENGINE_MERGE_RULES_HYBRID_CLOCK_H
#define DW_ENGINE_MERGE_RULES_HYBRID_CLOCK_H

#include "wal/base/minmax.h"

#define HYBRID_TIME_MAX (UINT64_MAX >> 1) /* in the year 6429; records with later times are rejected */

struct hybrid_clock {
  uint64_t last;
};

static inline uint64_t hybrid_time_ms(uint64_t time) {
  return time >> 16;
}

static inline void hybrid_clock_observe(struct hybrid_clock *c, uint64_t time) {
  c->last = greatest(c->last, time);
}

/* Returns the time of a new write. */
static inline uint64_t hybrid_clock_next(struct hybrid_clock *c, uint64_t wall_ms) {
  const uint64_t wall = least(wall_ms, hybrid_time_ms(HYBRID_TIME_MAX)) << 16;
  c->last = least(greatest(c->last + 1, wall), HYBRID_TIME_MAX);
  return c->last;
}

#endif
