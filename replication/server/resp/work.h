/* A pool of worker threads for anything that may block an event loop. */
#ifndef DW_RESP_WORK_H
#define DW_RESP_WORK_H

#include <stdatomic.h>
#include <stdbool.h>

#include "dabbawal.h"
#include "engine/admission/admission_run.h"

#define WORK_THREADS 16u

struct conn;
struct resp_loop;
struct resp_server;

/* A work item: `run` is called on a worker thread, then `after` on the connection's loop. */
struct work {
  struct work *next;
  struct conn *c;
  struct resp_loop *l;
  dw_engine *e;
  uint32_t user;              /* the user id recorded with its writes (engine/commit/submit/write_user.h) */
  struct write_source source; /* of its writes; all zero makes them exempt from admission control */
  atomic_bool cancel;         /* the result is no longer needed, so `run` should return soon */
  bool waits;                 /* it may wait forever, so it is also cancelled when the client closes its side */
  bool operators;             /* it is administrative and does not queue behind clients' work */
  bool writes;                /* resp_server_finish waits for its reply */
  bool reads;                 /* it reads large values, which takes CPU time but waits for nothing */
  bool feeds;                 /* it reads the change feed, which may wait for the archive */
  bool detached;              /* set by work_start_detached */
  /* May use only the engine and the item's own fields. Returns true to be run again after other items. */
  bool (*run)(struct work *);
  /* Frees the item. The connection may be closing, in which case replies are discarded. */
  void (*after)(struct work *);
};

struct work_list {
  struct work *head, **tail;
  unsigned count;
};

void work_list_push(struct work_list *, struct work *);
struct work *work_list_pop(struct work_list *); /* NULL: the list is empty */

int work_pool_start(struct resp_server *);
void work_pool_stop(struct resp_server *);     /* no work may be in progress */
void work_start(struct conn *, struct work *); /* blocks the connection until `after` has run */
/* For work that is not part of the current command: the connection continues, and the work is never cancelled. */
void work_start_detached(struct conn *, struct work *);
/* For an item that has no `run`; the caller sets its `l`. Any thread then calls work_is_done exactly once, and may do
 * so before work_await is called. */
void work_await(struct conn *, struct work *);
void work_is_done(struct work *);
void work_all_done(struct work_list *);  /* work_is_done for each item of a list that is not empty; empties it */
void work_completed(struct resp_loop *); /* call after a wake-up; runs `after` for the finished items */

#endif
