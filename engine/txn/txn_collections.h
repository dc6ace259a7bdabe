/* A transaction's own copies of the collections that it uses. Each is an open handle on the transaction's snapshot,
 * whose changes are never saved. They give the results of operations; the commit repeats those (plan_steps.h). */
#ifndef DW_ENGINE_TXN_TXN_COLLECTIONS_H
#define DW_ENGINE_TXN_TXN_COLLECTIONS_H

#include "engine/collections/execute/execute.h"
#include "engine/txn/txn_read_set.h"
#include "engine/txn/txn_write_set.h"

/* Zero it, and set the first four members before the first operation. */
struct txn_collections {
  dw_snapshot *snapshot; /* owned */
  struct txn_reads *reads;
  struct txn_writes *writes;
  dw_batch *batch;

  struct hash_index keys; /* an array of struct txn_key */
  struct {
    size_t bytes, adds, ttls; /* offsets in the batch's body and in its plan */
    uint32_t ops;
  } seen; /* `keys` reflects the batch up to here */
  uint32_t clears;
};

/* Runs a valid operation, and adds it to the batch's plan if it writes. If it fails with `changed` set, the copy is
 * half changed, and the transaction must end. */
int txn_collections_execute(struct txn_collections *, struct execution *);
/* Returns true if operations have changed the key since its last put or delete. *rc is then the result of a get. */
bool txn_collections_answer_get(struct txn_collections *, struct slice key, int *rc);
void txn_collections_free(struct txn_collections *);

#endif
