/* libdwhang.so, for LD_PRELOAD: simulates a hung disk. While the file $DW_HANG exists, no sync returns, and each
 * sync appends the name of its file to $DW_HANG. */
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

static void tell(const char *flag, int fd) {
  const int to = open(flag, O_WRONLY | O_APPEND | O_CLOEXEC);
  if (to < 0) return;
  char link[40], file[PATH_MAX];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  const ssize_t n = readlink(link, file, sizeof file);
  if (n > 0) dprintf(to, "%.*s\n", (int)n, file);
  close(to);
}

static int sync_by(const char *name, int fd) {
  int (*real)(int);
  void *found = dlsym(RTLD_NEXT, name);
  memcpy(&real, &found, sizeof real);
  const char *flag = getenv("DW_HANG");
  if (flag) tell(flag, fd);
  while (flag && access(flag, F_OK) == 0) poll(NULL, 0, 20);
  return real(fd);
}

EXPORT int fdatasync(int fd) {
  return sync_by("fdatasync", fd);
}

EXPORT int fsync(int fd) {
  return sync_by("fsync", fd);
}
