/* A batch's plan holds everything besides its plain operations: conditions, counter increments, TTLs, an idempotency
 * token, and a transaction's read set and steps (plan_steps.h). It is allocated on first use. The log leader evaluates
 * it as a conditional write (conditional_write.h). Like the error message, the result is stored in the thread that
 * receives the write's result. */
#ifndef DW_ENGINE_TXN_BATCH_PLAN_H
#define DW_ENGINE_TXN_BATCH_PLAN_H

#include "engine/conditional/conditional_write.h"
#include "wal/base/bytes.h"

struct txn_reads;

/* An entry in a batch's plan: operation number `op` is a put with a TTL. */
struct plan_ttl {
  uint32_t op;
  bool relative; /* `ms` counts from the commit time instead of the Unix epoch */
  uint64_t ms;
};

/* Makes a transaction lock its keys instead of changing them (conditional/key_locks.h). */
struct plan_locking {
  int (*begin)(const void *arg, struct write_view *); /* runs first when the write is decided */
  void (*logged)(dw_engine *);                        /* runs after a write that got an LSN */
  const void *arg;
};
/* Like dw_txn_commit (txn.c). */
int txn_commit_locking(dw_txn *, const dw_write_options *, const struct plan_locking *, dw_lsn *);

struct plan {
  struct txn_reads *reads; /* a transaction's read set, which must be unchanged; NULL if nothing was read */
  struct buf conditions;   /* encoded by condition.c */
  uint32_t conditions_n;
  struct buf adds; /* encoded by counter.c */
  uint32_t adds_n;
  struct buf ttls;  /* an array of struct plan_ttl, in operation order */
  struct buf steps; /* encoded by plan_steps.c */
  bool has_token;
  dw_token token;                     /* valid if has_token is set */
  const struct plan_locking *locking; /* borrowed; set only during txn_commit_locking */
};
void plan_free(struct plan *);    /* accepts NULL */
struct plan *plan_of(dw_batch *); /* creates the plan if needed; if out of memory, sets the error and returns NULL */

struct plan_result {
  uint32_t failed; /* the index of the condition that failed; UINT32_MAX if none did */
  uint32_t added_n;
  int64_t added[DW_MAX_ADDED]; /* the counters' values; after DW_CONFLICT, the last is the one that failed */
  bool reads_changed;          /* the transaction's read set was not valid any more */
};
struct plan_result plan_result_last(void);            /* returns the calling thread's result */
void plan_result_publish(const struct plan_result *); /* publishes the result to the calling thread */
/* Like plan_result_publish, for a write that returned `rc` and this LSN. Drops the counter values if the write
 * definitely failed, unless the error is DW_CONFLICT. */
void plan_result_finish(struct plan_result *, int rc, dw_lsn);

/* A cursor that copies the batch's own operations (write_view_batch) to `out` in parts, and adds their TTLs. */
struct plan_own {
  const struct plan *plan;
  struct write_view *view;
  const uint8_t *body;
  size_t n, at, ends_at, steps_at;
  uint32_t ops;
};
int plan_copy_own(struct plan_own *, uint32_t ops, dw_batch *out); /* stops at `ops` operations in total */

/* These load the keys that the conditions and the increments will read (prefetch_now). */
void conditions_prefetch(const struct plan *, dw_engine *, struct prefetch_set **);
void adds_prefetch(const struct plan *, dw_engine *, struct prefetch_set **);
/* Calls `visit` with the key of each increment and each step. */
void adds_each_key(const struct plan *, void (*visit)(void *arg, const void *key, size_t n), void *arg);
enum conditions_part { CONDITIONS_ON_VALUES, CONDITIONS_ON_HISTORY /* only the log leader can check these */ };
/* Checks the part's conditions with an index below *failed (condition.c). On DW_CONFLICT, lowers *failed to that of the
 * condition that failed. */
int conditions_check(const struct plan *, struct write_view *, enum conditions_part, uint32_t *failed);
/* Adds the counter increments and the steps to `out`, interleaved in order with the batch's own operations (counter.c).
 */
int adds_apply(const struct plan *, struct write_view *, dw_batch *out, struct plan_result *);

#endif
