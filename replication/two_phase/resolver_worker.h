/* One attempt to ask a decider and to act on its answers. Each runs on a thread of its own, so that an unreachable
 * decider delays no other. */
#ifndef DW_TWO_PHASE_RESOLVER_WORKER_H
#define DW_TWO_PHASE_RESOLVER_WORKER_H

#include <pthread.h>
#include <stdatomic.h>

#include "replication/two_phase/deciders.h"

/* What the resolver shares with its workers. */
struct resolver_shared {
  dw_engine *e;
  atomic_bool stopping;
  int wake_fd; /* an eventfd that becomes readable with `stopping` */

  pthread_mutex_t mu; /* guards the deciders */
  struct deciders deciders;
};

/* Takes the results of deciders_take, without the mutex. Returns true if it has reached the decider's primary. */
bool resolver_worker_ask(struct resolver_shared *, struct decider *, struct buf *questions);
void resolver_worker_close(struct decider *); /* frees its connection */

#endif
