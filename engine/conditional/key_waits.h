/* Waiting for keys to change, which is what the blocking Redis commands do.
 *
 * A conditional write that finds nothing to do may wait. It then holds no request and costs nothing. When a commit that
 * touches one of its keys is decided, the log leader runs its decide function again right after that commit, and
 * usually logs both in one group. So no other write can take what it was waiting for.
 *
 * Writes that wait for the same thing form a queue, and only the first one is run. If it ends, the next one is run, and
 * so on until one waits again. A commit therefore runs one write more than it serves, however many are waiting.
 *
 * Readers wait in a table of their own, on any node. They are all told when a commit that touches their key is applied.
 * Any thread may call these functions. */
#ifndef DW_ENGINE_CONDITIONAL_KEY_WAITS_H
#define DW_ENGINE_CONDITIONAL_KEY_WAITS_H

#include <sys/queue.h>

#include "engine/conditional/conditional_write.h"

struct awaited_key {
  uint8_t ns;
  const void *data; /* borrowed; a reader's only until key_wait_for_reading returns */
  size_t n;

  /* The rest is private. */
  struct key_wait *wait;
  struct wait_queue *queue;
  TAILQ_ENTRY(awaited_key) link;
};

/* It starts zeroed, and its owner fills in the first fields before it begins to wait. */
struct key_wait {
  struct awaited_key *keys;
  size_t count;
  uint8_t kind; /* writes share a queue if they agree in the key, `kind` and `group` */
  const void *group;
  size_t group_n;
  dw_write_options options; /* of a write */

  /* For the decide function: 1 + the index of the key that woke the write, or 0 if it has not waited. */
  size_t woken_by;

  /* The rest is private. */
  bool linked, running, cancelled, needs_worker;
  struct conditional_write write;
  dw_commit_fn fn;
  void *arg;
  uint32_t user;
};

/* For the decide function of an asynchronous write without operations of its own. If the function returns DW_OK, the
 * write waits instead of completing. What `out` holds is logged, but wakes no write, and its result is not reported. */
void write_view_wait(struct write_view *, struct key_wait *);
/* Ends a write's waiting. Returns true if it was waiting, in which case its callback is never called. Otherwise it is
 * in progress, and completes even if it calls write_view_wait. Call it at most once for a write. */
bool key_wait_cancel_write(dw_engine *, struct key_wait *);
bool key_waits_any_write(dw_engine *); /* true if a write is waiting; takes no lock */
/* For a decide function. Wakes the waiting writes as if its commit touched all keys. */
void key_waits_wake_writes(dw_engine *);
/* Call periodically while writes wait. If an error has kept the log leader from running woken writes and nothing else
 * is written, only this runs them. */
void key_waits_retry(dw_engine *);

/* Until key_wait_end_reading, calls fn(arg, DW_OK, 0) after commits that touch one of the keys have become readable. It
 * is called with a lock held and must only wake a thread. Read the keys again after this call, or a change may be
 * missed. Returns DW_OK or DW_NO_MEMORY. */
int key_wait_for_reading(dw_engine *, struct key_wait *, dw_commit_fn fn, void *arg);
void key_wait_end_reading(dw_engine *, struct key_wait *); /* accepts one that does not wait */

#endif
