/* A thread that asks one decider and acts on its answers, so that an unreachable decider delays no other. */
#ifndef DW_TWO_PHASE_RESOLVER_WORKER_H
#define DW_TWO_PHASE_RESOLVER_WORKER_H

#include <stdbool.h>

#include "dabbawal_prepared.h"
#include "wal/base/bytes.h"

struct resolver_worker;

/* The entry says how the decider is reached. */
int resolver_worker_start(dw_engine *, const dw_prepared *, struct resolver_worker **);
bool resolver_worker_serves(const struct resolver_worker *, const dw_prepared *);
/* Takes an array of struct prepared_step, which replaces one that the worker has not begun. Leaves the buffer zeroed.
 */
void resolver_worker_give(struct resolver_worker *, struct buf *questions);
void resolver_worker_stop(struct resolver_worker *); /* also frees it */

#endif
