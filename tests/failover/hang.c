/* libdwhang.so, for LD_PRELOAD: simulates a hung disk. While the file $DW_HANG exists, no sync returns, and each
 * sync appends the name of its file to $DW_HANG. While the file $DW_HANG_READS exists, reads of the store's table files
 * do the same. While the file $DW_FAIL_READS exists, they fail with EIO. While the file $DW_SLOW_READS exists, they
 * take 3 ms. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

static int name_of(int fd, char file[PATH_MAX]) {
  char link[40];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  return (int)readlink(link, file, PATH_MAX);
}

static void tell(const char *flag, int fd) {
  const int to = open(flag, O_WRONLY | O_APPEND | O_CLOEXEC);
  if (to < 0) return;
  char file[PATH_MAX];
  const int n = name_of(fd, file);
  if (n > 0) dprintf(to, "%.*s\n", n, file);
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

static bool hits_table(const char *flag, int fd) {
  char file[PATH_MAX];
  const int n = flag && access(flag, F_OK) == 0 ? name_of(fd, file) : 0;
  return n > 4 && memcmp(file + n - 4, ".sst", 4) == 0;
}

/* The C library's header may rename pread, so the symbol is named explicitly. */
EXPORT ssize_t read_at(int fd, void *buf, size_t n, off_t offset) __asm__("pread");
EXPORT ssize_t read_at(int fd, void *buf, size_t n, off_t offset) {
  ssize_t (*real)(int, void *, size_t, off_t);
  void *found = dlsym(RTLD_NEXT, "pread");
  memcpy(&real, &found, sizeof real);
  const char *flag = getenv("DW_HANG_READS");
  if (flag && hits_table(flag, fd)) tell(flag, fd);
  while (hits_table(flag, fd)) poll(NULL, 0, 500);
  if (hits_table(getenv("DW_SLOW_READS"), fd)) poll(NULL, 0, 3);
  if (!hits_table(getenv("DW_FAIL_READS"), fd)) return real(fd, buf, n, offset);
  errno = EIO;
  return -1;
}

EXPORT int fdatasync(int fd) {
  return sync_by("fdatasync", fd);
}

EXPORT int fsync(int fd) {
  return sync_by("fsync", fd);
}
