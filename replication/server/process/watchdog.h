/* Whether a daemon tells its service manager that it lives. Pure: looks at its threads in, a verdict out.
 *
 * A restart cures a deadlock and nothing else: not a slow disk, which the next start would meet with a log to replay. So the
 * word is held back only while BOTH hold:
 *   1. a thread of an event loop has slept on one mutex since the last look, without waking once. Replication's loop takes the
 *      engine's locks at each tick, so whatever blocks those shows here within a second;
 *   2. no thread is at anything that would end by itself and might then give the mutex back: a call to the disk, a pause, work.
 * What can't be told counts as alive. How long the word may be missing is the service manager's to count.
 */
#ifndef DW_CMD_WATCHDOG_H
#define DW_CMD_WATCHDOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum thread_doing {
  THREAD_IDLE,    /* waits for events, a signal or a condition */
  THREAD_LOCKING, /* waits for a mutex */
  THREAD_RUNNING,
  THREAD_IN_CALL /* sits in any other call of the kernel, or nobody can tell */
};

struct thread_seen {
  uint64_t id;
  uint64_t sleeps; /* how often it has gone to sleep */
  enum thread_doing doing;
  bool loop; /* others may wait for it, it should wait for nobody */
};

#define WATCHDOG_SUSPECTS 8u /* remembered; one that stays is enough */

struct watchdog { /* begins as zero */
  struct thread_seen suspects[WATCHDOG_SUSPECTS];
  size_t count;
  bool busy; /* somebody was, at the last look */
};

/* One look at all threads but the one that looks. The id of a thread that is deadlocked; 0: the daemon lives. */
uint64_t watchdog_look(struct watchdog *, const struct thread_seen *, size_t n);

#endif
