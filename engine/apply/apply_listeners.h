/* Tells a server about each commit as soon as it is readable, and before its writer is answered.
 *
 * Unlike a reader of the change feed, a listener cannot fall behind. It delays the applier instead, so its functions
 * must not wait for I/O or call the engine. One thread at a time calls them. */
#ifndef DW_ENGINE_APPLY_APPLY_LISTENERS_H
#define DW_ENGINE_APPLY_APPLY_LISTENERS_H

#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>

#include "dabbawal.h"
#include "wal/format.h"

struct apply_batch;

struct applied_commit {
  dw_lsn lsn;
  uint64_t epoch;
  uint64_t tag; /* the cluster's value tag */
  struct wal_commit commit;
  bool originates_here; /* this node logged it as the primary, so no other node says the same */
};

struct apply_listener {
  void (*applied)(void *arg, const struct applied_commit *); /* in LSN order; the commit is borrowed for the call */
  void (*missed)(void *arg);                                 /* any key may have changed without a call of `applied` */
  void *arg;
  LIST_ENTRY(apply_listener) link; /* private */
};

/* Any thread may call these three. A listener is borrowed, and is not called after it has been removed. */
void apply_listener_add(dw_engine *, struct apply_listener *);
void apply_listener_remove(dw_engine *, struct apply_listener *);
/* Adds 1 or -1 to the number of reasons to report commits. While it is 0, `applied` is not called. After an increase,
 * each commit is either reported, or already visible to the caller's reads. */
void apply_listeners_demand(dw_engine *, int change);

/* ---- for the engine -------------------------------------------------------------------------------- */

struct apply_listeners {
  atomic_int demand;
  atomic_uint_fast64_t led_epoch; /* the epoch in which this node last stepped down as the primary */
  pthread_mutex_t mu;             /* guards the list and is held during calls; taken after the engine's mutex */
  LIST_HEAD(, apply_listener) list;
};
struct apply_listeners *apply_listeners_of(dw_engine *); /* write_tracking.c, with the readers that wait for keys */

void apply_listeners_tell(dw_engine *, const struct apply_batch *); /* after the store write; requires the apply role */
void apply_listeners_missed(dw_engine *);                           /* after the store has been replaced */

#endif
