/* See write_pacing.h. */
#include "engine/store/write_pacing.h"

#include "wal/base/minmax.h"

#define SECOND_NS 1000000000ull
#define HALFWAY_RATE (128u << 20) /* the rate halfway between the start of pacing and its limit */
#define BURST_NS 2000000u         /* writers sleep for whole milliseconds, and may make up for oversleeping */
#define LIGHT_BURST_NS 500000000u /* a light writer may use this much of its allowance at once */
#define WRITE_OVERHEAD_BYTES 32u  /* even an empty write takes space in the write buffer */

/* Falls from no limit at `from` to the minimum at `to`. */
static uint64_t rate_between(uint64_t load, uint64_t from, uint64_t to) {
  if (load <= from) return UINT64_MAX;
  if (load >= to) return PACING_MIN_RATE;
  return PACING_MIN_RATE + (uint64_t)(HALFWAY_RATE * (double)(to - load) / (double)(load - from));
}

uint64_t pacing_rate(const struct pacing_load *l) {
  /* The last eighth of the buffer is left for light writers and for writes that are already queued. */
  uint64_t rate = rate_between(l->buffer_used, l->buffer_size / 2, l->buffer_size / 8 * 7);
  rate = least(rate, rate_between(l->level0_files, PACING_FILES_FROM, PACING_FILES_TO));
  rate = least(rate, rate_between(l->compaction_backlog_bytes, PACING_BACKLOG_FROM, PACING_BACKLOG_TO));
  return rate == UINT64_MAX ? 0 : rate;
}

/* Returns when `bytes` more are paid for at `rate`, if payment starts at `from_ns`. */
static uint64_t paid_at(uint64_t from_ns, uint64_t bytes, uint64_t rate, uint64_t now_ns) {
  if (from_ns + BURST_NS < now_ns) from_ns = now_ns - BURST_NS;
  return least(from_ns + least(bytes, UINT32_MAX) * SECOND_NS / rate, now_ns + PACING_MAX_WAIT_NS);
}

void pacing_charge(struct pacing *p, struct paced_writer *w, size_t bytes, uint64_t now_ns) {
  const uint64_t rate = atomic_load_explicit(&p->rate, memory_order_relaxed);
  const uint64_t cost = (uint64_t)bytes + WRITE_OVERHEAD_BYTES;
  if (!rate) return;
  uint_fast64_t before = atomic_load(&p->paid_ns), after;
  do {
    after = paid_at(before, cost, rate, now_ns);
  } while (!atomic_compare_exchange_weak(&p->paid_ns, &before, after));
  w->allowance_ns = paid_at(w->allowance_ns, cost, PACING_LIGHT_RATE, now_ns);
  const bool waits = w->allowance_ns > now_ns + LIGHT_BURST_NS && after > now_ns;
  w->next_ns = waits ? after : 0;
  if (waits) atomic_fetch_add_explicit(&p->delays, 1, memory_order_relaxed);
}
