/* A background thread that works, waits until a deadline or a wake-up, and works again until it is stopped:
 *
 *   static void run(void *arg) {
 *     struct watcher *w = arg;
 *     while (service_sleep(&w->service, POLL_NS)) poll_files(w);
 *   }
 *
 * Deadlines are on the monotonic clock of the service's environment. The service's mutex is private and never held
 * while other code runs, so the caller may hold its own locks in all functions that do not wait. */
#ifndef DW_WAL_BASE_SERVICE_SERVICE_H
#define DW_WAL_BASE_SERVICE_SERVICE_H

#include <stdatomic.h>

#include "wal/base/env.h"

/* The fields are private to service.c. */
struct service {
  struct env *env;
  void (*run)(void *arg);
  void *arg;
  pthread_t thread;
  bool joined;         /* used only by the owner */
  atomic_bool started; /* changes under mu */

  pthread_mutex_t mu; /* guards the rest */
  pthread_cond_t changed;
  bool woken, stopping, ended;
};

void service_init(struct service *, struct env *);

/* Starts a thread that calls run(arg) once; see thread_start for `name` and the errors. After a failure it may be
 * called again. Does nothing if the service has started or was told to stop. Thread-safe; once the service has started,
 * a call costs one atomic load. */
int service_start(struct service *, void (*run)(void *arg), void *arg, const char *name);

/* For the service's thread. Waits until the deadline (UINT64_MAX: none) or service_wake. Returns false, at once, if the
 * thread must end. */
bool service_wait(struct service *, uint64_t until_ns);
bool service_sleep(struct service *, uint64_t duration_ns);

/* Ends the current wait, or the next one if the thread is working. Thread-safe. */
void service_wake(struct service *);

/* Tells the thread to end, and returns at once. Thread-safe. */
void service_request_stop(struct service *);

/* Waits until `run` has returned, or until the deadline. */
void service_await_end(struct service *, uint64_t until_ns);

/* Tells the thread to end, and joins it. The service need not have started. Only the owner calls it, any number of
 * times. Other threads may still call service_start and service_wake, which then have no effect. */
void service_stop(struct service *);

/* Stops the service if it still runs. */
void service_destroy(struct service *);

#endif
