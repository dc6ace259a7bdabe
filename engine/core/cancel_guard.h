/* Defers thread cancellation until a public function returns.
 *
 * Every public function that may wait, or hold a lock or a role, begins with CANCEL_GUARD. Without it, a cancelled
 * thread could end while it holds something that other threads then wait for forever. RocksDB's C++ code also does
 * not survive the stack unwinding of a cancellation. */
#ifndef DW_ENGINE_CORE_CANCEL_GUARD_H
#define DW_ENGINE_CORE_CANCEL_GUARD_H

#include <pthread.h>

static inline int cancel_guard_begin(void) {
  int before;
  pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before);
  return before;
}

static inline void cancel_guard_end(const int *before) {
  int ignored;
  if (*before == PTHREAD_CANCEL_ENABLE) pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, &ignored);
}

#define CANCEL_GUARD                                                                                                   \
  const int saved_cancel_state __attribute__((cleanup(cancel_guard_end), unused)) = cancel_guard_begin()

#endif
