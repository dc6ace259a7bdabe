/* Applies a steady stream of updates during a measurement: one batch of random records from the fixed set every
 * millisecond. The target is an engine (written asynchronously) or a plain RocksDB, which should have its WAL
 * disabled, as a store has during replay. */
#ifndef BENCH_SUPPORT_UPDATER_H
#define BENCH_SUPPORT_UPDATER_H

#include <pthread.h>
#include <stdatomic.h>

#include "bench/support/rocks.h"
#include "dabbawal.h"

struct updater {
  pthread_t thread;
  atomic_bool stop;
  int per_tick;
  uint64_t keys;
  dw_engine *engine; /* one of the two; the other is NULL */
  struct rocks *rocks;
};
void updater_start(struct updater *, int per_second, uint64_t keys, dw_engine *, struct rocks *);
void updater_stop(struct updater *);

#endif
