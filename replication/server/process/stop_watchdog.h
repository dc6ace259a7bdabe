/* Keeps a hung read from holding up a daemon's shutdown.
 *
 * A read cannot be interrupted, and the engine cannot be freed while a thread is inside it. But nobody needs the result
 * any more, so the process may exit once its log is synced. The next start recovers as after a crash. */
#ifndef DW_PROCESS_STOP_WATCHDOG_H
#define DW_PROCESS_STOP_WATCHDOG_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "dabbawal.h"

struct stop_watchdog {
  /* The caller sets these three, and zeroes the rest. */
  dw_engine *engine;
  void (*give_up)(void *arg, int sync_rc); /* ends the process; called by the watchdog's thread */
  void *arg;

  pthread_t thread;
  bool started;
  atomic_bool over;
};

/* The stopping thread calls these around a wait for readers. Without a thread to watch it, the wait has no limit. */
void stop_watchdog_begin(struct stop_watchdog *);
void stop_watchdog_end(struct stop_watchdog *);

#endif
