/* See thread.h. */
#include "wal/base/thread.h"

#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "wal/base/status.h"

struct start {
  void *(*run)(void *);
  void *arg;
  char name[THREAD_NAME_BYTES];
};

static void *begin(void *arg) {
  struct start s = *(struct start *)arg;
  free(arg);
  pthread_setname_np(pthread_self(), s.name);
  return s.run(s.arg);
}

void signals_block(sigset_t *before) {
  const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGSYS};
  sigset_t all;
  sigfillset(&all);
  for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) sigdelset(&all, faults[i]);
  pthread_sigmask(SIG_BLOCK, &all, before);
}

void signals_restore(const sigset_t *before) {
  pthread_sigmask(SIG_SETMASK, before, NULL);
}

int thread_start(pthread_t *thread, void *(*run)(void *), void *arg, const char *name) {
  struct start *s = malloc(sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  *s = (struct start){.run = run, .arg = arg};
  snprintf(s->name, sizeof s->name, "%s", name);
  sigset_t before;
  signals_block(&before);
  int err = pthread_create(thread, NULL, begin, s);
  signals_restore(&before);
  if (!err) return DW_OK;
  free(s);
  char reason[128];
  return dw_fail(DW_NO_MEMORY,
                 "cannot start thread %s: the thread limit was reached (ulimit -u, pids.max), or there is no memory "
                 "for its stack: %s",
                 name, strerror_r(err, reason, sizeof reason));
}

/* ---- checking that threads can be started ---------------------------------------------------- */

#define PROBE_MAX_THREADS 8
#define YIELDS_MAX 10000 /* limits the wait for the kernel to stop counting a joined thread */

struct probe {
  pthread_mutex_t mu;
  pthread_cond_t over_cond;
  bool over;
};

struct probe_thread {
  struct probe *probe;
  pthread_t thread;
  pid_t id;
};

static void *probe_main(void *arg) {
  struct probe_thread *m = arg;
  m->id = gettid();
  pthread_mutex_lock(&m->probe->mu);
  while (!m->probe->over) pthread_cond_wait(&m->probe->over_cond, &m->probe->mu);
  pthread_mutex_unlock(&m->probe->mu);
  return NULL;
}

int threads_available(unsigned n) {
  struct probe probe = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, false};
  struct probe_thread members[PROBE_MAX_THREADS] = {0};
  unsigned there = 0;
  int rc = DW_OK;
  while (there < n && there < PROBE_MAX_THREADS && rc == DW_OK) {
    members[there].probe = &probe;
    rc = thread_start(&members[there].thread, probe_main, &members[there], "dw-store");
    if (rc == DW_OK) there++;
  }
  pthread_mutex_lock(&probe.mu);
  probe.over = true;
  pthread_cond_broadcast(&probe.over_cond);
  pthread_mutex_unlock(&probe.mu);
  for (unsigned i = 0; i < there; i++) {
    pthread_join(members[i].thread, NULL);
    for (int y = 0; y < YIELDS_MAX && tgkill(getpid(), members[i].id, 0) == 0; y++) sched_yield();
  }
  pthread_cond_destroy(&probe.over_cond);
  pthread_mutex_destroy(&probe.mu);
  return rc;
}

uint64_t thread_cpu_ns(void) {
  struct timespec t;
  return clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t) ? 0 : (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}
