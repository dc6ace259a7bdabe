/* A library for LD_PRELOAD that estimates the CPU time for which each mutex is held. It times one in 64 acquisitions
 * with the thread's CPU clock, so a holder that is preempted does not count. The results are in the file
 * $MUTEX_TIME_FILE, which must have room for the table. */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))
#define SAMPLE_ONE_IN 64
#define SLOTS 4096u

/* Indexed by a hash of the mutex's address. A collision can only raise the estimate. */
static atomic_int_fast64_t *held_ns;
static _Thread_local struct {
  uint64_t random;
  const pthread_mutex_t *timed;
  int64_t since_ns;
} self __attribute__((tls_model("initial-exec")));

static int64_t thread_cpu_ns(void) {
  struct timespec t;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
  return t.tv_sec * 1000000000 + t.tv_nsec;
}

__attribute__((constructor)) static void map_table(void) {
  const char *path = getenv("MUTEX_TIME_FILE");
  const int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
  if (fd < 0) return;
  void *table = mmap(NULL, SLOTS * sizeof *held_ns, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (table != MAP_FAILED) held_ns = table;
  close(fd);
}

/* Reading the clock takes longer than most critical sections, so a second reading measures what to subtract. */
static int acquired(const pthread_mutex_t *mutex, int rc) {
  self.random = self.random * 6364136223846793005u + 1442695040888963407u;
  if (rc || !held_ns || self.timed || (self.random >> 32) % SAMPLE_ONE_IN) return rc;
  (void)thread_cpu_ns(); /* warms the caches */
  const int64_t first_ns = thread_cpu_ns(), second_ns = thread_cpu_ns();
  self.timed = mutex;
  self.since_ns = second_ns + (second_ns - first_ns);
  return rc;
}

static void releasing(const pthread_mutex_t *mutex) {
  if (self.timed != mutex) return;
  held_ns[((uintptr_t)mutex * 0x9e3779b97f4a7c15u >> 32) % SLOTS] += (thread_cpu_ns() - self.since_ns) * SAMPLE_ONE_IN;
  self.timed = NULL;
}

/* Declares `next` as the C library's function. Threads that race here store the same value. */
#define FIND_NEXT(name)                                                                                                \
  static __typeof__(name) *next;                                                                                       \
  if (!next) *(void **)&next = dlsym(RTLD_NEXT, #name)

EXPORT int pthread_mutex_lock(pthread_mutex_t *mutex) {
  FIND_NEXT(pthread_mutex_lock);
  return acquired(mutex, next(mutex));
}

EXPORT int pthread_mutex_trylock(pthread_mutex_t *mutex) {
  FIND_NEXT(pthread_mutex_trylock);
  return acquired(mutex, next(mutex));
}

EXPORT int pthread_mutex_unlock(pthread_mutex_t *mutex) {
  FIND_NEXT(pthread_mutex_unlock);
  releasing(mutex);
  return next(mutex);
}

EXPORT int pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex) {
  FIND_NEXT(pthread_cond_wait);
  releasing(mutex);
  return acquired(mutex, next(cond, mutex));
}

EXPORT int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *abstime) {
  FIND_NEXT(pthread_cond_timedwait);
  releasing(mutex);
  const int rc = next(cond, mutex, abstime);
  acquired(mutex, 0);
  return rc;
}

EXPORT int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock_id,
                                  const struct timespec *abstime) {
  FIND_NEXT(pthread_cond_clockwait);
  releasing(mutex);
  const int rc = next(cond, mutex, clock_id, abstime);
  acquired(mutex, 0);
  return rc;
}
