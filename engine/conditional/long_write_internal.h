/* The state that the parts of long writes share. long_write.c has the log leader's part and a write's life cycle,
 * and long_write_worker.c has what a worker's view does. The order of the mutexes is `long_writes.mu`, then the
 * engine's. */
#ifndef DW_ENGINE_CONDITIONAL_LONG_WRITE_INTERNAL_H
#define DW_ENGINE_CONDITIONAL_LONG_WRITE_INTERNAL_H

#include "engine/conditional/conditional_write_state.h"
#include "engine/conditional/lock_set.h"

struct long_write {
  /* These do not change. */
  write_decide_fn work; /* NULL: it runs only the trigger, for `own` and for what the leader has put into `out` */
  void *arg;
  uint64_t age; /* the request's number; a lower one is older */
  dw_write_options options;
  uint32_t user;
  bool prepares, has_long_trigger;
  bool commits_prepared;         /* the transaction's locks protect its keys, so it takes none */
  dw_lsn awaited_lsn;            /* the writes up to here may be untracked, upgrade the format or wake this one */
  uint64_t reserved_hash;        /* of the key that has ended its last attempt, or 0 */
  uint64_t failed_changes;       /* of the prepared locks, when it began */
  uint64_t allowed_ms;           /* keys that expire within this time from `turn` count as missing */
  struct conditional_group turn; /* only the time, the epoch and `written` are used */

  /* `long_writes.mu` guards these. Only the worker changes `locks`. */
  struct lock_set locks;
  bool released;

  /* These belong to the worker until it has `finished`. */
  struct buf own; /* the request's own operations, unless they are dropped */
  bool drops_own;
  size_t read_locks_bytes; /* the part of `locks` that `work` has taken */
  dw_batch out;
  struct wal_block *block; /* a large `out`, compressed; or NULL */
  struct buf increments;
  void *trigger_state;  /* set if it has the lock of the trigger's module */
  size_t decided_bytes; /* the size of `out` before the trigger's records */
  uint32_t decided_ops;
  int rc;
  struct dw_message error;
  uint64_t first_deadline_ms; /* of the keys that it has found, or 0 */
  uint64_t last_hidden_ms;    /* the latest expiry time of the keys that it has counted as missing, or 0 */
  uint64_t took_ms;
  struct paced_writer paced;
  bool needs_restart;   /* it must start again */
  uint64_t wanted_hash; /* of the key that an older long write holds, or 0 */
  dw_token awaited;     /* the holder of the lock that it has met */

  /* The engine's mutex guards these. */
  struct write_request *request; /* NULL once the request no longer refers to this struct */
  bool finished;                 /* changing it also requires the log role */
  int failed_rc;                 /* the request must be answered with this code and `failure` */
  struct dw_message failure;

  atomic_bool cancelled;
};

/* long_write.c. Requires `long_writes.mu`. Returns the write other than `self` that holds the lock, or NULL. */
const struct long_write *long_write_holding(const struct long_writes *, const struct long_write *self,
                                            const struct key_lock *);
dw_token long_write_token(enum long_wait, uint64_t age);
/* For a write that has a finished worker. Starts it again and returns true if the result is not valid; *rc is then the
 * error to pass on. */
bool long_write_restart_if_needed(struct write_view *, int *rc);
/* Locks a single key for a write whose worker has not begun yet, unless another write has locked it. */
int long_write_lock_ahead(struct write_view *, const struct key_lock *);
/* Counts a step of the leader's work, and returns true if the steps have taken longer than the budget. */
bool leader_budget_is_spent(struct write_view *, uint64_t budget_ns);
/* write_trigger.c. Adds the operations after `decided_bytes` to the leader's batch. */
int write_trigger_adopt(struct write_view *, const struct long_write *);
/* long_write_worker.c. Waits until the store has all writes that were decided before this call. */
int long_write_await_log(struct write_view *);
/* Runs the work, and stores its result. */
WITHOUT_MU void long_write_work(dw_engine *, struct long_write *);

#endif
