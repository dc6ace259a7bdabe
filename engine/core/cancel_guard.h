/* Defers thread cancellation until a public function returns.
 *
 * Every public function that may wait, or hold a lock or a role, begins with CANCEL_GUARD. Without it, a cancelled
 * thread could end while it holds something that other threads then wait for forever. RocksDB's C++ code also does
 * not survive the stack unwinding of a cancellation. */
#ifndef DW_VISIT_H
#define DW_VISIT_H

#include <pthread.h>

static inline int visit_begin(void) {
  int before;
  pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before);
  return before;
}

static inline void visit_end(const int *before) {
  int ignored;
  if (*before == PTHREAD_CANCEL_ENABLE) pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, &ignored);
}

#define VISIT const int visit __attribute__((cleanup(visit_end), unused)) = visit_begin()

#endif
