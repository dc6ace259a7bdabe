/* What a transaction has written so far, in key order, for its own reads: runs (store/run.h) of the batch's operations. Few, since one
 * that is not twice as long as what comes is made anew with it; and none while nobody reads. */
#ifndef DW_TXN_WRITES_H
#define DW_TXN_WRITES_H

#include "engine/commit/batch.h"
#include "engine/store/run.h"

#define TXN_RUNS 32u

struct txn_writes {
  struct run *run[TXN_RUNS]; /* the oldest first */
  size_t from[TXN_RUNS];     /* where each one's operations begin in the batch, */
  uint32_t before[TXN_RUNS]; /* and how many come before */
  unsigned n;
  size_t to; /* so far they reach */
  uint32_t ops, clears;
  struct buf scratch;
};

int txn_writes_sort(struct txn_writes *, const dw_batch *); /* all of the batch is in runs; DW_NO_MEMORY */
/* The last operation on the key, which has its namespace. DW_NOT_FOUND; DW_NO_MEMORY. */
int txn_writes_find(struct txn_writes *, const dw_batch *, const uint8_t *key, size_t klen, struct wal_op *);
void txn_writes_free(struct txn_writes *);

#endif
