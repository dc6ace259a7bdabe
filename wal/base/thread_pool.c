/* See thread_pool.h. */
#include "wal/base/thread_pool.h"

#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>

#include "wal/base/status.h"
#include "wal/base/thread.h"

#define IDLE_TIMEOUT_NS 2000000000u /* how long an idle worker waits for a job before it exits */
#define RETRY_NS 20000000u          /* delay after a worker could not be started */
#define BACKLOG_WAIT_NS 5000000u    /* how long timed jobs wait for a busy worker before another is used */

struct worker {
  struct worker *next; /* in `idle` or `ended` */
  pthread_t thread;
  pthread_cond_t cond;
  struct thread_pool_job *job; /* assigned while the worker was idle */
};

struct job_list {
  struct thread_pool_job *first, *last;
};

static struct {
  pthread_mutex_t mu; /* guards all fields; never held while a job runs */
  pthread_cond_t timer_cond, moved;
  unsigned members;
  void (*on_thread_start)(void); /* changes only while the pool has no thread */
  bool leaving;                  /* the last user is stopping the threads */
  pthread_t timer;
  uint64_t timer_ns;     /* when the timer thread wakes next; 0: immediately */
  struct job_list timed; /* sorted by time */
  struct job_list ready; /* waiting for a worker */
  unsigned workers;
  unsigned wanted;     /* additional workers to start */
  struct worker *idle; /* a stack, so that the workers that are idle longest time out */
  struct worker *ended;
} pool = {.mu = PTHREAD_MUTEX_INITIALIZER, .timer_cond = PTHREAD_COND_INITIALIZER, .moved = PTHREAD_COND_INITIALIZER};

/* ---- lists; mu held ------------------------------------------------------------------------- */

/* Inserts `j` after `after`, or at the front if `after` is NULL. */
static void list_add(struct job_list *l, struct thread_pool_job *after, struct thread_pool_job *j) {
  j->prev = after;
  j->next = after ? after->next : l->first;
  *(j->next ? &j->next->prev : &l->last) = j;
  *(after ? &after->next : &l->first) = j;
}

static void list_remove(struct job_list *l, struct thread_pool_job *j) {
  *(j->next ? &j->next->prev : &l->last) = j->prev;
  *(j->prev ? &j->prev->next : &l->first) = j->next;
}

static struct thread_pool_job *take_ready(void) {
  struct thread_pool_job *j = pool.ready.first;
  if (!j) return NULL;
  list_remove(&pool.ready, j);
  j->state = JOB_RUNNING;
  return j;
}

static void wake_timer(void) {
  pool.timer_ns = 0;
  pthread_cond_signal(&pool.timer_cond);
}

/* A job scheduled for now goes to the front, because a caller is waiting for it. Timed jobs can wait a little. */
static void make_ready(struct thread_pool_job *j, bool called) {
  j->at_ns = 0;
  j->state = JOB_READY;
  list_add(&pool.ready, called ? NULL : pool.ready.last, j);
}

/* Gives the first ready job, which must exist, to an idle worker. Returns false if all workers are busy. */
static bool wake_idle(void) {
  struct worker *w = pool.idle;
  if (!w) return false;
  pool.idle = w->next;
  w->job = take_ready();
  pthread_cond_signal(&w->cond);
  return true;
}

static void set_time(struct thread_pool_job *j) {
  struct thread_pool_job *after = pool.timed.last;
  while (after && after->at_ns > j->at_ns) after = after->prev;
  list_add(&pool.timed, after, j);
  j->state = JOB_TIMED;
  if (pool.timer_ns > j->at_ns) wake_timer();
}

/* ---- workers -------------------------------------------------------------------------------- */

