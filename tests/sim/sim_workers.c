/* Runs the workers of long writes as tasks, after random delays. The linker redirects thread_pool_schedule here. */
#include "engine/commit/pipeline.h"
#include "engine/conditional/conditional_write_state.h"
#include "tests/sim/sim_task.h"

/* A slot is free before its last task has returned, but no other event runs in between. */
static struct worker {
  struct sim_node *node; /* NULL if the worker is idle */
  struct thread_pool_job *job;
  struct sim_task task;
} workers[SIM_NODES * LONG_WRITES_MAX], *starting;
static struct world *world;

void workers_start(struct world *w) {
  world = w;
}

static void run(struct sim_node *n) {
  struct worker *worker = starting;
  (void)n;
  worker->job->run(worker->job->arg);
  worker->node = NULL;
}

static void start_event(struct world *w, struct sim_node *n, void *arg) {
  starting = arg;
  if (task_may_run(n))
    task_start(&starting->task, n, run);
  else
    world_at(w, w->now + 10 * MS, n, start_event, arg);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
void __real_thread_pool_schedule(struct thread_pool_job *);
void __wrap_thread_pool_schedule(struct thread_pool_job *);

void __wrap_thread_pool_schedule(struct thread_pool_job *job) {
  for (unsigned i = 0; world && i < world->plan.nodes * LONG_WRITES_MAX; i++) {
    struct sim_node *n = &world->node[i / LONG_WRITES_MAX];
    if (!n->e || job != &n->e->conditional_writes->long_writes.slots[i % LONG_WRITES_MAX].job) continue;
    workers[i] = (struct worker){.node = n, .job = job};
    world_at(world, world->now + rng_skewed(&world->r_collections, 20000, 50 * MS), n, start_event, &workers[i]);
    return;
  }
  __real_thread_pool_schedule(job);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

void workers_node_gone(struct sim_node *n) {
  for (struct worker *worker = workers; worker < workers + sizeof workers / sizeof *workers; worker++) {
    if (worker->node != n) continue;
    dw_stop(n->e);
    engine_lock(n->e);
    pipeline_deliver(n->e); /* as a background thread does, so that a staged commit gets its answer */
    engine_unlock(n->e);
    starting = worker;
    if (!worker->task.node) task_create(&worker->task, n, run);
    task_abort(&worker->task);
  }
}
