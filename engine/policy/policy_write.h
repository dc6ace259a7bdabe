/* Applies policies to write requests, as the engine's write rules (commit/write_rules.h). */
#ifndef DW_ENGINE_POLICY_POLICY_WRITE_H
#define DW_ENGINE_POLICY_POLICY_WRITE_H

#include "engine/commit/batch.h"
#include "engine/policy/policies.h"
#include "engine/conditional/conditional_write.h"

/* A front end that knows the likely keys of a conditional write points this at their lookup while it submits the write.
 * That decides the write's priority and the checks before the queue. The minimum holds without it. */
extern _Thread_local const struct policy_lookup *policy_hint_of_thread;

/* Like policy_lookup_begin for this thread's user, but returns false if there are no policies, or after an error. */
bool policy_hint_begin(dw_engine *, struct policy_lookup *);

void policy_write_register(struct write_rules *);

#endif
