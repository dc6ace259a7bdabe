/* See sim_task.h. The linker redirects three production functions to this file (tests/sim/CMakeLists.txt). */
#include "tests/sim/sim_task.h"

#include "engine/commit/request.h"
#include "engine/core/internal.h"
#include "tests/sim/sim_fiber.h"
#include "wal/base/thread_pool.h"

static _Thread_local struct sim_task *current;

static void await(sem_t *semaphore) {
  while (sem_wait(semaphore)) continue;
}

static bool is_signalled(struct write_request *r) {
  return atomic_load(&r->signal) != SIGNAL_NONE;
}

static void pause_task(struct sim_task *t, struct write_request *r, uint64_t deadline_ns) {
  t->waits = true;
  t->request = r;
  t->deadline_ns = deadline_ns;
  sem_post(&t->paused);
  await(&t->resumed);
  t->waits = false;
  t->request = NULL;
}

static bool can_pause(void) {
  return current || fiber_is_running();
}

static void pause_caller(struct write_request *r, uint64_t deadline_ns) {
  if (current)
    pause_task(current, r, deadline_ns);
  else
    fiber_pause();
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
bool __real_request_wait(struct env *, struct write_request *, bool soon, uint64_t deadline_ns);
bool __wrap_request_wait(struct env *, struct write_request *, bool soon, uint64_t deadline_ns);
bool __real_pipeline_wait_moved(dw_engine *, uint64_t until_ns);
bool __wrap_pipeline_wait_moved(dw_engine *, uint64_t until_ns);
void __wrap_thread_pool_schedule_at(struct thread_pool_job *, struct env *, uint64_t until_ns);

bool __wrap_request_wait(struct env *env, struct write_request *r, bool soon, uint64_t deadline_ns) {
  if (can_pause() && !is_signalled(r)) {
    pause_caller(r, deadline_ns);
    if (!is_signalled(r)) return false;
  }
  return __real_request_wait(env, r, soon, deadline_ns);
}

/* The task continues at each poll, which its caller takes for a spurious wakeup. */
bool __wrap_pipeline_wait_moved(dw_engine *e, uint64_t until_ns) {
  if (!can_pause()) return __real_pipeline_wait_moved(e, until_ns);
  pthread_mutex_unlock(&e->mu);
  pause_caller(NULL, until_ns);
  pthread_mutex_lock(&e->mu);
  return engine_now_ns(e) < until_ns;
}

/* There is no thread pool: the simulator decides when a job runs. */
void __wrap_thread_pool_schedule_at(struct thread_pool_job *job, struct env *env, uint64_t until_ns) {
  (void)job, (void)env, (void)until_ns;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

bool task_may_run(const struct sim_node *n) {
  return node_up(n) && !n->on_stack && n->stall_ns <= n->w->now;
}

static void enter(struct sim_node *n) {
  n->in_engine = true;
  n->on_stack++;
}

static void leave(struct sim_node *n) {
  n->on_stack--;
  n->in_engine = false;
  check_node(n->w, n);
  node_kick(n->w, n);
}

void task_run_directly(struct sim_node *n, void (*run)(struct sim_node *)) {
  enter(n);
  run(n);
  leave(n);
}

static void *task_main(void *arg) {
  struct sim_task *t = current = arg;
  await(&t->resumed);
  t->run(t->node);
  sem_post(&t->paused);
  return NULL;
}

static void resume(struct sim_task *t) {
  struct sim_node *n = t->node;
  enter(n);
  sem_post(&t->resumed);
  await(&t->paused);
  if (!t->waits) {
    pthread_join(t->thread, NULL);
    sem_destroy(&t->resumed);
    sem_destroy(&t->paused);
    t->node = NULL;
  }
  leave(n);
}

static void poll_event(struct world *w, struct sim_node *n, void *arg) {
  struct sim_task *t = arg;
  if (task_may_run(n) && (!t->request || is_signalled(t->request) || node_mono(n) >= t->deadline_ns)) resume(t);
  if (t->node) world_at(w, w->now + rng_skewed(&w->r_sched, 20000, 20 * MS), n, poll_event, t);
}

void task_create(struct sim_task *t, struct sim_node *n, void (*run)(struct sim_node *)) {
  *t = (struct sim_task){.node = n, .run = run};
  sem_init(&t->resumed, 0, 0);
  sem_init(&t->paused, 0, 0);
  if (pthread_create(&t->thread, NULL, task_main, t)) world_violation(n->w, n, "simulator", "cannot start a thread");
}

void task_start(struct sim_task *t, struct sim_node *n, void (*run)(struct sim_node *)) {
  task_create(t, n, run);
  poll_event(n->w, n, t);
}

void task_abort(struct sim_task *t) {
  struct sim_node *n = t->node;
  if (!n) return;
  dw_stop(n->e);
  resume(t);
  if (t->node) world_violation(n->w, n, "every write is answered", "a call still waits after dw_stop");
}
