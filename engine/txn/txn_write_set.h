/* A sorted index of a transaction's own writes, so that its reads can see them. It consists of sorted runs
 * (store/run.h) of the batch's operations, built only when the transaction reads. A run is merged with the new
 * operations unless it is at least twice as long, so there are few runs. */
#ifndef DW_ENGINE_TXN_TXN_WRITE_SET_H
#define DW_ENGINE_TXN_TXN_WRITE_SET_H

#include "engine/commit/batch.h"
#include "engine/store/run.h"

#define TXN_RUNS 32u

struct txn_writes {
  struct run *run[TXN_RUNS]; /* oldest first */
  size_t from[TXN_RUNS];     /* the offset of each run's first operation in the batch */
  uint32_t before[TXN_RUNS]; /* the number of operations before each run */
  unsigned n;
  size_t to; /* the offset in the batch up to which the runs reach */
  uint32_t ops, clears;
  struct buf scratch;
};

/* Brings the runs up to date with the whole batch. Returns DW_NO_MEMORY on failure. */
int txn_writes_sort(struct txn_writes *, const dw_batch *);
/* Finds the last operation on a key, which includes its namespace. Returns DW_OK, DW_NOT_FOUND or DW_NO_MEMORY. */
int txn_writes_find(struct txn_writes *, const dw_batch *, const uint8_t *key, size_t klen, struct wal_op *);
void txn_writes_free(struct txn_writes *);

#endif
