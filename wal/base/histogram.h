/* A histogram of durations, with the same bounds everywhere: 1, 2.5 and 5 times each power of ten, from 10 us to 10 s.
 *
 * One thread at a time adds, by plain loads and stores; any thread reads, without a lock. A reader may see a duration in its bucket
 * a moment before it is in the sum. All zeros is an empty one. Pure.
 */
#ifndef DW_LATENCY_H
#define DW_LATENCY_H

#include <stdatomic.h>
#include <stdint.h>

#define LATENCY_BOUNDS 19u
extern const uint64_t latency_bounds_ns[LATENCY_BOUNDS + 1]; /* the last one is UINT64_MAX */

struct latency {
  atomic_uint_fast64_t in[LATENCY_BOUNDS + 1]; /* above the bound before, and up to this one */
  _Atomic double sum_ns;                       /* 64 bits would be full after days, with thousands that wait at once */
};

/* As Prometheus has it. */
struct latency_counts {
  uint64_t upto[LATENCY_BOUNDS + 1]; /* so many took no longer than the bound; the last one: all */
  double sum_ns;
};

/* So many took from one reading of the monotonic clock to another; readings out of order count as no time. */
static inline void latency_add(struct latency *l, uint64_t from_ns, uint64_t to_ns, uint64_t count) {
  const uint64_t ns = to_ns > from_ns ? to_ns - from_ns : 0;
  unsigned i = 0;
  while (ns > latency_bounds_ns[i]) i++;
  atomic_store_explicit(&l->in[i], atomic_load_explicit(&l->in[i], memory_order_relaxed) + count, memory_order_relaxed);
  const double sum = atomic_load_explicit(&l->sum_ns, memory_order_relaxed);
  atomic_store_explicit(&l->sum_ns, sum + (double)ns * (double)count, memory_order_relaxed);
}

/* Both add to what `sum` has. */
void latency_read(const struct latency *, struct latency_counts *sum);
void latency_join(const struct latency_counts *, struct latency_counts *sum);

#endif
