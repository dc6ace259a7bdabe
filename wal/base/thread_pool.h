/* Threads that all engines of a process share, and that are there only while there is work.
 *
 * A job is a function that does what there is to do and returns; a thread of its own is not worth its memory and its
 * wake-ups to an engine at rest. Whoever has something for it calls it, at once or for a time to come. One thread, the
 * clock, waits for the next of those times; for a job that finds no idle thread it starts one, and runs it itself only
 * where the system has no more. So a disk that hangs holds up the jobs that asked it, and nobody else's.
 *
 *   crew_call ---------------------> job runs ---returns---> at rest
 *   crew_call_at ---time has come--->  ^ called meanwhile: runs again
 */
#ifndef DW_CREW_H
#define DW_CREW_H

#include <stdbool.h>
#include <stdint.h>

#include "wal/base/env.h"

/* Zeroed but for the first two. The caller's memory, until crew_dismiss has returned. */
struct crew_job {
  void (*run)(void *arg); /* in one thread at a time */
  void *arg;
  /* the crew's */
  struct crew_job *next, *prev; /* in the list that `state` says */
  enum { JOB_RESTS, JOB_TIMED, JOB_READY, JOB_RUNS } state;
  bool again, dismissed;
  uint64_t at_ns; /* CLOCK_MONOTONIC; 0: never */
};

/* So that there is a clock; as often as crew_leave, which ends all threads with the last one. DW_NO_MEMORY: there is
 * none. Each new thread of the pool first calls the function that the first member has passed. */
int crew_join(void (*on_thread_start)(void));
void crew_leave(void);

/* Any thread, also with locks held: takes a lock that is never held for long. */
void crew_call(struct crew_job *);
void crew_call_at(struct crew_job *, struct env *, uint64_t until_ns); /* no later than then; UINT64_MAX: nothing */
void crew_dismiss(struct crew_job *); /* no call has an effect any more; waits until it does not run */

#endif
