/* See watchdog_threads.h; the files are those of proc(5). */
#include "replication/server/process/watchdog_threads.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define MUTEX_HAS_WAITERS 2 /* the value at which glibc sleeps on a mutex */

static bool read_text(int tasks, uint64_t id, const char *file, char *text, size_t cap) {
  char path[64];
  snprintf(path, sizeof path, "%llu/%s", (unsigned long long)id, file);
  const int fd = openat(tasks, path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return false;
  const ssize_t n = read(fd, text, cap - 1);
  close(fd);
  text[n > 0 ? n : 0] = 0;
  return n > 0;
}

static enum thread_activity in_call(long number, const unsigned long long arg[4]) {
  switch (number) {
#ifdef SYS_futex_time64
  case SYS_futex_time64:
#endif
  case SYS_futex:
    return ((int)arg[1] & FUTEX_CMD_MASK) == FUTEX_WAIT && (uint32_t)arg[2] == MUTEX_HAS_WAITERS && !arg[3]
               ? THREAD_LOCKING
               : THREAD_IDLE;
#ifdef SYS_poll
  case SYS_poll:
#endif
  case SYS_ppoll: return (uint32_t)arg[1] ? THREAD_IDLE : THREAD_IN_CALL; /* a poll without descriptors is a sleep */
#ifdef SYS_epoll_wait
  case SYS_epoll_wait:
#endif
  case SYS_epoll_pwait:
  case SYS_rt_sigtimedwait: return THREAD_IDLE;
  default: return THREAD_IN_CALL;
  }
}

/* "running", or the call's number and its arguments; -1 in a page fault. */
static enum thread_activity doing_of(const char *text) {
  unsigned long long arg[4];
  char *at;
  if (strncmp(text, "running", 7) == 0) return THREAD_RUNNING;
  const long number = strtol(text, &at, 10);
  if (at == text) return THREAD_IN_CALL;
  for (size_t i = 0; i < 4; i++) arg[i] = strtoull(at, &at, 16);
  return in_call(number, arg);
}

static struct thread_sample look_at(int tasks, uint64_t id) {
  static const char sleeps[] = "\nvoluntary_ctxt_switches:";
  struct thread_sample t = {.id = id, .doing = THREAD_IN_CALL};
  char status[8192], call[256];
  if (!read_text(tasks, id, "status", status, sizeof status) || !read_text(tasks, id, "syscall", call, sizeof call))
    return t;
  const char *count = strstr(status, sleeps);
  if (!count || strstr(status, "\nState:\tD")) return t;
  t.sleeps = strtoull(count + sizeof sleeps - 1, NULL, 10);
  t.doing = doing_of(call);
  t.loop = strstr(status, "Name:\tdw-loop\n") || strstr(status, "Name:\tdw-resp\n");
  return t;
}

size_t watchdog_threads(struct thread_sample out[WATCHDOG_THREADS]) {
  DIR *tasks = opendir("/proc/self/task");
  if (!tasks) return 0;
  const uint64_t self = (uint64_t)gettid();
  size_t n = 0;
  for (const struct dirent *entry; (entry = readdir(tasks));) {
    const uint64_t id = strtoull(entry->d_name, NULL, 10);
    if (!id || id == self) continue;
    if (n == WATCHDOG_THREADS) {
      n = 0;
      break;
    }
    out[n++] = look_at(dirfd(tasks), id);
  }
  closedir(tasks);
  return n;
}
