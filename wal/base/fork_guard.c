/* See fork_guard.h. */
#include "wal/base/fork_guard.h"

#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>
#include <unistd.h>

atomic_uint forked_times;

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER; /* held while the process forks */
static int *fds;                                       /* guarded by mu */
static size_t count, room;                             /* guarded by mu */

static void prepare(void) {
  pthread_mutex_lock(&mu);
}
static void in_parent(void) {
  pthread_mutex_unlock(&mu);
}
static void in_child(void) {
  atomic_fetch_add(&forked_times, 1);
  while (count) close(fds[--count]);
  pthread_mutex_unlock(&mu);
}

static void watch(void) {
  pthread_atfork(prepare, in_parent, in_child);
}

void forked_lock(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, watch);
  pthread_mutex_lock(&mu);
}

void forked_unlock(void) {
  pthread_mutex_unlock(&mu);
}

void forked_close(int fd) {
  forked_lock();
  if (count == room) {
    int *more = realloc(fds, (room + 16) * sizeof *fds);
    if (more) fds = more, room += 16;
  }
  if (count < room) fds[count++] = fd;
  forked_unlock();
}

void forked_keep(int fd) {
  forked_lock();
  size_t i = 0;
  while (i < count && fds[i] != fd) i++;
  if (i < count) fds[i] = fds[--count];
  forked_unlock();
}
