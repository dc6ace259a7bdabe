/* Who is in RocksDB just now?
 *
 * That is asked once, when the process exits, and said with every step of an iterator: so saying it must cost next to
 * nothing. Each thread has a seat of its own, which it marks with plain stores; who asks has the kernel put all processors'
 * memory in order (membarrier), and looks at every seat.
 */
#ifndef DW_SEATS_H
#define DW_SEATS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct seat {
  atomic_uint inside; /* calls within calls; written by its thread alone */
  bool taken;
  struct seat *next;
};

extern _Thread_local struct seat seat_mine;
extern atomic_bool seats_closed;

void seat_take(struct seat *); /* of a thread's first call */

static inline void seat_leave(void) {
  unsigned inside = atomic_load_explicit(&seat_mine.inside, memory_order_relaxed);
  atomic_store_explicit(&seat_mine.inside, inside - 1, memory_order_release);
}

/* False: the process exits, and nothing may be begun. */
static inline bool seat_enter(void) {
  if (!seat_mine.taken) seat_take(&seat_mine);
  unsigned inside = atomic_load_explicit(&seat_mine.inside, memory_order_relaxed);
  atomic_store_explicit(&seat_mine.inside, inside + 1, memory_order_relaxed);
  atomic_signal_fence(memory_order_seq_cst); /* membarrier does the rest */
  if (!atomic_load_explicit(&seats_closed, memory_order_relaxed)) return true;
  seat_leave();
  return false;
}

void seats_close(void);                /* nobody enters any more */
void seats_await(uint32_t timeout_ms); /* then: until nobody is inside, but no longer than that */

/* Around fork; the child has the seat of its one thread. */
void seats_before_fork(void);
void seats_after_fork(bool in_child);

#endif
