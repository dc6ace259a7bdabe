/* The program's thread in the engine.
 *
 * Every public function that may wait, or hold a lock or a role, begins with VISIT: a thread that is cancelled meanwhile ends when the
 * function has returned, not in the middle, where everybody else would wait for what it held for ever. And RocksDB's C++
 * below does not survive to be unwound.
 */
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
