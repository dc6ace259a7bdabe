/* Hybrid logical time: milliseconds since the Unix epoch in the upper 48 bits, and a counter in the lower 16. A write
 * gets a later time than everything that its cluster has seen, unless that came from a clock that has been corrected.
 */
#ifndef DW_ENGINE_MERGE_RULES_HYBRID_CLOCK_H
#define DW_ENGINE_MERGE_RULES_HYBRID_CLOCK_H

#include "engine/merge/rules/linked_clock.h"
#include "wal/base/minmax.h"

#define HYBRID_TIME_MAX (UINT64_MAX >> 1) /* in the year 6429; records with later times are rejected */

struct hybrid_clock {
  uint64_t last;    /* the latest time that it has seen or returned */
  uint64_t floor;   /* no write gets an earlier time */
  uint64_t written; /* the last result of hybrid_clock_stamp */
};

static inline uint64_t hybrid_time_ms(uint64_t time) {
  return time >> 16;
}

static inline uint64_t hybrid_time_of(uint64_t ms) {
  return least(ms, hybrid_time_ms(HYBRID_TIME_MAX)) << 16;
}

static inline void hybrid_clock_observe(struct hybrid_clock *c, uint64_t time) {
  c->last = greatest(c->last, time);
}

/* Returns a time that is later than all that the clock has seen. */
static inline uint64_t hybrid_clock_next(struct hybrid_clock *c, uint64_t wall_ms) {
  c->last = least(greatest(c->last + 1, hybrid_time_of(wall_ms)), HYBRID_TIME_MAX);
  return c->last;
}

static inline void hybrid_clock_raise_floor(struct hybrid_clock *c, uint64_t time) {
  c->floor = greatest(c->floor, time);
  hybrid_clock_observe(c, time);
}

/* Returns the time of a new write. While `last` is far ahead, only its counter advances, so of two concurrent writes
 * the one from the busier cluster would win. The result then follows the wall clock instead. */
static inline uint64_t hybrid_clock_stamp(struct hybrid_clock *c, uint64_t wall_ms) {
  const uint64_t next = hybrid_clock_next(c, wall_ms);
  const uint64_t limit_ms = greatest(wall_ms, hybrid_time_ms(c->floor)) + LINKED_CLOCK_MAX_OFFSET_MS;
  if (hybrid_time_ms(next) <= limit_ms) return c->written = next;
  struct hybrid_clock own = {.last = greatest(c->floor, hybrid_time_ms(c->written) <= limit_ms ? c->written : 0)};
  return c->written = hybrid_clock_next(&own, wall_ms);
}

#endif
