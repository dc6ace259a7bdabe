/* What a batch asks for beside its operations: conditions, adds to counters, deadlines, a name. Made when the first one is asked for; evaluated in the log's order by
 * plan_decide (conditional_write.h), and what comes of it is for the thread that is answered, as its error message is. */
#ifndef DW_PLAN_H
#define DW_PLAN_H

#include "engine/txn/conditional_write.h"
#include "wal/base/bytes.h"

struct txn_reads;

struct plan {
  struct txn_reads *reads; /* of a transaction: nobody has written there since. NULL: it has read nothing */
  struct buf conditions; /* condition.c's */
  uint32_t conditions_n;
  struct buf adds; /* counter.c's */
  uint32_t adds_n;
  struct buf ends; /* ttl.h: struct plan_end, in order */
  bool named;
  dw_token token; /* token.c's */
};
void plan_free(struct plan *); /* NULL is fine */
struct plan *plan_of(dw_batch *); /* makes it; NULL: no memory, and says so */

struct plan_result {
  uint32_t failed; /* condition, counted from 0; UINT32_MAX: none did */
  uint32_t added_n;
  int64_t added[DW_MAX_ADDED]; /* what the counters stand at; after a DW_CONFLICT the last is the one that is in the way */
};
void plan_result_show(const struct plan_result *); /* to this thread */
/* Likewise, of a write that was answered so: of one that is certainly not done, but for conflicts, no numbers stay. */
void plan_result_answer(struct plan_result *, int rc, dw_lsn);

/* A batch with a plan, as dw_write and the asynchronous calls. */
int plan_write(dw_engine *, const dw_write_options *, const dw_batch *, dw_lsn *);
int plan_write_async(dw_engine *, const dw_write_options *, const dw_batch *, bool tries, dw_commit_fn fn, void *arg);

/* The batch's own operations (exact_own), which go into `out` piece by piece, and get their deadlines on the way. */
struct plan_own {
  const struct plan *plan;
  struct exact_view *view;
  const uint8_t *body;
  size_t n, at, ends_at;
  uint32_t ops;
};
int plan_copy_own(struct plan_own *, uint32_t ops, dw_batch *out); /* until so many are there */

/* condition.c */
int conditions_hold(const struct plan *, struct exact_view *, uint32_t *failed); /* DW_OK, DW_CONFLICT, an error */
/* counter.c: the batch's own operations go into `out` as well, in their order */
int adds_apply(const struct plan *, struct exact_view *, dw_batch *out, struct plan_result *);

#endif
