/* What the rest of the engine's write path needs from long writes (long_write.h). */
#ifndef DW_ENGINE_CONDITIONAL_LONG_WRITE_ENGINE_H
#define DW_ENGINE_CONDITIONAL_LONG_WRITE_ENGINE_H

#include "engine/commit/request.h"
#include "engine/conditional/key_lock.h"
#include "engine/conditional/long_write.h"
#include "wal/base/thread_pool.h"

/* The additional one is for writes that clients' scripts must not hold up: those of a trigger's module, and the commits
 * of prepared transactions. */
#define LONG_WRITE_SLOTS (LONG_WRITES_MAX + 1)

struct conditional_group;

struct long_writes {
  /* While any long write exists, the leader holds this mutex whenever it decides a group. A worker that holds it can
   * therefore read the recent writes, the prepared locks and the trigger. */
  pthread_mutex_t mu;
  bool leader_holds_mu;
  bool state_is_loaded; /* needs `mu`; those locks and the trigger match the log */
  bool hold_back;       /* needs the log role; a woken write has been left in its queue */
  bool stopped;         /* needs `mu` */
  uint64_t names;       /* needs `mu` */
  /* Changing `running` or a slot's `write` needs both `mu` and the log role. */
  _Atomic unsigned running;
  struct long_slot {
    struct thread_pool_job job;
    dw_engine *e;
    struct long_write *write; /* NULL: the slot is free */
  } slots[LONG_WRITE_SLOTS];
  _Atomic uint64_t started, restarted;
};

static inline bool long_writes_exist(const struct long_writes *l) {
  return atomic_load_explicit(&l->running, memory_order_relaxed) != 0;
}

/* The time that a write has taken in the leader. */
struct leader_budget {
  enum { BUDGET_NONE, BUDGET_RUNNING, BUDGET_SPENT, BUDGET_ADOPTED } state;
  uint32_t steps;
  uint64_t checked_ns, spent_ns, longest_ns;
};

void long_writes_init(dw_engine *);
WITHOUT_MU void long_writes_stop(dw_engine *); /* cancels the workers and waits for them; `stopping` must be set */

/* ---- for the log leader ---------------------------------------------------------------------------- */

/* Call these around the deciding of a group. */
void long_writes_begin_group(struct long_writes *);
void long_writes_end_group(dw_engine *, struct conditional_group *);
void long_write_release(dw_engine *, struct long_write *);               /* its result will be logged */
WITHOUT_MU void long_write_discard(dw_engine *, struct write_request *); /* it will not, so the request starts again */
bool long_write_has_result(const struct write_request *);
/* For an adopted result. Returns the block that the worker has built, which the caller then owns. Returns NULL if there
 * is none, or if the commit's final `body` is another one, as it is with an idempotency token. */
struct wal_block *long_write_take_block(struct write_view *, struct slice body);
/* For a woken write. If a long write has its key, or it needs a worker and none is free, it keeps waiting in its place,
 * and this returns true. */
bool long_writes_hold_back(struct write_view *);
/* These return false if no other long write has such a lock, and otherwise set *holder. */
bool long_writes_overlap(struct write_view *, const struct key_lock *, dw_token *holder);
bool long_writes_search(struct write_view *, key_lock_match_fn, const void *arg, dw_token *holder);

/* ---- for waiting requests (lock_waits.h) ----------------------------------------------------------- */

/* What a request's lock_holder stands for, if it is not a prepared transaction. */
enum long_wait {
  LONG_WAIT_NONE,
  LONG_WAIT_FOR_LOCK,
  LONG_WAIT_FOR_OWN_WORKER,
  LONG_WAIT_FOR_SLOT,
  LONG_WAIT_FOR_TRIGGER
};
enum long_wait long_wait_of(const dw_token *holder);
REQUIRES_MU bool long_wait_goes_on(const dw_engine *, const dw_token *holder); /* requires the log role */

/* For a request that has a long write. The first returns true if its worker still runs. The worker then stops, and
 * answers the request with `rc` and this thread's message. Call the second when the request is answered. */
REQUIRES_MU bool long_write_fail_later(struct write_request *, int rc);
REQUIRES_MU void long_write_let_go(dw_engine *, struct write_request *);

/* ---- for a worker's view (write_view.c) ------------------------------------------------------------ */

/* Locks the key or range for reading, and waits until the store is up to date. `logged_key` includes the namespace. */
int long_write_lock(struct write_view *, const struct key_lock *, const uint8_t *logged_key);
uint64_t long_write_expiry_ms(const struct write_view *); /* the time by which stored keys count as expired */
void long_write_note_deadline(struct write_view *, uint64_t deadline_ms); /* of a key that it has met, or 0 */
/* Call these around a use of the trigger. If the first returns false, the answer does not matter. */
bool long_write_begin_reading(struct write_view *);
void long_write_end_reading(struct write_view *);

#endif
