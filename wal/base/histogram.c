/* See histogram.h. */
#include "wal/base/histogram.h"

#define US 1000ull
#define MS 1000000ull

const uint64_t latency_bounds_ns[LATENCY_BOUNDS + 1] = {
    10 * US, 25 * US, 50 * US,  100 * US, 250 * US, 500 * US,  1 * MS,    2500 * US, 5 * MS,     10 * MS,
    25 * MS, 50 * MS, 100 * MS, 250 * MS, 500 * MS, 1000 * MS, 2500 * MS, 5000 * MS, 10000 * MS, UINT64_MAX};

void latency_read(const struct latency *l, struct latency_counts *sum) {
  uint64_t upto = 0;
  for (unsigned i = 0; i <= LATENCY_BOUNDS; i++) {
    upto += atomic_load_explicit(&l->in[i], memory_order_relaxed);
    sum->upto[i] += upto;
  }
  sum->sum_ns += atomic_load_explicit(&l->sum_ns, memory_order_relaxed);
}

void latency_join(const struct latency_counts *more, struct latency_counts *sum) {
  for (unsigned i = 0; i <= LATENCY_BOUNDS; i++) sum->upto[i] += more->upto[i];
  sum->sum_ns += more->sum_ns;
}
