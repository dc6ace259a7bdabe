/* See io_pool.h.
 *
 * A read from the kernel's page cache takes about 15 microseconds of CPU time, and waking a thread costs a third of
 * that. Such reads are best done by few threads, in batches. A read from a disk takes up to milliseconds and hardly any
 * CPU time, so it needs many threads. The pool therefore measures how long reads take, and lets as many threads read as
 * keep the CPUs busy. A thread wakes another one only if keys are still queued and that limit allows it.
 *
 * The measurement is known only when a read ends. A monitor thread covers the time before that: if keys or results wait
 * and no read has started for STALL_NS, it doubles the limit and delivers the results. */
#include "replication/server/resp/io/io_pool.h"

#include <sched.h>
#include <stdlib.h>
#include <sys/resource.h>

#include "engine/read/prefetch.h"
#include "engine/store/store.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/env.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define CPU_READ_NS 25000u /* the CPU time of a read, generously estimated */
#define STALL_NS 1000000u
#define SLOWEST_NS ((uint64_t)2 * IO_THREADS * CPU_READ_NS) /* longer reads count as this long */
#define MEAN_READS 16u                                      /* about this many recent reads make up the mean */
#define RESULT_BATCH 16u  /* while reads are fast, this many finished requests share one wake-up of the loops */
#define BACKLOG_READS 32u /* while reads are fast, a thread joins only if more are queued per running thread */
#define LINGER_YIELDS 40u
#define TURN_READS 16u /* a request goes to the end of the queue after this many reads */

struct io_pool {
  pthread_mutex_t mu; /* guards all fields */
  pthread_cond_t wake_reader, wake_monitor;
  struct work_list queue;    /* requests with entries that no thread has taken */
  struct work_list done;     /* finished requests that their loops have not been given yet */
  uint64_t submitted, taken; /* numbers of entries */
  uint64_t mean_ns;          /* the moving average of a read's duration */
  unsigned cpus;
  unsigned thread_count, idle; /* `idle` excludes the threads that `wakeups` counts */
  unsigned wakeups;            /* threads that were signalled and have not run yet */
  bool starting;               /* a thread was woken or started, and has not looked at the queue yet */
  bool has_monitor, monitor_sleeps, stop;
  pthread_t threads[IO_THREADS], monitor;
};

static bool reads_are_fast(const struct io_pool *p) {
  return p->mean_ns < 2 * CPU_READ_NS;
}

static unsigned thread_limit(const struct io_pool *p) {
  return p->cpus * (reads_are_fast(p) ? 1 : (unsigned)(p->mean_ns / CPU_READ_NS));
}

static void deliver(struct io_pool *p) {
  if (p->done.head) work_all_done(&p->done);
}

static void *reader(void *arg);

/* Adds a thread if there is work for it. Threads join one at a time, because the queue may be empty by then. If no
 * thread can be started, the existing ones do the work. */
static void add_reader(struct io_pool *p) {
  if (!p->queue.head || p->starting || p->thread_count - p->idle >= thread_limit(p)) return;
  if (reads_are_fast(p) && p->submitted - p->taken <= (uint64_t)BACKLOG_READS * (p->thread_count - p->idle)) return;
  if (p->idle) {
    p->idle--;
    p->wakeups++;
    p->starting = true;
    pthread_cond_signal(&p->wake_reader);
  } else if (p->thread_count < IO_THREADS && thread_start(&p->threads[p->thread_count], reader, p, "dw-io") == DW_OK) {
    p->thread_count++;
    p->starting = true;
  }
}

/* Keys that were only found by looking ahead are not worth reading if their values cannot be kept. */
static bool is_wanted(const struct io_request *r, size_t index) {
  if (atomic_load_explicit(&r->w.cancel, memory_order_relaxed)) return false;
  return index < r->required || (atomic_load_explicit(&r->set->bytes, memory_order_relaxed) < r->set->max_bytes / 2 &&
                                 !budget_is_used_up(&r->w.l->s->memory));
}

/* Returns true if this thread has slept since the last call. A read that was slow without sleeping has only lost its
 * CPU, and more threads do not help with that. */
static bool has_slept(void) {
  static _Thread_local long seen;
  struct rusage usage;
  if (getrusage(RUSAGE_THREAD, &usage)) return true;
  const bool slept = usage.ru_nvcsw != seen;
  seen = usage.ru_nvcsw;
  return slept;
}

static uint64_t capped(uint64_t ns) {
  return ns < SLOWEST_NS ? ns : SLOWEST_NS;
}

