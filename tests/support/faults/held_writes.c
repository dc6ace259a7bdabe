#include "tests/support/faults/held_writes.h"

#include <pthread.h>

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t cond = PTHREAD_COND_INITIALIZER;
static bool hold;
static int inside, pass; /* how many may go on although writes are held */

void pass_when_free(void) {
  pthread_mutex_lock(&mu);
  inside++;
  pthread_cond_broadcast(&cond);
  while (hold && !pass) pthread_cond_wait(&cond, &mu);
  if (pass) pass--;
  inside--;
  pthread_cond_broadcast(&cond);
  pthread_mutex_unlock(&mu);
}

static int held_pwritev(struct env_file *f, uint64_t off, const struct iovec *iov, int n) {
  pass_when_free();
  return env_posix()->ops->pwritev(f, off, iov, n);
}

struct env *held_env(void) {
  static struct env_ops ops;
  static struct env env = {&ops};
  ops = *env_posix()->ops;
  ops.pwritev = held_pwritev;
  hold = false;
  pass = 0;
  return &env;
}

void hold_writes(bool yes) {
  pthread_mutex_lock(&mu);
  hold = yes;
  pthread_cond_broadcast(&cond);
  pthread_mutex_unlock(&mu);
}

void await_held(void) {
  pthread_mutex_lock(&mu);
  while (!inside) pthread_cond_wait(&cond, &mu);
  pthread_mutex_unlock(&mu);
}

void let_one_through(void) {
  pthread_mutex_lock(&mu);
  pass = 1;
  pthread_cond_broadcast(&cond);
  while (pass) pthread_cond_wait(&cond, &mu);
  pthread_mutex_unlock(&mu);
}
