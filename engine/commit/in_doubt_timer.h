/* Measures how long writes have been in doubt.
 *
 * The writes in doubt are those above commit_lsn, up to the last one that was answered as in doubt or found in the log
 * at open. Writes do not record when they were answered, so the timer tracks one of them and the time at which it was
 * first seen in doubt. When that write commits, the newest one takes its place. The result is a lower bound for the
 * oldest write in doubt, and is exact while nothing commits.
 *
 * The module does no I/O. Zero-initialize the struct. */
#ifndef DW_ENGINE_COMMIT_IN_DOUBT_TIMER_H
#define DW_ENGINE_COMMIT_IN_DOUBT_TIMER_H

#include <stdint.h>

struct in_doubt_timer {
  uint64_t epoch, lsn, since_ns;
};

/* Updates the timer and returns the time in ns, or 0 if no write is in doubt. `last` is the highest LSN that has
 * been in doubt in this epoch. */
static inline uint64_t in_doubt_timer(struct in_doubt_timer *w, uint64_t epoch, uint64_t commit, uint64_t last,
                                      uint64_t now_ns) {
  if (w->epoch != epoch || w->lsn <= commit || w->lsn > last || now_ns < w->since_ns)
    *w = (struct in_doubt_timer){epoch, last, now_ns};
  return now_ns - w->since_ns;
}

#endif