/* Reads the first entry in the queue. Releases mu meanwhile. */
static void read_one(struct io_pool *p) {
  struct io_request *r = (struct io_request *)p->queue.head;
  struct prefetch_entry *entry = r->next_entry;
  const bool wanted = is_wanted(r, r->taken++);
  p->taken++;
  r->next_entry = entry->next;
  if (!r->next_entry || r->taken % TURN_READS == 0) {
    work_list_pop(&p->queue);
    if (r->next_entry) work_list_push(&p->queue, &r->w);
  }
  if (wanted) {
    add_reader(p);
    pthread_mutex_unlock(&p->mu);
    const uint64_t begun_ns = server_now_ns();
    (void)prefetch_load(r->w.e, r->set, entry);
    const uint64_t ns = server_now_ns() - begun_ns;
    const bool counts = ns < 2 * CPU_READ_NS || has_slept();
    pthread_mutex_lock(&p->mu);
    if (counts) p->mean_ns = (p->mean_ns * (MEAN_READS - 1) + capped(ns)) / MEAN_READS;
  }
  if (!--r->unfinished) work_list_push(&p->done, &r->w);
  if (!p->queue.head || p->done.count >= RESULT_BATCH || !reads_are_fast(p) || !p->has_monitor) deliver(p);
}

/* Under load the next request is microseconds away, and waking a thread costs more than waiting for it. So after
 * several reads in a row, the last running thread offers its CPU to others a few times before it sleeps. Releases mu
 * meanwhile. */
static bool more_arrives(struct io_pool *p, uint64_t reads) {
  const unsigned yields = reads > 1 ? LINGER_YIELDS : 0;
  for (unsigned i = 0; i < yields && !p->queue.head && reads_are_fast(p) && p->thread_count - p->idle == 1; i++) {
    pthread_mutex_unlock(&p->mu);
    sched_yield();
    pthread_mutex_lock(&p->mu);
  }
  return p->queue.head && p->thread_count - p->idle <= thread_limit(p);
}

static void *reader(void *arg) {
  struct io_pool *p = arg;
  store_thread_uncounted();
  pthread_mutex_lock(&p->mu);
  while (!p->stop) {
    const uint64_t taken_before = p->taken;
    p->starting = false;
    do {
      while (p->queue.head && p->thread_count - p->idle <= thread_limit(p)) read_one(p);
      deliver(p);
    } while (more_arrives(p, p->taken - taken_before));
    p->idle++;
    while (!p->wakeups && !p->stop) pthread_cond_wait(&p->wake_reader, &p->mu);
    if (p->wakeups) p->wakeups--;
    (void)has_slept(); /* that sleep was not part of a read */
  }
  pthread_mutex_unlock(&p->mu);
  return NULL;
}

static void *monitor(void *arg) {
  struct io_pool *p = arg;
  pthread_mutex_lock(&p->mu);
  while (!p->stop) {
    const uint64_t taken = p->taken, until_ns = server_now_ns() + STALL_NS;
    while (!p->stop && env_cond_wait(env_posix(), &p->wake_monitor, &p->mu, until_ns)) continue;
    if (p->taken != taken) continue;
    deliver(p);
    if (p->queue.head && !p->starting) p->mean_ns = capped(2 * (reads_are_fast(p) ? CPU_READ_NS : p->mean_ns));
    add_reader(p);
    p->monitor_sleeps = !p->queue.head;
    while (p->monitor_sleeps && !p->stop) pthread_cond_wait(&p->wake_monitor, &p->mu);
  }
  pthread_mutex_unlock(&p->mu);
  return NULL;
}

void io_pool_submit(struct io_pool *p, struct work_list *requests) {
  pthread_mutex_lock(&p->mu);
  for (struct work *w; (w = work_list_pop(requests));) {
    p->submitted += ((struct io_request *)w)->unfinished;
    work_list_push(&p->queue, w);
  }
  add_reader(p);
  if (!p->has_monitor && p->thread_count)
    p->has_monitor = thread_start(&p->monitor, monitor, p, "dw-io-monitor") == DW_OK;
  if (p->monitor_sleeps) pthread_cond_signal(&p->wake_monitor);
  p->monitor_sleeps = false;
  while (!p->thread_count && p->queue.head) read_one(p);
  pthread_mutex_unlock(&p->mu);
}

uint64_t io_pool_reads(struct io_pool *p) {
  pthread_mutex_lock(&p->mu);
  const uint64_t n = p->submitted;
  pthread_mutex_unlock(&p->mu);
  return n;
}

int io_pool_create(unsigned cpus, struct io_pool **out) {
  struct io_pool *p = calloc(1, sizeof *p);
  if (!p) return dw_fail_nomem(sizeof *p);
  pthread_mutex_init(&p->mu, NULL);
  pthread_cond_init(&p->wake_reader, NULL);
  pthread_cond_init(&p->wake_monitor, NULL);
  p->queue.tail = &p->queue.head;
  p->done.tail = &p->done.head;
  p->cpus = cpus;
  *out = p;
  return DW_OK;
}

void io_pool_free(struct io_pool *p) {
  if (!p) return;
  pthread_mutex_lock(&p->mu);
  p->stop = true;
  pthread_cond_broadcast(&p->wake_reader);
  pthread_cond_signal(&p->wake_monitor);
  pthread_mutex_unlock(&p->mu);
  for (unsigned i = 0; i < p->thread_count; i++) pthread_join(p->threads[i], NULL);
  if (p->has_monitor) pthread_join(p->monitor, NULL);
  pthread_cond_destroy(&p->wake_reader);
  pthread_cond_destroy(&p->wake_monitor);
  pthread_mutex_destroy(&p->mu);
  free(p);
}
