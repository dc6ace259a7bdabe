/* A latency histogram with fixed bucket bounds: 1, 2.5 and 5 times each power of ten, from 10 us to 10 s.
 *
 * Only one thread may add at a time, because updates are plain loads and stores. Any thread may read without a lock.
 * A reader may see a duration in its bucket shortly before it appears in the sum. A zeroed struct is an empty
 * histogram. No I/O. */
#ifndef DW_WAL_BASE_HISTOGRAM_H
#define DW_WAL_BASE_HISTOGRAM_H

#include <stdatomic.h>
#include <stdint.h>

#define LATENCY_BOUNDS 19u
extern const uint64_t latency_bounds_ns[LATENCY_BOUNDS + 1]; /* the last one is UINT64_MAX */

struct latency {
  atomic_uint_fast64_t in[LATENCY_BOUNDS + 1]; /* counts of durations in (previous bound, this bound] */
  _Atomic double sum_ns; /* a 64-bit integer would overflow within days if thousands wait at once */
};

/* Cumulative counts, as in Prometheus. */
struct latency_counts {
  uint64_t upto[LATENCY_BOUNDS + 1]; /* counts of durations up to each bound; the last is the total */
  double sum_ns;
};

/* Records `count` events that lasted from `from_ns` to `to_ns` on the monotonic clock. A negative duration counts as
 * zero. */
static inline void latency_add(struct latency *l, uint64_t from_ns, uint64_t to_ns, uint64_t count) {
  const uint64_t ns = to_ns > from_ns ? to_ns - from_ns : 0;
  unsigned i = 0;
  while (ns > latency_bounds_ns[i]) i++;
  atomic_store_explicit(&l->in[i], atomic_load_explicit(&l->in[i], memory_order_relaxed) + count, memory_order_relaxed);
  const double sum = atomic_load_explicit(&l->sum_ns, memory_order_relaxed);
  atomic_store_explicit(&l->sum_ns, sum + (double)ns * (double)count, memory_order_relaxed);
}

/* Both functions add their first argument to `sum`; they do not reset it. */
void latency_read(const struct latency *, struct latency_counts *sum);
void latency_join(const struct latency_counts *, struct latency_counts *sum);

#endif
