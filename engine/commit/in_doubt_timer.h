/* For how long have writes been in doubt?
 *
 * They are the LSNs above commit_lsn, up to the last one that was answered in doubt or found in the log at an opening. No
 * write carries the time of its answer, so one of them is remembered with the time at which it was first seen in doubt; when
 * that one commits, the newest takes its place. The oldest write in doubt has been so for at least that long, and exactly
 * that long where nothing commits.
 *
 * Pure. All zero has seen nothing.
 */
#ifndef DW_ENGINE_DOUBT_WATCH_H
#define DW_ENGINE_DOUBT_WATCH_H

#include <stdint.h>

struct doubt_watch {
  uint64_t epoch, lsn, since_ns;
};

/* last: the highest LSN that has been in doubt in this epoch. Returns the time in ns; 0 also where none is in doubt. */
static inline uint64_t doubt_watch(struct doubt_watch *w, uint64_t epoch, uint64_t commit, uint64_t last, uint64_t now_ns) {
  if (w->epoch != epoch || w->lsn <= commit || w->lsn > last || now_ns < w->since_ns)
    *w = (struct doubt_watch){epoch, last, now_ns};
  return now_ns - w->since_ns;
}

#endif
