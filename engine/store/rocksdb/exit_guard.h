/* Tracks which threads are inside RocksDB, so that process exit can wait for them.
 *
 * The state is read once, at exit, but updated on every iterator step, so updates must be very cheap. Each thread
 * marks its own slot with plain stores. The exiting thread issues a memory barrier on all CPUs (membarrier) and then
 * checks every slot. */
#ifndef DW_ENGINE_STORE_ROCKSDB_EXIT_GUARD_H
#define DW_ENGINE_STORE_ROCKSDB_EXIT_GUARD_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct exit_guard_slot {
  atomic_uint inside; /* nesting depth; written only by the owning thread */
  bool taken;
  struct exit_guard_slot *next;
};

extern _Thread_local struct exit_guard_slot exit_guard_mine;
extern atomic_bool exit_guard_closed;

void exit_guard_register(struct exit_guard_slot *); /* called on a thread's first entry */

static inline void exit_guard_leave(void) {
  unsigned inside = atomic_load_explicit(&exit_guard_mine.inside, memory_order_relaxed);
  atomic_store_explicit(&exit_guard_mine.inside, inside - 1, memory_order_release);
}

/* Marks the calling thread as inside RocksDB, until exit_guard_leave. Returns false if the process is exiting; the
 * caller must then not call RocksDB. */
static inline bool exit_guard_enter(void) {
  if (!exit_guard_mine.taken) exit_guard_register(&exit_guard_mine);
  unsigned inside = atomic_load_explicit(&exit_guard_mine.inside, memory_order_relaxed);
  atomic_store_explicit(&exit_guard_mine.inside, inside + 1, memory_order_relaxed);
  atomic_signal_fence(memory_order_seq_cst); /* membarrier does the rest */
  if (!atomic_load_explicit(&exit_guard_closed, memory_order_relaxed)) return true;
  exit_guard_leave();
  return false;
}

void exit_guard_close(void);               /* makes every later exit_guard_enter fail */
void exit_guard_wait(uint32_t timeout_ms); /* after closing, waits up to timeout_ms for other threads to leave */

/* Call these around fork. The child keeps only the slot of its one thread. */
void exit_guard_before_fork(void);
void exit_guard_after_fork(bool in_child);

#endif
