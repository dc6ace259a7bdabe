/* Applies policies to write requests.
 *
 * A request gets the policy of its operations before it is queued. A conditional write's keys are certain only once it
 * is decided, so the log leader looks again, and starts from what the writer asked for. Call policy_before_queue and
 * policy_after_decide only if policies_in_use, and without the engine's mutex. */
#ifndef DW_ENGINE_POLICY_POLICY_WRITE_H
#define DW_ENGINE_POLICY_POLICY_WRITE_H

#include "engine/commit/batch.h"
#include "engine/policy/policies.h"
#include "engine/txn/conditional_write.h"

struct write_request;

/* A front end that knows the likely keys of a conditional write points this at their lookup while it submits the write.
 * That decides the write's priority and the checks before the queue. The minimum holds without it. */
extern _Thread_local const struct policy_lookup *policy_hint_of_thread;

/* Like policy_lookup_begin for this thread's user, but returns false if there are no policies, or after an error. */
bool policy_hint_begin(dw_engine *, struct policy_lookup *);

/* Like conditional_write, for a write whose only key is known. Any thread may call it, also without policies. */
int policy_write_key(dw_engine *, const dw_write_options *, const void *key, size_t n, const struct conditional_write *,
                     dw_lsn *);

/* Sets the need and the priority of a request that is not queued yet. `b` has its operations. */
int policy_before_queue(dw_engine *, const dw_batch *b, struct write_request *);
/* For a decided request that will log the operations in `own` and `out`. Sets *changed if its need has changed. Returns
 * an error, such as DW_NOT_ENOUGH_FOLLOWERS, if it must not be logged. Requires the log role. Unless `most` is NULL,
 * the policy asks for no more than that. */
int policy_after_decide(dw_engine *, struct write_request *, const uint8_t *own, size_t own_n, const dw_batch *out,
                        const struct write_policy *most, bool *changed);

#endif