static uint64_t ns_of(struct timespec t) {
  return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static uint64_t now_ns(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return ns_of(t);
}

static void wait_until(pthread_cond_t *cond, uint64_t ns) {
  const struct timespec t = {.tv_sec = (time_t)(ns / 1000000000u), .tv_nsec = (long)(ns % 1000000000u)};
  pthread_cond_clockwait(cond, &pool.mu, CLOCK_MONOTONIC, &t);
}

/* Requires mu, and releases it temporarily. */
static void run_job(struct thread_pool_job *j) {
  do {
    j->again = false;
    j->at_ns = 0;
    pthread_mutex_unlock(&pool.mu);
    j->run(j->arg);
    pthread_mutex_lock(&pool.mu);
  } while (j->again);
  j->state = JOB_IDLE;
  if (j->cancelled)
    pthread_cond_broadcast(&pool.moved); /* the owner may free the job from here on */
  else if (j->at_ns)
    set_time(j);
}

/* Returns NULL if the worker should exit. Requires mu, and releases it temporarily. */
static struct thread_pool_job *await_job(struct worker *w) {
  const uint64_t until = now_ns() + IDLE_TIMEOUT_NS;
  w->next = pool.idle;
  pool.idle = w;
  while (!w->job && !pool.leaving && now_ns() < until) wait_until(&w->cond, until);
  if (!w->job) {
    struct worker **p = &pool.idle;
    while (*p != w) p = &(*p)->next;
    *p = w->next;
  }
  struct thread_pool_job *j = w->job;
  w->job = NULL;
  return j;
}

static void *worker_main(void *arg) {
  struct worker *w = arg;
  pool.on_thread_start();
  pthread_mutex_lock(&pool.mu);
  struct thread_pool_job *j;
  while ((j = take_ready()) || (j = await_job(w))) run_job(j);
  w->next = pool.ended;
  pool.ended = w;
  wake_timer();
  pthread_mutex_unlock(&pool.mu);
  return NULL;
}

/* ---- the timer thread ----------------------------------------------------------------------- */

/* Requires mu, and releases it temporarily. */
static void join_ended(void) {
  struct worker *w;
  while ((w = pool.ended)) {
    pool.ended = w->next;
    pool.workers--;
    pthread_mutex_unlock(&pool.mu);
    pthread_join(w->thread, NULL);
    pthread_cond_destroy(&w->cond);
    free(w);
    pthread_mutex_lock(&pool.mu);
  }
}

/* Requires mu, and releases it temporarily. */
static bool start_worker(void) {
  struct worker *w = calloc(1, sizeof *w);
  if (!w) return false;
  pthread_cond_init(&w->cond, NULL);
  pool.workers++;
  pthread_mutex_unlock(&pool.mu);
  const bool started = thread_start(&w->thread, worker_main, w, "dw-crew") == DW_OK;
  pthread_mutex_lock(&pool.mu);
  if (started) return true;
  pool.workers--;
  pthread_cond_destroy(&w->cond);
  free(w);
  return false;
}

/* Runs a job in the timer thread, because no worker could be started. Requires mu, and releases it temporarily. */
static bool run_in_timer_thread(void) {
  struct thread_pool_job *j = take_ready();
  if (!j) return false;
  pool.wanted--;
  run_job(j);
  return true;
}

/* Dispatches the jobs that are due, and returns the time of the next check. Many idle engines check their disks at
 * the same time; one worker runs those jobs in sequence unless they take long. Requires mu, and releases it
 * temporarily. */
static uint64_t dispatch_jobs(uint64_t now) {
  for (struct thread_pool_job *j; (j = pool.timed.first) && j->at_ns <= now;) {
    list_remove(&pool.timed, j);
    make_ready(j, false);
  }
  if (pool.ready.first && !pool.wanted && !wake_idle()) pool.wanted = 1;
  while (pool.wanted) {
    if (!start_worker()) return run_in_timer_thread() ? 0 : now + RETRY_NS;
    pool.wanted--;
  }
  if (pool.ready.first) return now + BACKLOG_WAIT_NS;
  return pool.timed.first ? pool.timed.first->at_ns : UINT64_MAX;
}

static void *timer_main(void *arg) {
  (void)arg;
  pool.on_thread_start();
  pthread_mutex_lock(&pool.mu);
  while (!pool.leaving || pool.workers) {
    pool.timer_ns = UINT64_MAX;
    join_ended();
    const uint64_t next = dispatch_jobs(now_ns());
    if (!pool.timer_ns || pool.ended || (pool.leaving && !pool.workers)) continue;
    pool.timer_ns = next;
    if (next == UINT64_MAX)
      pthread_cond_wait(&pool.timer_cond, &pool.mu);
    else
      wait_until(&pool.timer_cond, next);
  }
  pthread_mutex_unlock(&pool.mu);
  return NULL;
}

/* ---- interface ------------------------------------------------------------------------------ */

int thread_pool_acquire(void (*on_thread_start)(void)) {
  int rc = DW_OK;
  pthread_mutex_lock(&pool.mu);
  while (pool.leaving) pthread_cond_wait(&pool.moved, &pool.mu);
  if (!pool.members) {
    pool.on_thread_start = on_thread_start;
    rc = thread_start(&pool.timer, timer_main, NULL, "dw-clock");
  }
  if (rc == DW_OK) pool.members++;
  pthread_mutex_unlock(&pool.mu);
  return rc;
}

void thread_pool_release(void) {
  pthread_mutex_lock(&pool.mu);
  if (--pool.members == 0) {
    pool.leaving = true;
    for (struct worker *w = pool.idle; w; w = w->next) pthread_cond_signal(&w->cond);
    wake_timer();
    pthread_mutex_unlock(&pool.mu);
    pthread_join(pool.timer, NULL);
    (void)malloc_trim(0); /* freed memory lies between live allocations, so only a trim returns it to the system */
    pthread_mutex_lock(&pool.mu);
    pool.leaving = false;
    pthread_cond_broadcast(&pool.moved);
  }
  pthread_mutex_unlock(&pool.mu);
}

void thread_pool_schedule(struct thread_pool_job *j) {
  pthread_mutex_lock(&pool.mu);
  if (j->state == JOB_TIMED) {
    list_remove(&pool.timed, j);
    j->state = JOB_IDLE;
  }
  if (j->state == JOB_RUNNING) {
    j->again = !j->cancelled;
  } else if (j->state == JOB_IDLE && !j->cancelled) {
    make_ready(j, true);
    if (!wake_idle()) {
      pool.wanted++;
      wake_timer();
    }
  }
  pthread_mutex_unlock(&pool.mu);
}

void thread_pool_schedule_at(struct thread_pool_job *j, struct env *env, uint64_t until_ns) {
  if (until_ns == UINT64_MAX) return;
  const uint64_t at = ns_of(env_wake_at(env, until_ns));
  pthread_mutex_lock(&pool.mu);
  if (!j->cancelled && (!j->at_ns || at < j->at_ns)) {
    if (j->state == JOB_TIMED) list_remove(&pool.timed, j);
    j->at_ns = at;
    if (j->state == JOB_TIMED || j->state == JOB_IDLE) set_time(j); /* a running job is queued when it returns */
  }
  pthread_mutex_unlock(&pool.mu);
}

void thread_pool_cancel(struct thread_pool_job *j) {
  pthread_mutex_lock(&pool.mu);
  j->cancelled = true;
  j->again = false;
  if (j->state == JOB_TIMED) list_remove(&pool.timed, j);
  if (j->state == JOB_READY) list_remove(&pool.ready, j);
  if (j->state != JOB_RUNNING) j->state = JOB_IDLE;
  while (j->state == JOB_RUNNING) pthread_cond_wait(&pool.moved, &pool.mu);
  pthread_mutex_unlock(&pool.mu);
}
