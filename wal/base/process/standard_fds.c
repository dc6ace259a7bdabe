/* See standard_fds.h. */
#include "wal/base/process/standard_fds.h"

#include <fcntl.h>
#include <stdbool.h>
#include <unistd.h>

#include "wal/base/process/fork_guard.h"

#define STANDARD 3

/* This state is process-wide, like file descriptors. */
static bool taken[STANDARD]; /* guarded by fork_guard_lock */
static unsigned takers;      /* guarded by fork_guard_lock */

void standard_fds_reserve(void) {
  fork_guard_lock();
  takers++;
  int fd;
  while ((fd = open("/", O_PATH | O_CLOEXEC)) >= 0 && fd < STANDARD) taken[fd] = true;
  fork_guard_unlock();
  if (fd >= 0) close(fd);
}

void standard_fds_release(void) {
  fork_guard_lock();
  if (--takers == 0)
    for (int fd = 0; fd < STANDARD; fd++) {
      int flags = taken[fd] ? fcntl(fd, F_GETFL) : -1;
      if (flags >= 0 && flags & O_PATH) close(fd);
      taken[fd] = false;
    }
  fork_guard_unlock();
}
