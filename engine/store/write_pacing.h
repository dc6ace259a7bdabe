/* Write pacing: slows bulk writers gradually while the store falls behind, so that it never has to stop all writers.
 *
 * The store publishes a rate, which falls as its write buffer fills or its compactions lag. Writers share that rate:
 * each write is charged after it has started, and the same writer's next write waits until the charge is paid. A
 * writer that stays within a small allowance never waits.
 *
 * These functions do no I/O and read no clock. Rates are in bytes per second, and 0 means no limit. */
#ifndef DW_ENGINE_STORE_WRITE_PACING_H
#define DW_ENGINE_STORE_WRITE_PACING_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PACING_MIN_RATE (1u << 20)
#define PACING_LIGHT_RATE (64u << 10) /* the allowance of each writer */
#define PACING_MAX_WAIT_NS 1000000000ull

/* Pacing starts at the first figure and reaches PACING_MIN_RATE at the second. RocksDB itself starts to block writes
 * and flushes a little above the second. */
#define PACING_FILES_FROM 16u
#define PACING_FILES_TO 44u
#define PACING_BACKLOG_FROM (16ull << 30)
#define PACING_BACKLOG_TO (60ull << 30)

/* The work that the store has not caught up with. */
struct pacing_load {
  uint64_t buffer_used, buffer_size; /* bytes of the active write buffer while the other one is being flushed, or 0 */
  uint64_t level0_files, compaction_backlog_bytes;
};
uint64_t pacing_rate(const struct pacing_load *);

/* The state that all writers of an engine share. It starts zeroed, and any thread may use it. */
struct pacing {
  atomic_uint_fast64_t rate;    /* set by the store */
  atomic_uint_fast64_t paid_ns; /* when the writes charged so far are paid for */
  atomic_uint_fast64_t delays;  /* writes after which their writer was told to wait */
};

/* The state of one writer: a thread or a connection. It starts zeroed. */
struct paced_writer {
  uint64_t allowance_ns; /* when its recent writes are paid for at PACING_LIGHT_RATE */
  uint64_t next_ns;      /* its next write waits until then, or until pacing ends */
};

static inline bool pacing_active(const struct pacing *p) {
  return atomic_load_explicit(&p->rate, memory_order_relaxed) != 0;
}

/* Charges a write and updates the writer's next_ns, to at most PACING_MAX_WAIT_NS from now. */
void pacing_charge(struct pacing *, struct paced_writer *, size_t bytes, uint64_t now_ns);

#endif
