/* See linked_clock.h. */
#include "engine/merge/rules/linked_clock.h"

#include "dabbawal_merge.h"
#include "engine/merge/rules/hybrid_clock.h"

static struct source_clock *slot_of(struct linked_clock *c, uint64_t cluster) {
  struct source_clock *oldest = c->sources;
  for (struct source_clock *s = c->sources; s < c->sources + c->count; s++) {
    if (s->cluster == cluster) return s;
    if (s->monotonic_ms < oldest->monotonic_ms) oldest = s;
  }
  return c->count < DW_MAX_LINKS ? &c->sources[c->count++] : oldest;
}

void linked_clock_note(struct linked_clock *c, uint64_t cluster, struct linked_time time, uint64_t monotonic_ms) {
  const bool usable = time.hops < LINKED_CLOCK_MAX_HOPS && time.ms <= hybrid_time_ms(HYBRID_TIME_MAX);
  *slot_of(c, cluster) =
      (struct source_clock){cluster, monotonic_ms, {usable ? time.ms : 0, time.hops + 1, time.own_ms}};
}

struct linked_time linked_clock_read(const struct linked_clock *c, uint64_t wall_ms, uint64_t monotonic_ms) {
  struct linked_time fastest = {wall_ms, 0, wall_ms};
  for (const struct source_clock *s = c->sources; s < c->sources + c->count; s++) {
    const uint64_t age_ms = monotonic_ms - least(s->monotonic_ms, monotonic_ms);
    if (s->time.ms && age_ms < DW_MAX_ABSENCE_MS && s->time.ms + age_ms > fastest.ms + LINKED_CLOCK_TOLERANCE_MS)
      fastest = (struct linked_time){s->time.ms + age_ms, s->time.hops, wall_ms};
  }
  return fastest;
}

uint64_t linked_clock_slowest(const struct linked_clock *c, uint64_t wall_ms, uint64_t monotonic_ms) {
  uint64_t slowest = c->count ? wall_ms : 0;
  for (const struct source_clock *s = c->sources; s < c->sources + c->count; s++) {
    const uint64_t age_ms = monotonic_ms - least(s->monotonic_ms, monotonic_ms), theirs = s->time.own_ms + age_ms;
    if (s->time.own_ms && age_ms < DW_MAX_ABSENCE_MS && theirs + LINKED_CLOCK_MAX_OFFSET_MS < wall_ms)
      slowest = least(slowest, theirs);
  }
  return slowest;
}

uint64_t linked_clock_earliest(const struct linked_clock *c, uint64_t monotonic_ms) {
  uint64_t earliest = UINT64_MAX;
  for (const struct source_clock *s = c->sources; s < c->sources + c->count; s++)
    if (s->time.own_ms)
      earliest = least(earliest, s->time.own_ms + monotonic_ms - least(s->monotonic_ms, monotonic_ms));
  return earliest;
}

uint64_t linked_clock_latest(const struct linked_clock *c, uint64_t monotonic_ms) {
  uint64_t latest = 0;
  for (const struct source_clock *s = c->sources; s < c->sources + c->count; s++) {
    /* A corrected clock can live on in the source's commit times, and a forgotten one in its shared time. */
    const uint64_t ms = s->time.ms ? least(s->time.ms, s->time.own_ms) : s->time.own_ms;
    if (ms) latest = greatest(latest, ms + monotonic_ms - s->monotonic_ms);
  }
  return latest;
}

uint64_t linked_clock_largest_offset(const struct linked_clock *c, uint64_t wall_ms, uint64_t silent_ms,
                                     uint64_t monotonic_ms) {
  uint64_t largest = 0;
  for (const struct source_clock *s = c->sources; s < c->sources + c->count; s++) {
    const uint64_t age_ms = monotonic_ms - least(s->monotonic_ms, monotonic_ms), theirs = s->time.own_ms + age_ms;
    if (s->time.own_ms && age_ms < silent_ms)
      largest = greatest(largest, greatest(theirs, wall_ms) - least(theirs, wall_ms));
  }
  return largest;
}

bool linked_clock_lacks(const struct linked_clock *c, uint64_t cluster) {
  for (const struct source_clock *s = c->sources; s < c->sources + c->count; s++)
    if (s->cluster == cluster) return false;
  return c->count < DW_MAX_LINKS;
}

void linked_clock_forget(struct linked_clock *c, uint64_t cluster) {
  for (struct source_clock *s = c->sources; s < c->sources + c->count; s++)
    if (s->cluster == cluster) s->time.own_ms = 0;
}
