/* A trigger lets a module refuse writes to some keys, or add records of its own to their commits. The log leader runs
 * it after a write's decide function, and only while it is `in_use`. Everything here requires the log role.
 *
 * A large write runs its trigger on a worker instead (long_write.h). That worker takes the module's lock, for which the
 * module's own writes wait, and works with a private copy of the module's state. Clients' writes to other keys go on.
 */
#ifndef DW_ENGINE_CONDITIONAL_WRITE_TRIGGER_H
#define DW_ENGINE_CONDITIONAL_WRITE_TRIGGER_H

#include "engine/conditional/conditional_write.h"
#include "wal/format.h"

/* What the put of a string does not show. */
enum operation_kind { NOTE_INCREMENT, NOTE_TTL_CHANGE, NOTE_AFTER_MISS };
struct operation_note {
  uint32_t op;
  uint32_t kind; /* an operation_kind; the struct has no padding, so lists can be compared as bytes */
  int64_t delta;
};

/* A write after its decide function. */
struct triggering_write {
  struct wal_commit own, decided;     /* the request's own operations, and those that follow them */
  const struct operation_note *notes; /* in rising order; they refer to `decided` */
  size_t notes_n;
};

#define TRIGGER_SHORT_RECORDS 2048u /* the leader reads about this many records for one write */

struct trigger_ops {
  uint32_t feature; /* the BLOCK_FEATURE_* of a log in which keys may have the trigger */
  uint8_t lock_ns;  /* a namespace of the module, which names its lock */

  /* Runs before each write is decided. Sets `loaded` and `in_use`, and has the errors of write_view_get. */
  int (*begin)(struct write_view *);
  bool (*has_key)(const dw_engine *, const uint8_t *key, size_t klen);
  /* Returns true if the trigger must see each element of such a key in the commit that changes it. */
  bool (*has_elements)(const dw_engine *, const uint8_t *key, size_t klen);
  /* Returns true if the operations may change such a key. */
  bool (*touches)(const dw_engine *, const uint8_t *body, size_t n);
  /* Returns true if the `ops` operations change only single keys of databases, and no such key. */
  bool (*ignores)(const dw_engine *, const uint8_t *body, size_t n, uint32_t ops);
  int (*check_waiting)(struct write_view *, const void *key, size_t klen);
  int (*check_increment)(struct write_view *, const void *key, size_t klen, bool is_fraction);
  int (*check_past_deadline)(struct write_view *, const void *key, size_t klen, uint64_t deadline_ms);
  /* Like write_view_check_missing_key, in the leader, for a key that the store no longer has. */
  int (*check_swept_key)(struct write_view *, uint8_t ns, const void *key, size_t klen);
  bool (*may_refund)(struct write_view *, const void *key, size_t klen, dw_lsn reserved);
  int (*check_token)(struct write_view *, const dw_token *, const struct block_need *, enum token_attempt,
                     bool has_key);
  /* Follows check_token if the write changes such a key, unless the router has made the token. It can refuse too. */
  int (*use_token)(struct write_view *, const dw_token *, dw_batch *out);
  int (*check_reservation)(struct write_view *, const void *key, size_t klen, dw_lsn reserved, bool refunds);
  /* Returns DW_CONFLICT if the sweep must leave this expired key for a later write. */
  int (*check_expiry)(struct write_view *, uint8_t ns, const void *key, size_t klen);
  /* Refuses the write, or adds the module's records to `out`, which the view reads and which starts empty. `out` may
   * also get copies of the write's operations. Only those for which `owns_op` returns true are logged. It may
   * require features, if `owns_op` accepts the operations that enable them. */
  int (*run)(struct write_view *, const struct triggering_write *, dw_batch *out);
  bool (*owns_op)(const struct wal_op *);
  /* Returns the error for a write whose write_trigger_wait was cut short. Runs with the commit mutex. */
  int (*waited_in_vain)(void);
  /* Appends the operations of a worker to `out`, and completes what needs the commit's LSN. It may run repeatedly. */
  int (*adopt)(struct write_view *, const void *worker_state, const struct wal_commit *, dw_batch *out);
  void (*free_worker_state)(void *); /* any thread; accepts NULL */
};

