/* Steps of a cluster test that must not race a timer. The test calls test_clock_start in its setup, and test_clock_end
 * in its teardown. */
#ifndef DW_TESTS_CLUSTER_CLOCK_H
#define DW_TESTS_CLUSTER_CLOCK_H

#include <stdatomic.h>

#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/cluster.h"

/* Timers of half a second then outlast a stall, and heartbeats and ticks go on. */
#define SLOWDOWN 10u
#define BRIEF_TIMEOUT_MS 50u

static inline uint64_t controlled_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* A plain promotion beside a live primary becomes a handover if the other follower's data is over two seconds old. Call
 * test_clock_resume after the promotion. */
static inline void slow_clock_with_fresh(struct cluster_node *follower) {
  dw_status s;
  test_clock_slow_down(SLOWDOWN);
  AWAIT("a fresh follower", (node_status(follower, &s), s.staleness_ms <= 500));
}

struct held_timeout {
  struct cluster_node *node;
  dw_lsn written_lsn;
  atomic_bool returned;
  pthread_t thread;
};

static inline void *resume_clock_once_logged(void *arg) {
  struct held_timeout *h = arg;
  dw_status s;
  while (!h->returned && dw_status_get(h->node->e, &s) == DW_OK && s.written_lsn == h->written_lsn) poll(NULL, 0, 1);
  test_clock_resume();
  return NULL;
}

/* Makes a call that has a timeout of BRIEF_TIMEOUT_MS, and must time out after node `n` has logged its write. */
#define TIME_OUT_ONCE_LOGGED(n, call)                                                                                  \
  do {                                                                                                                 \
    dw_status before_;                                                                                                 \
    node_status(n, &before_);                                                                                          \
    struct held_timeout held_ = {.node = (n), .written_lsn = before_.written_lsn};                                     \
    test_clock_slow_down(AWAIT_MS / 2 / BRIEF_TIMEOUT_MS);                                                             \
    ck_assert_int_eq(pthread_create(&held_.thread, NULL, resume_clock_once_logged, &held_), 0);                        \
    const int rc_ = (call);                                                                                            \
    held_.returned = true;                                                                                             \
    pthread_join(held_.thread, NULL);                                                                                  \
    ck_assert_msg(rc_ == DW_TIMEOUT, "%s: %s", dw_rc_name(rc_), dw_last_error());                                      \
  } while (0)

#endif
