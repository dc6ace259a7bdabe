/* See thread_pool.h. */
#include "wal/base/thread_pool.h"

#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>

#include "wal/base/status.h"
#include "wal/base/thread.h"

#define STAYS_NS 2000000000u /* how long an idle worker waits for a job before it exits */
#define RETRY_NS 20000000u   /* delay after a worker could not be started */
#define PATIENCE_NS 5000000u /* how long timed jobs wait for a busy worker before another is used */

struct worker {
  struct worker *next; /* in `idle` or `ended` */
  pthread_t thread;
  pthread_cond_t cond;
  struct crew_job *job; /* assigned while the worker was idle */
};

struct job_list {
  struct crew_job *first, *last;
};

static struct {
  pthread_mutex_t mu; /* guards all fields; never held while a job runs */
  pthread_cond_t clock_cond, moved;
  unsigned members;
  void (*on_thread_start)(void); /* changes only while the pool has no thread */
  bool leaving;                  /* the last user is stopping the threads */
  pthread_t clock;
  uint64_t clock_ns;     /* when the timer thread wakes next; 0: immediately */
  struct job_list timed; /* sorted by time */
  struct job_list ready; /* waiting for a worker */
  unsigned workers;
  unsigned wanted;     /* additional workers to start */
  struct worker *idle; /* a stack, so that the workers that are idle longest time out */
  struct worker *ended;
} crew = {.mu = PTHREAD_MUTEX_INITIALIZER, .clock_cond = PTHREAD_COND_INITIALIZER, .moved = PTHREAD_COND_INITIALIZER};

/* ---- lists; mu held ------------------------------------------------------------------------- */

/* Inserts `j` after `after`, or at the front if `after` is NULL. */
static void list_add(struct job_list *l, struct crew_job *after, struct crew_job *j) {
  j->prev = after;
  j->next = after ? after->next : l->first;
  *(j->next ? &j->next->prev : &l->last) = j;
  *(after ? &after->next : &l->first) = j;
}

static void list_remove(struct job_list *l, struct crew_job *j) {
  *(j->next ? &j->next->prev : &l->last) = j->prev;
  *(j->prev ? &j->prev->next : &l->first) = j->next;
}

static struct crew_job *take_ready(void) {
  struct crew_job *j = crew.ready.first;
  if (!j) return NULL;
  list_remove(&crew.ready, j);
  j->state = JOB_RUNS;
  return j;
}

static void wake_clock(void) {
  crew.clock_ns = 0;
  pthread_cond_signal(&crew.clock_cond);
}

/* A job scheduled for now goes to the front, because a caller is waiting for it. Timed jobs can wait a little. */
static void make_ready(struct crew_job *j, bool called) {
  j->at_ns = 0;
  j->state = JOB_READY;
  list_add(&crew.ready, called ? NULL : crew.ready.last, j);
}

/* Gives the first ready job, which must exist, to an idle worker. Returns false if all workers are busy. */
static bool wake_idle(void) {
  struct worker *w = crew.idle;
  if (!w) return false;
  crew.idle = w->next;
  w->job = take_ready();
  pthread_cond_signal(&w->cond);
  return true;
}

static void set_time(struct crew_job *j) {
  struct crew_job *after = crew.timed.last;
  while (after && after->at_ns > j->at_ns) after = after->prev;
  list_add(&crew.timed, after, j);
  j->state = JOB_TIMED;
  if (crew.clock_ns > j->at_ns) wake_clock();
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
  pthread_cond_clockwait(cond, &crew.mu, CLOCK_MONOTONIC, &t);
}

/* Requires mu, and releases it temporarily. */
static void run_job(struct crew_job *j) {
  do {
    j->again = false;
    j->at_ns = 0;
    pthread_mutex_unlock(&crew.mu);
    j->run(j->arg);
    pthread_mutex_lock(&crew.mu);
  } while (j->again);
  j->state = JOB_RESTS;
  if (j->dismissed)
    pthread_cond_broadcast(&crew.moved); /* the owner may free the job from here on */
  else if (j->at_ns)
    set_time(j);
}

/* Returns NULL if the worker should exit. Requires mu, and releases it temporarily. */
static struct crew_job *await_job(struct worker *w) {
  const uint64_t until = now_ns() + STAYS_NS;
  w->next = crew.idle;
  crew.idle = w;
  while (!w->job && !crew.leaving && now_ns() < until) wait_until(&w->cond, until);
  if (!w->job) {
    struct worker **p = &crew.idle;
    while (*p != w) p = &(*p)->next;
    *p = w->next;
  }
  struct crew_job *j = w->job;
  w->job = NULL;
  return j;
}

static void *worker_main(void *arg) {
  struct worker *w = arg;
  crew.on_thread_start();
  pthread_mutex_lock(&crew.mu);
  struct crew_job *j;
  while ((j = take_ready()) || (j = await_job(w))) run_job(j);
  w->next = crew.ended;
  crew.ended = w;
  wake_clock();
  pthread_mutex_unlock(&crew.mu);
  return NULL;
}

/* ---- the timer thread ----------------------------------------------------------------------- */

/* Requires mu, and releases it temporarily. */
static void join_ended(void) {
  struct worker *w;
  while ((w = crew.ended)) {
    crew.ended = w->next;
    crew.workers--;
    pthread_mutex_unlock(&crew.mu);
    pthread_join(w->thread, NULL);
    pthread_cond_destroy(&w->cond);
    free(w);
    pthread_mutex_lock(&crew.mu);
  }
}

