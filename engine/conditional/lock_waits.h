/* Writes that wait for a lock (key_locks.h). They leave the queue, so that they hold up no other writer,
 * and return to its front when it is released. Later writes of the same connection or thread wait behind them,
 * because those must be logged in order. All functions but lock_waits_follow require the engine's mutex. */
#ifndef DW_ENGINE_CONDITIONAL_LOCK_WAITS_H
#define DW_ENGINE_CONDITIONAL_LOCK_WAITS_H

#include "engine/commit/request.h"
#include "engine/core/commit_mutex.h"

struct lock_waits {
  struct request_list list;
  uint64_t sources[64]; /* a Bloom filter of their connections and threads */
  bool timed_out;       /* a write has timed out, so those that waited behind it must be decided again */
};

/* Sets `behind_lock` in the requests that must wait behind a waiting one. Call it before the group is decided. */
REQUIRES_MU void lock_waits_mark(dw_engine *, struct request_list *group);
/* Returns true, and sets `behind_lock`, if the request must wait behind one in the list. */
bool lock_waits_follow(const dw_engine *, const struct request_list *waiting, struct write_request *);
/* Takes the requests that have met a lock, and requeues those whose wait is over. Requires the log role. */
REQUIRES_MU void lock_waits_update(dw_engine *, struct request_list *locked, struct request_list *done);
REQUIRES_MU void lock_waits_requeue(dw_engine *); /* those whose wait is over; requires the log role */
/* Answers the waiting writes whose deadline has passed. */
REQUIRES_MU void lock_waits_expire(dw_engine *, uint64_t now_ns, struct request_list *done);
bool lock_waits_has_waited(const struct write_request *);
/* Returns DW_TIMEOUT, with a message that names the holder for which the request has waited. */
REQUIRES_MU int lock_waits_fail(const dw_engine *, const struct write_request *);

#endif
