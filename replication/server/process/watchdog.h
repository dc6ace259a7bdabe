/* Decides from samples of a daemon's threads whether to send the service manager's watchdog notification. No I/O.
 *
 * A restart fixes a deadlock, but not a slow disk, where it would only add a WAL replay. So the notification is
 * withheld only while BOTH conditions hold:
 *   1. An event loop thread has slept on a mutex since the last sample without waking. The replication loop takes the
 *      engine's locks on every tick, so a deadlock on those shows within a second.
 *   2. No thread is doing anything that could finish and release the mutex: disk I/O, a sleep or computation.
 * In case of doubt the daemon counts as alive. The service manager decides how long the notification may be missing.
 */
#ifndef DW_PROCESS_WATCHDOG_H
#define DW_PROCESS_WATCHDOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum thread_activity {
  THREAD_IDLE,    /* waits for events, a signal or a condition */
  THREAD_LOCKING, /* waits for a mutex */
  THREAD_RUNNING,
  THREAD_IN_CALL /* in any other system call, or in an unknown state */
};

struct thread_sample {
  uint64_t id;
  uint64_t sleeps; /* number of voluntary context switches */
  enum thread_activity doing;
  bool loop; /* an event loop thread, which should never block */
};

#define WATCHDOG_SUSPECTS 8u /* blocked threads remembered; one is enough to detect a deadlock */

struct watchdog { /* zero-initialise */
  struct thread_sample suspects[WATCHDOG_SUSPECTS];
  size_t count;
  bool busy; /* a thread was busy in the last sample */
};

/* Evaluates one sample of all threads except the caller. Returns the id of a deadlocked thread, or 0 if the daemon
 * is alive. */
uint64_t watchdog_check(struct watchdog *, const struct thread_sample *, size_t n);

#endif
