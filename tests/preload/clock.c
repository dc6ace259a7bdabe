/* libdwclock.so: the clocks that clock.h and support/clock.py control. The C tests link it, and daemons preload it.
 * Unlike libfaketime, it works with the sanitizers, and all processes that map the file $DW_CLOCK see a change at once.
 */
#include "tests/preload/clock.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tests/preload/real.h"

#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S INT64_C(1000000000)
#define RECHECK_NS (25 * NS_PER_MS) /* how soon a waiting thread notices a change */

/* Since the real monotonic time `real_ns`, the monotonic clock runs from `mono_ns` at 1/`slowdown` of the real speed.
 */
struct setting {
  int64_t real_ns, mono_ns, wall_minus_mono_ns;
  int64_t slowdown; /* 0: stopped */
};

/* The file. A change fills the next setting and then switches to it, so readers need no lock. */
struct shared {
  struct setting settings[256];
  _Atomic uint8_t current;
};

static struct shared *_Atomic shared;
static int64_t boot_minus_mono_ns;
static _Atomic int64_t latest_ns; /* a stop takes effect a moment after its time, and the clock must not go back then */
static _Thread_local __attribute__((tls_model("initial-exec"))) int own_epoll_fd = -1;

static int64_t ns_of(struct timespec time) {
  return time.tv_sec * NS_PER_S + time.tv_nsec;
}

static struct timespec timespec_of(int64_t ns) {
  return (struct timespec){ns / NS_PER_S, ns % NS_PER_S};
}

/* glibc's other name for clock_gettime. ASan's allocator reads the clock, so this must not need dlsym, which frees. */
int real_gettime(clockid_t clock, struct timespec *now) __asm__("__clock_gettime");

static int64_t real_ns(clockid_t clock) {
  struct timespec now;
  real_gettime(clock, &now);
  return ns_of(now);
}

/* Returns the current setting, moved to the present. */
static struct setting present(void) {
  const int64_t now_ns = real_ns(CLOCK_MONOTONIC); /* first, so that a replaced setting gets no later time */
  struct setting s = shared->settings[shared->current];
  if (s.slowdown) s.mono_ns += (now_ns - s.real_ns) / s.slowdown;
  s.real_ns = now_ns;
  int64_t seen_ns = latest_ns;
  while (seen_ns < s.mono_ns && !atomic_compare_exchange_weak(&latest_ns, &seen_ns, s.mono_ns)) {
  }
  if (seen_ns > s.mono_ns) s.mono_ns = seen_ns;
  return s;
}

static struct shared *map_file(int fd) {
  struct shared *file = mmap(NULL, sizeof *file, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (file == MAP_FAILED) abort();
  const int64_t mono_ns = real_ns(CLOCK_MONOTONIC); /* first, so that CLOCK_BOOTTIME does not go back */
  boot_minus_mono_ns = real_ns(CLOCK_BOOTTIME) - mono_ns;
  return file;
}

__attribute__((constructor)) static void follow_the_parent(void) {
  const char *path = getenv("DW_CLOCK");
  const int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
  if (fd < 0) return;
  shared = map_file(fd);
  close(fd);
}

/* ---- the functions that it replaces -------------------------------------------------------------------------------
 */

/* Returns how long to wait in real time before the next look at the clock; 0 if the monotonic deadline has come. */
static int64_t next_wait_ns(int64_t deadline_ns) {
  const struct setting s = present();
  const int64_t left_ns = deadline_ns - s.mono_ns;
  if (left_ns <= 0) return 0;
  return s.slowdown && left_ns < RECHECK_NS / s.slowdown ? left_ns * s.slowdown : RECHECK_NS;
}

static int next_wait_ms(int64_t deadline_ns) {
  return (int)((next_wait_ns(deadline_ns) + NS_PER_MS - 1) / NS_PER_MS);
}

static struct timespec next_real_deadline(const struct timespec *deadline) {
  return timespec_of(real_ns(CLOCK_MONOTONIC) + next_wait_ns(ns_of(*deadline)));
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
EXPORT int clock_gettime(clockid_t clock, struct timespec *now) {
  const bool is_wall = clock == CLOCK_REALTIME;
  const bool is_monotonic = clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE || clock == CLOCK_BOOTTIME;
  if (!shared || !(is_wall || is_monotonic)) return real_gettime(clock, now);
  const struct setting s = present();
  *now = timespec_of(s.mono_ns + (is_wall ? s.wall_minus_mono_ns : clock == CLOCK_BOOTTIME ? boot_minus_mono_ns : 0));
  return 0;
}

EXPORT int poll(struct pollfd *fds, nfds_t count, int timeout_ms) {
  FIND_REAL(poll);
  /* A RESP loop spins on its epoll descriptor for some microseconds, which never pass on a stopped clock. */
  if (shared && !timeout_ms && count == 1 && fds->fd == own_epoll_fd && present().slowdown != 1) {
    fds->revents = POLLIN;
    return 1;
  }
  if (!shared || timeout_ms <= 0 || !count) return real(fds, count, timeout_ms);
  const int64_t deadline_ns = present().mono_ns + timeout_ms * NS_PER_MS;
  for (;;) {
    const int wait_ms = next_wait_ms(deadline_ns), ready = real(fds, count, wait_ms);
    if (ready || !wait_ms) return ready;
  }
}

/* It returns 0 early, which libuv allows for. Otherwise a step just before the call would delay libuv's timers. */
EXPORT int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms) {
  FIND_REAL(epoll_wait);
  own_epoll_fd = fd;
  if (shared && timeout_ms > 0) timeout_ms = next_wait_ms(present().mono_ns + timeout_ms * NS_PER_MS);
  return real(fd, events, count, timeout_ms);
}

/* These two end early with a spurious wake-up. */
EXPORT int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock,
                                  const struct timespec *deadline) {
  FIND_REAL(pthread_cond_clockwait);
  if (!shared || clock != CLOCK_MONOTONIC) return real(cond, mutex, clock, deadline);
  const struct timespec until = next_real_deadline(deadline);
  const int rc = real(cond, mutex, clock, &until);
  return rc == ETIMEDOUT && next_wait_ns(ns_of(*deadline)) ? 0 : rc;
}

