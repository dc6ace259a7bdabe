/* Runs production code that waits for its own writes, such as dw_erase and the erasure job.
 *
 * A task has a thread only to keep its stack. The simulator hands control to it and waits until it returns or needs
 * the answer to a write or its acknowledgements, so one thread runs at a time and the run stays deterministic. */
#ifndef DW_SIM_TASK_H
#define DW_SIM_TASK_H

#include <pthread.h>
#include <semaphore.h>

#include "tests/sim/sim.h"

struct write_request;

struct sim_task {
  struct sim_node *node; /* NULL if the task is not in progress */
  void (*run)(struct sim_node *);
  bool waits;
  struct write_request *request; /* that it waits for; NULL if it waits for acknowledgements */
  uint64_t deadline_ns;          /* of that wait, on the node's clock */
  pthread_t thread;
  sem_t resumed, paused;
};

/* Returns true if the node can run a task, or continue one, now. */
bool task_may_run(const struct sim_node *);
void task_start(struct sim_task *, struct sim_node *, void (*run)(struct sim_node *));
void task_create(struct sim_task *, struct sim_node *, void (*run)(struct sim_node *)); /* only task_abort runs it */
/* Runs code that waits for no write. That needs no thread. */
void task_run_directly(struct sim_node *, void (*run)(struct sim_node *));
/* Ends the task, if it is in progress, before its node's engine is closed. */
void task_abort(struct sim_task *);

#endif
