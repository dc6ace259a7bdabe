/* See exit_guard.h. */
#include "engine/store/rocksdb/exit_guard.h"

#include <linux/membarrier.h>
#include <pthread.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

_Thread_local struct seat seat_mine;
atomic_bool seats_closed;

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER; /* held while the process forks */
static struct seat *seats;                             /* guarded by mu */
static pthread_key_t key;                              /* its destructor runs when a thread exits */

static void give_up(void *seat) {
  pthread_mutex_lock(&mu);
  struct seat **at = &seats;
  while (*at && *at != seat) at = &(*at)->next;
  if (*at) *at = (*at)->next;
  pthread_mutex_unlock(&mu);
  seat_mine.taken = false; /* another thread-exit destructor may enter again */
}

static void prepare(void) {
  pthread_key_create(&key, give_up);
  syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0);
}

void seat_take(struct seat *s) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, prepare);
  s->taken = true;
  pthread_mutex_lock(&mu);
  s->next = seats;
  seats = s;
  pthread_mutex_unlock(&mu);
  pthread_setspecific(key, s);
}

static bool anybody(void) {
  bool found = false;
  pthread_mutex_lock(&mu);
  for (const struct seat *s = seats; s && !found; s = s->next)
    found = s != &seat_mine && atomic_load_explicit(&s->inside, memory_order_acquire);
  pthread_mutex_unlock(&mu);
  return found;
}

static const struct timespec pause_a_moment = {.tv_nsec = 200000};

void seats_close(void) {
  atomic_store(&seats_closed, true);
  /* Without membarrier, this pause is long enough for other CPUs' stores to become visible. */
  if (syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0, 0)) nanosleep(&pause_a_moment, NULL);
}

void seats_await(uint32_t timeout_ms) {
  for (uint32_t i = 0; i < timeout_ms * 5 && anybody(); i++) nanosleep(&pause_a_moment, NULL);
}

void seats_before_fork(void) {
  pthread_mutex_lock(&mu);
}

void seats_after_fork(bool in_child) {
  if (in_child) {
    seats = seat_mine.taken ? &seat_mine : NULL;
    seat_mine.next = NULL;
  }
  pthread_mutex_unlock(&mu);
}
