/* See watchdog.h. */
#include "replication/server/process/watchdog.h"

static bool has_not_woken(const struct watchdog *w, const struct thread_sample *t) {
  for (size_t i = 0; i < w->count; i++)
    if (w->suspects[i].id == t->id) return w->suspects[i].sleeps == t->sleeps;
  return false;
}

uint64_t watchdog_check(struct watchdog *w, const struct thread_sample *threads, size_t n) {
  struct watchdog next = {0};
  uint64_t stuck = 0;
  bool in_call = false;
  for (const struct thread_sample *t = threads; t < threads + n; t++) {
    in_call |= t->doing == THREAD_IN_CALL;
    /* A running event loop proves nothing: it may be serving clients that do not need the mutex, which would hide a
     * deadlock. */
    next.busy |= t->doing == THREAD_IN_CALL || (t->doing == THREAD_RUNNING && !t->loop);
    if (!t->loop || t->doing != THREAD_LOCKING) continue;
    if (!stuck && has_not_woken(w, t)) stuck = t->id;
    if (next.count < WATCHDOG_SUSPECTS) next.suspects[next.count++] = *t;
  }
  const bool hope =
      in_call || (next.busy && w->busy); /* a thread seen running only once may just have woken for a timer */
  *w = next;
  return hope ? 0 : stuck;
}
