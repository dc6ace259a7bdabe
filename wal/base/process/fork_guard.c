/* See fork_guard.h. */
#include "wal/base/process/fork_guard.h"

#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>
#include <unistd.h>

atomic_uint fork_guard_count;

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER; /* held while the process forks */
static int *fds;                                       /* guarded by mu */
static size_t count, capacity;                         /* guarded by mu */

static void prepare(void) {
  pthread_mutex_lock(&mu);
}
static void in_parent(void) {
  pthread_mutex_unlock(&mu);
}
static void in_child(void) {
  atomic_fetch_add(&fork_guard_count, 1);
  while (count) close(fds[--count]);
  pthread_mutex_unlock(&mu);
}

static void watch(void) {
  pthread_atfork(prepare, in_parent, in_child);
}

void fork_guard_lock(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, watch);
  pthread_mutex_lock(&mu);
}

void fork_guard_unlock(void) {
  pthread_mutex_unlock(&mu);
}

void fork_guard_add_fd(int fd) {
  fork_guard_lock();
  if (count == capacity) {
    int *more = realloc(fds, (capacity + 16) * sizeof *fds);
    if (more) fds = more, capacity += 16;
  }
  if (count < capacity) fds[count++] = fd;
  fork_guard_unlock();
}

void fork_guard_remove_fd(int fd) {
  fork_guard_lock();
  size_t i = 0;
  while (i < count && fds[i] != fd) i++;
  if (i < count) fds[i] = fds[--count];
  fork_guard_unlock();
}
