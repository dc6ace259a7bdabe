/* Admission control: decides, before a write is queued, whether the primary takes it.
 *
 * The controller limits the cost of the writes in flight to a window. It measures each write from queueing to its
 * answer, which covers the queueing delay, the disk and the lag of the quorum, but not a follower that no write waits
 * for. The window shrinks while that latency is above the target, and grows while it is below. Bulk writes may fill
 * half of the window, normal writes all of it, and critical writes four times as much. Compaction debt takes away
 * the share of bulk writes first, and then that of normal writes.
 *
 * A class that has no write in flight is always admitted. So no class starves, and measurements never stop.
 *
 * These functions do no I/O and read no clock. */
#ifndef DW_ENGINE_ADMISSION_ADMISSION_H
#define DW_ENGINE_ADMISSION_ADMISSION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* An exempt write is neither counted nor refused. */
enum write_priority { PRIORITY_EXEMPT, PRIORITY_BULK, PRIORITY_NORMAL, PRIORITY_CRITICAL, PRIORITY_COUNT };

#define ADMISSION_DEFAULT_TARGET_NS 100000000ull
#define ADMISSION_MAX_RETRY_MS 2000u

/* It starts zeroed. */
struct admission {
  uint64_t target_ns; /* 0: ADMISSION_DEFAULT_TARGET_NS */
  double debt;        /* compaction debt: 0 if there is none, 1 if the store is about to stop writes */
  _Atomic uint64_t overloaded_until_ns; /* for the driver, which reads it without a lock */
  uint64_t window;                      /* 0: no limit */
  uint64_t in_flight[PRIORITY_COUNT], total;
  uint64_t latency_ns;                            /* the mean of the last interval */
  uint64_t began_ns, sum_ns, samples, peak;       /* of the current interval; `peak` is the highest `total` */
  uint64_t refused[PRIORITY_COUNT], jitter_state; /* `refused` counts writes */
};

/* Returns the cost of a write. Even an empty write takes time. */
static inline uint32_t admission_cost(uint32_t body_bytes) {
  return body_bytes + 256u;
}

bool admission_allows(const struct admission *, enum write_priority);
void admission_started(struct admission *, enum write_priority, uint32_t cost);
void admission_finished(struct admission *, enum write_priority, uint32_t cost, uint64_t queued_ns, uint64_t now_ns);
/* Counts a refusal. Returns how long the writer should wait: 1 to ADMISSION_MAX_RETRY_MS, with jitter. */
uint32_t admission_refuse(struct admission *, enum write_priority);
uint64_t admission_target_ns(const struct admission *);

#endif
