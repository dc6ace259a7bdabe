/* Tracks which threads are inside RocksDB, so that process exit can wait for them.
 *
 * The state is read once, at exit, but updated on every iterator step, so updates must be very cheap. Each thread
 * marks its own slot with plain stores. The exiting thread issues a memory barrier on all CPUs (membarrier) and then
 * checks every slot. */
#ifndef DW_SEATS_H
#define DW_SEATS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct seat {
  atomic_uint inside; /* nesting depth; written only by the owning thread */
  bool taken;
  struct seat *next;
};

extern _Thread_local struct seat seat_mine;
extern atomic_bool seats_closed;

void seat_take(struct seat *); /* called on a thread's first entry */

static inline void seat_leave(void) {
  unsigned inside = atomic_load_explicit(&seat_mine.inside, memory_order_relaxed);
  atomic_store_explicit(&seat_mine.inside, inside - 1, memory_order_release);
}

/* Marks the calling thread as inside RocksDB, until exit_guard_leave. Returns false if the process is exiting; the
 * caller must then not call RocksDB. */
static inline bool seat_enter(void) {
  if (!seat_mine.taken) seat_take(&seat_mine);
  unsigned inside = atomic_load_explicit(&seat_mine.inside, memory_order_relaxed);
  atomic_store_explicit(&seat_mine.inside, inside + 1, memory_order_relaxed);
  atomic_signal_fence(memory_order_seq_cst); /* membarrier does the rest */
  if (!atomic_load_explicit(&seats_closed, memory_order_relaxed)) return true;
  seat_leave();
  return false;
}

void seats_close(void);                /* makes every later exit_guard_enter fail */
void seats_await(uint32_t timeout_ms); /* after closing, waits up to timeout_ms for other threads to leave */

/* Call these around fork. The child keeps only the slot of its one thread. */
void seats_before_fork(void);
void seats_after_fork(bool in_child);

#endif
