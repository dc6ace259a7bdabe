/* Rules by which a module raises what a write waits for, or changes its priority, depending on its keys and its user.
 *
 * A request gets the rules of its operations before it is queued. A conditional write's keys are certain only once it
 * is decided, so the log leader asks again. The engine asks only while write_rules_in_use, and without the commit
 * mutex. */
#ifndef DW_ENGINE_COMMIT_WRITE_RULES_H
#define DW_ENGINE_COMMIT_WRITE_RULES_H

#include <stdatomic.h>

#include "engine/commit/batch.h"

struct write_request;

/* The minimum for a write. All zero requires nothing. */
struct write_policy {
  uint8_t mode;    /* a dw_mode; DW_MODE_DEFAULT keeps the node's mode */
  uint8_t acks;    /* followers; 0 keeps the cluster's number */
  uint8_t regions; /* other regions */
};

/* The strictest policy of a commit's keys and its user. It starts zeroed. */
struct commit_policy {
  struct write_policy minimum;
  bool keeps_default; /* a key has no policy with a mode, so the commit must not be weaker than the node's default */
};

struct write_rules {
  /* The module sets these three in its `init` (modules/modules.h). */
  uint32_t feature; /* the BLOCK_FEATURE_* of a store that may have rules */
  /* Sets the need and the priority of a request that is not queued yet. The batch has its operations. */
  int (*before_queue)(dw_engine *, const dw_batch *, struct write_request *);
  /* For a decided request that will log the operations in `own` and `out`. Sets *changed if its need has changed.
   * Returns an error, such as DW_NOT_ENOUGH_FOLLOWERS, if it must not be logged. Runs with the log role. Unless `most`
   * is NULL, the rules ask for no more than that. */
  int (*after_decide)(dw_engine *, struct write_request *, const uint8_t *own, size_t own_n, const dw_batch *out,
                      const struct write_policy *most, bool *changed);

  atomic_uint_fast64_t changes;  /* increases whenever the rules may have changed */
  atomic_uint_fast64_t empty_at; /* `changes` when the module last found no rule */
  atomic_bool has_priorities;
};
struct write_rules *engine_write_rules(dw_engine *); /* valid until the engine closes; any thread */

/* Returns false if there is certainly no rule. This is all that rules cost a cluster without any. */
static inline bool write_rules_in_use(const struct write_rules *r) {
  return atomic_load_explicit(&r->changes, memory_order_acquire) !=
         atomic_load_explicit(&r->empty_at, memory_order_acquire);
}
/* Call it after the stored rules or users have changed, and before that is announced. Takes no lock. */
static inline void write_rules_invalidate(struct write_rules *r) {
  atomic_fetch_add(&r->changes, 1);
}

#endif
