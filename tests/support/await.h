/* Waiting for a condition, never for a time. */
#ifndef DW_TEST_AWAIT_H
#define DW_TEST_AWAIT_H

#include <check.h>
#include <poll.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tests/support/patience.h"

/* The real time, even if the test controls the clocks (preload/clock.h). */
static inline double mono_s(void) {
  struct timespec ts;
  syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &ts);
  return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

/* Returns false once a wait that began at this mono_s() has lasted too long. Under the test runner, it first prints the
 * stacks of the test and its daemons. */
bool keep_waiting(double began_s);

/* Polls until the condition holds, and fails the test after a minute. */
#define AWAIT(what, condition)                                                                                         \
  do {                                                                                                                 \
    double began_ = mono_s();                                                                                          \
    while (!(condition)) {                                                                                             \
      ck_assert_msg(keep_waiting(began_), "waited in vain for: %s", what);                                             \
      poll(NULL, 0, 5);                                                                                                \
    }                                                                                                                  \
  } while (0)

#endif
