/* libdwclock.so, for LD_PRELOAD: adds the seconds in the file $DW_CLOCK to the wall clock (support/clock.py). Unlike
 * libfaketime, it works with the sanitizers, and all processes see a step at once. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *ahead_s;

__attribute__((constructor)) static void map_file(void) {
  const char *path = getenv("DW_CLOCK");
  const int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (fd < 0) return;
  void *mapped = mmap(NULL, sizeof *ahead_s, PROT_READ, MAP_SHARED, fd, 0);
  if (mapped == MAP_FAILED) abort();
  ahead_s = mapped;
  close(fd);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
__attribute__((visibility("default"))) int clock_gettime(clockid_t clock, struct timespec *now) {
  static __typeof__(clock_gettime) *real;
  if (!real) *(void **)&real = dlsym(RTLD_NEXT, "clock_gettime");
  const int rc = real(clock, now);
  if (rc == 0 && ahead_s && clock == CLOCK_REALTIME) now->tv_sec += *ahead_s;
  return rc;
}
