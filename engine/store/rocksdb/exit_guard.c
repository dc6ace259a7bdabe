/* See exit_guard.h. */
#include "engine/store/rocksdb/exit_guard.h"

#include <linux/membarrier.h>
#include <pthread.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

_Thread_local struct exit_guard_slot exit_guard_mine;
atomic_bool exit_guard_closed;

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER; /* held while the process forks */
static struct exit_guard_slot *slots;                  /* guarded by mu */
static pthread_key_t key;                              /* its destructor runs when a thread exits */

static void unregister_slot(void *exit_guard_slot) {
  pthread_mutex_lock(&mu);
  struct exit_guard_slot **at = &slots;
  while (*at && *at != exit_guard_slot) at = &(*at)->next;
  if (*at) *at = (*at)->next;
  pthread_mutex_unlock(&mu);
  exit_guard_mine.taken = false; /* another thread-exit destructor may enter again */
}

static void prepare(void) {
  pthread_key_create(&key, unregister_slot);
  syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0);
}

void exit_guard_register(struct exit_guard_slot *s) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, prepare);
  s->taken = true;
  pthread_mutex_lock(&mu);
  s->next = slots;
  slots = s;
  pthread_mutex_unlock(&mu);
  pthread_setspecific(key, s);
}

static bool any_thread_inside(void) {
  bool found = false;
  pthread_mutex_lock(&mu);
  for (const struct exit_guard_slot *s = slots; s && !found; s = s->next)
    found = s != &exit_guard_mine && atomic_load_explicit(&s->inside, memory_order_acquire);
  pthread_mutex_unlock(&mu);
  return found;
}

static const struct timespec pause_a_moment = {.tv_nsec = 200000};

void exit_guard_close(void) {
  atomic_store(&exit_guard_closed, true);
  /* Without membarrier, this pause is long enough for other CPUs' stores to become visible. */
  if (syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED, 0, 0)) nanosleep(&pause_a_moment, NULL);
}

void exit_guard_wait(uint32_t timeout_ms) {
  for (uint32_t i = 0; i < timeout_ms * 5 && any_thread_inside(); i++) nanosleep(&pause_a_moment, NULL);
}

void exit_guard_before_fork(void) {
  pthread_mutex_lock(&mu);
}

void exit_guard_after_fork(bool in_child) {
  if (in_child) {
    slots = exit_guard_mine.taken ? &exit_guard_mine : NULL;
    exit_guard_mine.next = NULL;
  }
  pthread_mutex_unlock(&mu);
}
