/* A write request, and the lists on which requests wait for the log leader, for commit and apply, or for followers
 * (pipeline.c). `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_COMMIT_REQUEST_H
#define DW_ENGINE_COMMIT_REQUEST_H

#include <stdatomic.h>

#include "engine/admission/admission.h"
#include "engine/commit/batch.h"
#include "engine/core/engine.h"
#include "engine/commit/write_rules.h"
#include "engine/conditional/conditional_write.h"
#include "wal/base/status.h"

enum request_state { REQUEST_QUEUED, REQUEST_TAKEN, REQUEST_LOGGED, REQUEST_DONE, REQUEST_LOCKED };

/* One write in progress. A synchronous request is on its writer's stack. An asynchronous one is on the heap, usually
 * followed by its body. `mu` guards all fields, with two exceptions: the log leader reads `body` and `need` of the
 * requests that it has taken, and `signal` is atomic (request_wait.c). */
struct write_request {
  struct write_request *next;
  const uint8_t *body;
  uint8_t *own; /* the body, if an asynchronous request must free it; otherwise NULL */
  uint32_t body_bytes, ops;
  uint32_t ext_bytes; /* bytes of the body that precede the operations */
  enum batch_kind kind;
  uint32_t features;         /* as in dw_batch */
  uint32_t decided_features; /* added by `decide`, when the group can no longer be split into more blocks */
  uint32_t user;             /* user id (write_user.h), or 0 */
  struct wal_block *built;   /* the prebuilt block of a large write until the log leader takes it, or NULL */
  struct block_need need;
  struct block_need asked;     /* the need without policies */
  struct commit_policy policy; /* what `need` includes; only the log leader uses it once the request is queued */
  uint64_t queued_ns, timeout_ns, deadline_ns;
  struct write_stream *stream; /* may be NULL; valid only until the request is logged or decided */
  const void *thread;          /* identifies the submitting thread, or is NULL; only compared */
  enum write_priority priority;
  uint32_t admitted_cost; /* 0 unless admission control counts the request */
  uint64_t admitted_ns;
  uint32_t expected_bytes; /* of the arguments that `plan` holds, if the submitter has said */
  enum request_state state;
  uint64_t number; /* sequence number for drain.c */
  dw_lsn lsn;
  dw_lsn after; /* once logged or decided, the request is answered when this LSN is applied */

  /* Used by conditional_write.c. */
  write_decide_fn decide; /* determines what to write, just before logging; NULL writes `body` */
  void *plan;             /* the argument of `decide` */
  uint64_t key_hash;      /* as in struct write_source */
  bool made;              /* the log leader built the body, at `made_at` in its `bodies`; valid for this group only */
  bool decided;           /* nothing is logged, and `verdict` is the result */
  bool behind_lock;       /* it waits only because an earlier write does (conditional/lock_waits.h) */
  bool is_long;           /* it has exceeded the leader's budget (conditional/long_write.h) */
  bool has_long_trigger;  /* so has its trigger (conditional/write_trigger.h) */
  int verdict;
  size_t made_at;
  dw_token lock_holder;          /* of the lock for which it has last waited, or all zero */
  struct long_write *long_write; /* its current attempt on a worker, or NULL */
  uint64_t wanted_hash;          /* of the key that has ended its last attempt, or 0 */
  uint64_t allowed_ms;           /* for its next attempt, if a key has expired during an earlier one; or 0 */

  int rc;
  enum error_reason reason;
  uint16_t slot;
  char error[256];
  dw_commit_fn fn; /* NULL for a synchronous request */
  void *arg;
  atomic_uint signal; /* this and the next two fields are for synchronous requests only */
  atomic_uint *bell;  /* the engine's futex word on which this writer's group sleeps */
  uint32_t bell_bit;
};

/* Call when a queued request is refused for a reason that may pass, before any later request is decided. */
static inline void request_stop_stream(const struct write_request *r) {
  if (r->stream && r->stream->stops_at_refusal) r->stream->stopped = true;
}

/* Returns the error for a request whose stream has stopped, and otherwise DW_OK. */
static inline int request_check_stream(const struct write_request *r) {
  if (!r->stream || !r->stream->stopped) return DW_OK;
  return dw_fail(DW_TIMEOUT, "nothing was written: an earlier write of this connection was refused; send both again");
}

/* Sleeping and waking of synchronous writers (request_wait.c). After SIGNAL_DONE only the writer may touch its
 * request. */
enum request_signal { SIGNAL_NONE, SIGNAL_NOTIFIED, SIGNAL_DONE, SIGNAL_ASLEEP };
struct request_list;
/* Wakes the writer because a role may be free. Requires mu. */
REQUIRES_MU void request_notify(struct write_request *);
/* Like request_notify, but the caller passes the result to engine_wake after releasing mu. */
struct sleeper request_notify_deferred(struct write_request *);
/* Wakes the writers of answered requests and empties the list. Call it without mu. */
WITHOUT_MU void requests_done(struct request_list *done);
/* Sleeps until the request is signalled or the monotonic deadline passes. If `soon` is set, spins briefly first.
 * Call it without mu. Returns true if the request is answered; the writer can then read the result without mu. */
WITHOUT_MU bool request_wait(struct env *, struct write_request *, bool soon, uint64_t deadline_ns);
bool request_done(struct write_request *);

struct request_list {
  struct write_request *head, **tail;
  size_t count, bytes, deciding; /* `deciding` counts the requests that have a `decide` function */
};
/* Overwrites `into` with the contents of `from`, and empties `from`. */
void request_list_take(struct request_list *into, struct request_list *from);
void request_list_init(struct request_list *);
void request_list_push(struct request_list *, struct write_request *);
void request_list_push_first(struct request_list *, struct write_request *);
/* Inserts the request before the first one that has a higher `after`. */
void request_list_insert(struct request_list *, struct write_request *);
struct write_request *request_list_pop(struct request_list *);
bool request_list_remove(struct request_list *, struct write_request *);
void request_list_join(struct request_list *, struct request_list *behind); /* appends `behind` and empties it */

/* Returns the LSN to report for an answered request. With an error, 0 means that nothing was written. */
dw_lsn request_lsn(const struct write_request *);
/* Stores this thread's error message and reason in the request. */
void request_keep_error(struct write_request *);
/* Returns the result of an answered request. After an error it sets this thread's message, with the outcome. */
int request_result(const struct write_request *);
/* Returns the time at which a request that is queued or logged at `now_ns` times out. */
uint64_t request_deadline(const struct write_request *, uint64_t now_ns);

#endif
