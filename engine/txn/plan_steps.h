/* The steps of a plan: the operations on collections and expiry times that a transaction has made.
 *
 * The transaction has already run each one on its own copy of the key (txn_collections.h). The log leader runs them
 * again, between the batch's puts, deletes and increments. Their keys are in the read set, so the results are the same
 * unless something has expired, which is a conflict. */
#ifndef DW_ENGINE_TXN_PLAN_STEPS_H
#define DW_ENGINE_TXN_PLAN_STEPS_H

#include "engine/collections/execute/execute.h"
#include "engine/txn/batch_plan.h"

/* Makes sure that the next steps_add of this operation succeeds. Returns DW_NO_MEMORY, or DW_INVALID for too much data.
 */
int steps_reserve(dw_batch *, const dw_operation *);
/* Copies the operation and its outcome into the batch's plan. */
void steps_add(dw_batch *, const struct execution *);
/* Runs the remaining steps that were added while the plan had at most `adds` increments. */
int steps_apply(struct plan_own *, uint32_t adds, dw_batch *out, struct plan_result *);
/* Returns DW_INVALID if the plan has both a token and a step that takes or delivers elements. */
int steps_check_token(const struct plan *);
void steps_each_key(const struct plan *, void (*visit)(void *arg, const void *key, size_t n), void *arg);

#endif
