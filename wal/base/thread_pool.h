/* A thread pool that all engines in a process share. Worker threads exist only while there is work.
 *
 * A job is a function that does its pending work and returns, so an idle engine does not pay for the memory and
 * wake-ups of dedicated threads. A job can be scheduled to run now or at a later time. One timer thread waits for
 * the earliest of those times. If a job finds no idle worker, the timer thread starts one; it runs the job itself
 * only if no thread can be created. A hung disk therefore blocks only the jobs that use that disk.
 *
 *   thread_pool_schedule ------------------> job runs ---returns---> idle
 *   thread_pool_schedule_at ---time is due---> ^ scheduled while running: runs again */
#ifndef DW_WAL_BASE_THREAD_POOL_H
#define DW_WAL_BASE_THREAD_POOL_H

#include <stdbool.h>
#include <stdint.h>

#include "wal/base/env.h"

/* The caller sets `run` and `arg` and zeroes the rest. The caller owns the memory, which must stay valid until
 * thread_pool_cancel returns. */
struct thread_pool_job {
  void (*run)(void *arg); /* never runs in two threads at once */
  void *arg;
  /* The remaining fields are private to the pool. */
  struct thread_pool_job *next, *prev; /* links in the list that `state` selects */
  enum { JOB_IDLE, JOB_TIMED, JOB_READY, JOB_RUNNING } state;
  bool again, cancelled;
  uint64_t at_ns; /* CLOCK_MONOTONIC; 0: never */
};

/* Registers a user of the pool; the first one starts the timer thread. Returns DW_NO_MEMORY if that fails. Pair each
 * successful call with thread_pool_release; the last release stops all threads. Each new thread of the pool first
 * calls the `on_thread_start` that the first user passed. */
int thread_pool_acquire(void (*on_thread_start)(void));
void thread_pool_release(void);

/* Runs the job as soon as possible. Any thread may schedule a job, even while holding locks: the pool's lock is only
 * held briefly. */
void thread_pool_schedule(struct thread_pool_job *);
/* Runs the job no later than `until_ns` on the env's monotonic clock. Does nothing for UINT64_MAX. */
void thread_pool_schedule_at(struct thread_pool_job *, struct env *, uint64_t until_ns);
void thread_pool_cancel(
    struct thread_pool_job *); /* Waits until the job is not running. Later attempts to schedule it have no effect. */

#endif