/* Requires mu, and releases it temporarily. */
static bool start_worker(void) {
  struct worker *w = calloc(1, sizeof *w);
  if (!w) return false;
  pthread_cond_init(&w->cond, NULL);
  crew.workers++;
  pthread_mutex_unlock(&crew.mu);
  const bool started = thread_start(&w->thread, worker_main, w, "dw-crew") == DW_OK;
  pthread_mutex_lock(&crew.mu);
  if (started) return true;
  crew.workers--;
  pthread_cond_destroy(&w->cond);
  free(w);
  return false;
}

/* Runs a job in the timer thread, because no worker could be started. Requires mu, and releases it temporarily. */
static bool help(void) {
  struct crew_job *j = take_ready();
  if (!j) return false;
  crew.wanted--;
  run_job(j);
  return true;
}

/* Dispatches the jobs that are due, and returns the time of the next check. Many idle engines check their disks at
 * the same time; one worker runs those jobs in sequence unless they take long. Requires mu, and releases it
 * temporarily. */
static uint64_t look_at_jobs(uint64_t now) {
  for (struct crew_job *j; (j = crew.timed.first) && j->at_ns <= now;) {
    list_remove(&crew.timed, j);
    make_ready(j, false);
  }
  if (crew.ready.first && !crew.wanted && !wake_idle()) crew.wanted = 1;
  while (crew.wanted) {
    if (!start_worker()) return help() ? 0 : now + RETRY_NS;
    crew.wanted--;
  }
  if (crew.ready.first) return now + PATIENCE_NS;
  return crew.timed.first ? crew.timed.first->at_ns : UINT64_MAX;
}

static void *clock_main(void *arg) {
  (void)arg;
  crew.on_thread_start();
  pthread_mutex_lock(&crew.mu);
  while (!crew.leaving || crew.workers) {
    crew.clock_ns = UINT64_MAX;
    join_ended();
    const uint64_t next = look_at_jobs(now_ns());
    if (!crew.clock_ns || crew.ended || (crew.leaving && !crew.workers)) continue;
    crew.clock_ns = next;
    if (next == UINT64_MAX)
      pthread_cond_wait(&crew.clock_cond, &crew.mu);
    else
      wait_until(&crew.clock_cond, next);
  }
  pthread_mutex_unlock(&crew.mu);
  return NULL;
}

/* ---- interface ------------------------------------------------------------------------------ */

int crew_join(void (*on_thread_start)(void)) {
  int rc = DW_OK;
  pthread_mutex_lock(&crew.mu);
  while (crew.leaving) pthread_cond_wait(&crew.moved, &crew.mu);
  if (!crew.members) {
    crew.on_thread_start = on_thread_start;
    rc = thread_start(&crew.clock, clock_main, NULL, "dw-clock");
  }
  if (rc == DW_OK) crew.members++;
  pthread_mutex_unlock(&crew.mu);
  return rc;
}

void crew_leave(void) {
  pthread_mutex_lock(&crew.mu);
  if (--crew.members == 0) {
    crew.leaving = true;
    for (struct worker *w = crew.idle; w; w = w->next) pthread_cond_signal(&w->cond);
    wake_clock();
    pthread_mutex_unlock(&crew.mu);
    pthread_join(crew.clock, NULL);
    (void)malloc_trim(0); /* freed memory lies between live allocations, so only a trim returns it to the system */
    pthread_mutex_lock(&crew.mu);
    crew.leaving = false;
    pthread_cond_broadcast(&crew.moved);
  }
  pthread_mutex_unlock(&crew.mu);
}

void crew_call(struct crew_job *j) {
  pthread_mutex_lock(&crew.mu);
  if (j->state == JOB_TIMED) {
    list_remove(&crew.timed, j);
    j->state = JOB_RESTS;
  }
  if (j->state == JOB_RUNS) {
    j->again = !j->dismissed;
  } else if (j->state == JOB_RESTS && !j->dismissed) {
    make_ready(j, true);
    if (!wake_idle()) {
      crew.wanted++;
      wake_clock();
    }
  }
  pthread_mutex_unlock(&crew.mu);
}

void crew_call_at(struct crew_job *j, struct env *env, uint64_t until_ns) {
  if (until_ns == UINT64_MAX) return;
  const uint64_t at = ns_of(env_wake_at(env, until_ns));
  pthread_mutex_lock(&crew.mu);
  if (!j->dismissed && (!j->at_ns || at < j->at_ns)) {
    if (j->state == JOB_TIMED) list_remove(&crew.timed, j);
    j->at_ns = at;
    if (j->state == JOB_TIMED || j->state == JOB_RESTS) set_time(j); /* a running job is queued when it returns */
  }
  pthread_mutex_unlock(&crew.mu);
}

void crew_dismiss(struct crew_job *j) {
  pthread_mutex_lock(&crew.mu);
  j->dismissed = true;
  j->again = false;
  if (j->state == JOB_TIMED) list_remove(&crew.timed, j);
  if (j->state == JOB_READY) list_remove(&crew.ready, j);
  if (j->state != JOB_RUNS) j->state = JOB_RESTS;
  while (j->state == JOB_RUNS) pthread_cond_wait(&crew.moved, &crew.mu);
  pthread_mutex_unlock(&crew.mu);
}