struct write_trigger {
  const struct trigger_ops *ops; /* exactly one module sets it, in its `init` (modules/modules.h) */
  bool loaded;                   /* the module's settings match the log */
  bool in_use;                   /* the log has settings, or may have */
  bool internal;                 /* the current write is the module's own, so the trigger does not run */
  uint64_t wakeups;              /* the number of calls of write_trigger_wake */
};
struct write_trigger *engine_write_trigger(const dw_engine *);

/* ---- for decide functions -------------------------------------------------------------------------- */

bool write_view_has_trigger(struct write_view *, const void *key, size_t klen);
bool write_view_has_element_trigger(struct write_view *, const void *key, size_t klen); /* see has_elements */
/* Like write_view_note_increment, for a put that changes only the expiry time. */
int write_view_note_ttl_change(struct write_view *, uint32_t op);
/* The same for a put that may depend on its key being missing, as with SET NX or APPEND. */
int write_view_note_miss(struct write_view *, uint32_t op);
/* Returns the error with which the trigger would refuse an increment of the key. For a decide function that must know
 * this in advance, or whose increment is a fraction. DW_CONFLICT means that the refusal is temporary. */
int write_view_check_increment(struct write_view *, const void *key, size_t klen, bool is_fraction);
/* Call it before a key is deleted because a client has given it an expiry time in the past. Returns DW_CONFLICT if that
 * time may not have passed. */
int write_view_check_past_deadline(struct write_view *, const void *key, size_t klen, uint64_t deadline_ms);
/* For a delete of a key that the view does not show. Returns DW_OK if the key has expired and the trigger must
 * see that delete all the same, and otherwise DW_NOT_FOUND. A worker finds only keys that are not swept yet. It also
 * has the errors of write_view_get. */
int write_view_check_missing_key(struct write_view *, uint8_t ns, const void *key, size_t klen);
/* Returns false if the reservation from this LSN may have ended in a history that this cluster has lost. */
bool write_view_may_refund(struct write_view *, const void *key, size_t klen, dw_lsn reserved);
/* Returns the error with which the trigger refuses all writes to the key until its settings change. For a write that is
 * about to wait for the key. */
int write_view_check_waiting(struct write_view *, const void *key, size_t klen);

/* In the leader, for an idempotency token without a record, once `out` has the write's operations. Fails if the module
 * may bring back an earlier attempt without its record: with DW_TIMEOUT while it does not know yet, and otherwise with
 * DW_STALE or DW_UNSUPPORTED. A write that changes only keys that never had the trigger is exempt. */
int write_view_check_token(struct write_view *, const dw_token *);
/* The same for a write that goes on to record the token. It can add an operation to `out`, and also has the errors of
 * write_view_require_failover_safety. */
int write_view_use_token(struct write_view *, const dw_token *);
/* Like write_view_check_token, before the write is decided. `changes_key` says whether an earlier attempt may have
 * changed a key with the trigger. */
int write_view_check_token_early(struct write_view *, const dw_token *, bool changes_key);
/* In the leader, before a reservation of the counter ends. It returns DW_TIMEOUT while the module may bring back an
 * earlier end, and has the effect and the errors of write_view_require_failover_safety if that must not happen. */
int write_view_check_reservation(struct write_view *, const void *key, size_t klen, dw_lsn reserved, bool refunds);

int write_view_check_expiry(struct write_view *, uint8_t ns, const void *key, size_t klen); /* in the leader */

/* ---- for the module -------------------------------------------------------------------------------- */

/* For `run`, before it reads this many records. Pass an error on; the write may then move to a worker. */
int write_trigger_expect(struct write_view *, uint64_t records);
/* For `run`, instead of a refusal that may soon end. The first returns true if the write is in the leader, and is
 * younger than the limit and half of its timeout. The second returns an error to pass on. The write is then decided
 * again after the next write_trigger_wake, which the module must call soon. That does nothing on a worker. */
bool write_trigger_may_wait(const struct write_view *, uint64_t limit_ns);
int write_trigger_wait(struct write_view *);
void write_trigger_wake(struct write_view *);
/* In the leader, makes the write wait if a worker has the module's lock. A worker takes the lock, and waits until the
 * store has all earlier writes. Pass an error on. */
int write_trigger_lock(struct write_view *);
/* For a worker that has the lock. It may read the module's records once it has stored a state here. */
void **write_trigger_worker_state(struct write_view *);

#endif
