/* Admission control: decides, before a write is queued, whether the primary takes it.
 *
 * The window. The controller limits the cost of the writes in flight to a window. It measures each write from queueing
 * to its answer, which covers the queueing delay, the disk and the followers that the write waits for. The window
 * shrinks while that latency is above the target, and grows while it is below. Bulk writes may fill half of the window,
 * normal writes all of it, and critical writes four times as much.
 *
 * Latency without a queue is not overload. So the window does not shrink for a write that was alone, an idle period
 * lifts it, and a target that nobody has set rises if even a few writes at a time come close to it.
 *
 * Debt. An async write can be fast although compaction or the quorum falls behind, and later writes then pay for it.
 * Such debt takes away the share of bulk writes first, and then that of normal writes.
 *
 * No class starves, and measurements never stop: each class keeps a sixteenth of the window, and under debt it still
 * gets one write at intervals.
 *
 * The group limit. A critical write joins the next group (commit/priority_order.h), so it waits for two groups at most.
 * While there are critical writes, the controller limits groups to a quarter of the target. The other writes wait in
 * the queue, so that the next group is full and the disk is never idle.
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

/* Writes that must be logged in the order of their submission, such as those of one connection. It starts zeroed, must
 * outlive its queued writes, and is guarded by the engine's mutex. */
struct write_stream {
  uint64_t overtaken_in; /* the last pass of priority_order in which one of its writes stayed behind */
  /* For a client that repeats refused writes, which must not be overtaken. Set it before the first write. */
  bool stops_at_refusal;
  _Atomic bool stopped; /* no further write is logged; the log leader also uses it without the mutex */
  /* The engine sets this when one of the writes waits for a lock or for a free worker. The stream's owner may read, set
   * and clear it without the mutex. */
  _Atomic bool was_delayed;
};

/* It starts zeroed. */
struct admission {
  uint64_t target_ns; /* 0: the larger of ADMISSION_DEFAULT_TARGET_NS and `learned_target_ns` */
  uint64_t learned_target_ns;
  uint64_t finished_ns; /* when the last write was answered */
  bool overlapped;      /* several writes were in flight at some time in the current interval */
  uint64_t now_ns;      /* of the last observation */
  double debt;          /* 0: none; from 0.5, bulk writes have no share; at 1, normal writes have none either */
  _Atomic uint64_t overloaded_until_ns; /* for the driver, which reads it without a lock */
  uint64_t window;                      /* 0: no limit */
  uint64_t in_flight[PRIORITY_COUNT], total;
  uint64_t started_ns[PRIORITY_COUNT];            /* when the class's last write was admitted */
  uint64_t latency_ns;                            /* the mean of the last interval */
  uint64_t began_ns, sum_ns, samples, peak;       /* of the current interval; `peak` is the highest `total` */
  uint64_t refused[PRIORITY_COUNT], jitter_state; /* `refused` counts writes */

  uint64_t probe_lsn, probe_ns; /* the end of the log at one moment, which the quorum has not reached yet */
  uint64_t probe_age_ns, previous_probe_age_ns;

  bool has_critical;       /* a critical write was admitted recently */
  unsigned slow_groups;    /* in a row, since the group limit last shrank */
  uint64_t passes;         /* calls of priority_order */
  uint64_t group_limit;    /* a group ends when its cost reaches this; 0: no limit */
  uint64_t small_group_ns; /* how long the smallest groups take, smoothed */
};

struct admission_inputs {
  uint64_t now_ns;
  uint64_t level0_files, compaction_backlog_bytes;
  bool store_has_stopped_writes;
  uint64_t written_lsn;
  uint64_t quorum_lsn; /* what a quorum has received; `written_lsn` if there is no quorum to wait for */
};

/* Returns the cost of a write. Even an empty write takes time. */
static inline uint32_t admission_cost(uint32_t body_bytes) {
  return body_bytes + 256u;
}

void admission_observe(struct admission *, const struct admission_inputs *); /* call it before admission_allows */
bool admission_allows(const struct admission *, enum write_priority);
void admission_started(struct admission *, enum write_priority, uint32_t cost);
void admission_finished(struct admission *, enum write_priority, uint32_t cost, uint64_t queued_ns, uint64_t now_ns);
/* Adjusts the group limit after the sync of a group of `count` writes. */
void admission_group_synced(struct admission *, size_t count, uint64_t cost, uint64_t took_ns);
/* Counts a refusal. Returns how long the writer should wait: 1 to ADMISSION_MAX_RETRY_MS, with jitter. */
uint32_t admission_refuse(struct admission *, enum write_priority);
uint64_t admission_target_ns(const struct admission *);

#endif
