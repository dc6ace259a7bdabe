/* libdwstuck.so, for LD_PRELOAD: blocks a daemon on demand. These entries in the directory $DW_STUCK control it:
 *
 * - disk (a named pipe): a sync blocks in the kernel until the pipe is opened and removed. It holds a mutex that the
 *   replication loop needs.
 * - replay (a named pipe): decompressing a log block blocks in the same way.
 * - listen (a named pipe): opening a port blocks in the same way.
 * - deadlock (a file): the replication loop waits for a mutex that it already holds, and a starting node never opens
 *   its second port.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool listens;

static bool there(const char *name, char path[512]) {
  snprintf(path, 512, "%s/%s", getenv("DW_STUCK"), name);
  return access(path, F_OK) == 0;
}

static void sit_at(const char *pipe) {
  char path[512];
  pthread_mutex_lock(&mu);
  while (there(pipe, path)) close(open(path, O_RDONLY | O_CLOEXEC));
  pthread_mutex_unlock(&mu);
}

EXPORT int fdatasync(int fd) {
  sit_at("disk");
  return (int)syscall(SYS_fdatasync, fd);
}

EXPORT int epoll_wait(int fd, struct epoll_event *events, int most, int timeout) {
  char name[16], path[512];
  if (pthread_getname_np(pthread_self(), name, sizeof name) == 0 && strcmp(name, "dw-loop") == 0) {
    pthread_mutex_lock(&mu);
    if (there("deadlock", path)) pthread_mutex_lock(&mu);
    pthread_mutex_unlock(&mu);
  }
  return epoll_pwait(fd, events, most, timeout, NULL);
}

EXPORT int listen(int fd, int backlog) {
  char path[512];
  sit_at("listen");
  if (atomic_exchange(&listens, true) && there("deadlock", path)) {
    pthread_mutex_lock(&mu);
    pthread_mutex_lock(&mu);
  }
  return (int)syscall(SYS_listen, fd, backlog);
}

EXPORT size_t ZSTD_decompressDCtx(void *context, void *to, size_t cap, const void *from, size_t n) {
  size_t (*real)(void *, void *, size_t, const void *, size_t);
  void *found = dlsym(RTLD_NEXT, "ZSTD_decompressDCtx");
  memcpy(&real, &found, sizeof real);
  sit_at("replay");
  return real(context, to, cap, from, n);
}
