/* A steady stream of updates beside what is measured: each millisecond its share of random records of the fixed set, in
 * one batch. To an engine, asynchronously, or to a plain RocksDB, which ought to have its WAL off: that is what replay
 * does to a store. */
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