EXPORT long syscall(long number, ...) {
  FIND_REAL(syscall);
  long a[6];
  va_list arguments;
  va_start(arguments, number);
  for (int i = 0; i < 6; i++) a[i] = va_arg(arguments, long);
  va_end(arguments);
  const bool is_timed_wait = number == SYS_futex && (int)a[1] == (FUTEX_WAIT_BITSET | FUTEX_PRIVATE_FLAG) && a[3];
  if (!shared || !is_timed_wait) return real(number, a[0], a[1], a[2], a[3], a[4], a[5]);
  const struct timespec *deadline = (const struct timespec *)a[3]; /* NOLINT(performance-no-int-to-ptr) */
  const struct timespec until = next_real_deadline(deadline);
  const long rc = real(number, a[0], a[1], a[2], &until, a[4], a[5]);
  return rc < 0 && errno == ETIMEDOUT && next_wait_ns(ns_of(*deadline)) ? 0 : rc;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

/* ---- control by a C test ------------------------------------------------------------------------------------------
 */

static void publish(struct setting s) {
  const uint8_t next = (uint8_t)(shared->current + 1);
  shared->settings[next] = s;
  shared->current = next;
}

static struct setting real_time(void) {
  const int64_t now_ns = real_ns(CLOCK_MONOTONIC);
  return (struct setting){now_ns, now_ns, real_ns(CLOCK_REALTIME) - now_ns, 1};
}

static void preload_in_children(void) {
  Dl_info library;
  const char *others = getenv("LD_PRELOAD");
  char *list;
  if (!dladdr(&boot_minus_mono_ns, &library) || asprintf(&list, "%s %s", library.dli_fname, others ? others : "") < 0)
    abort();
  setenv("LD_PRELOAD", list, 1);
  free(list);
}

void test_clock_start(void) {
  static char path[64];
  if (!shared) {
    const int fd = memfd_create("clock", MFD_CLOEXEC);
    if (fd < 0 || ftruncate(fd, sizeof *shared)) abort();
    snprintf(path, sizeof path, "/proc/%d/fd/%d", (int)getpid(), fd);
    struct shared *file = map_file(fd);
    file->settings[0] = real_time();
    shared = file;
    preload_in_children();
  }
  setenv("DW_CLOCK", path, 1);
}

void test_clock_end(void) {
  if (!shared) return;
  struct setting s = present();
  s.slowdown = 1;
  s.wall_minus_mono_ns = real_ns(CLOCK_REALTIME) - s.mono_ns;
  publish(s);
  unsetenv("DW_CLOCK");
}

void test_clock_rewind(void) {
  if (!shared) return;
  publish(real_time());
  latest_ns = 0;
}

void test_clock_slow_down(unsigned factor) {
  struct setting s = present();
  const int64_t former = s.slowdown;
  s.slowdown = factor;
  publish(s);
  if (!former) return;
  s.mono_ns += (real_ns(CLOCK_MONOTONIC) - s.real_ns) / former; /* another thread may have seen this time already */
  publish(s);
}

void test_clock_stop(void) {
  test_clock_slow_down(0);
}

void test_clock_resume(void) {
  test_clock_slow_down(1);
}

void test_clock_skip_ms(uint64_t ms) {
  struct setting s = present();
  s.mono_ns += (int64_t)ms * NS_PER_MS;
  publish(s);
}
