/* libdwstalls.so, for LD_PRELOAD: stalls each thread at random moments, as a busy machine does, so that a test's wrong
 * assumption about the order of events shows. A stall lasts up to $DW_STALL_MS. A thread loses about a ninth of its
 * time. A thread that starts another always stalls, so that the new one runs first. */
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tests/preload/real.h"

static uint64_t longest_us;
static _Thread_local __attribute__((tls_model("initial-exec"))) struct {
  uint64_t random, next_us;
  bool is_inside; /* another preloaded library may take a lock to read the clock */
} thread;

__attribute__((constructor)) static void read_setting(void) {
  const char *ms = getenv("DW_STALL_MS");
  longest_us = ms ? strtoull(ms, NULL, 10) * 1000 : 0;
}

static uint64_t now_us(void) {
  struct timespec now;
  thread.is_inside = true;
  clock_gettime(CLOCK_MONOTONIC_RAW, &now); /* no test controls this one */
  thread.is_inside = false;
  return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static void stall(uint64_t us) {
  const int error = errno;
  syscall(SYS_nanosleep, &(struct timespec){(time_t)(us / 1000000), (long)(us % 1000000 * 1000)}, NULL);
  errno = error;
}

static void maybe_stall(void) {
  if (!longest_us || thread.is_inside) return;
  if (!thread.random) thread.random = now_us() ^ (uintptr_t)&thread;
  thread.random = thread.random * 6364136223846793005u + 1442695040888963407u;
  if (thread.random >> 60 || now_us() < thread.next_us) return;
  const uint64_t us = longest_us >> (thread.random >> 57 & 7);
  thread.next_us = now_us() + 8 * us;
  stall(us);
}

static int stalled(int result) {
  maybe_stall();
  return result;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
EXPORT int pthread_mutex_unlock(pthread_mutex_t *mutex) {
  FIND_REAL(pthread_mutex_unlock);
  return stalled(real(mutex));
}

EXPORT int pthread_create(pthread_t *started, const pthread_attr_t *attributes, void *(*run)(void *), void *arg) {
  FIND_REAL(pthread_create);
  const int result = real(started, attributes, run, arg);
  if (longest_us) stall(longest_us / 16);
  return result;
}

EXPORT int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms) {
  FIND_REAL(epoll_wait);
  return stalled(real(fd, events, count, timeout_ms));
}

EXPORT int poll(struct pollfd *fds, nfds_t count, int timeout_ms) {
  FIND_REAL(poll);
  return stalled(real(fds, count, timeout_ms));
}

EXPORT int fdatasync(int fd) {
  FIND_REAL(fdatasync);
  return stalled(real(fd));
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
