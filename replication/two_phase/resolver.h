/* Drives resolution.h while this node is the primary: finishes the transactions whose callers have died, and confirms
 * commits at their deciders. Its threads exist only once the cluster has prepared a transaction. */
#ifndef DW_TWO_PHASE_RESOLVER_H
#define DW_TWO_PHASE_RESOLVER_H

#include "dabbawal.h"

int two_phase_resolver_create(dw_engine *); /* Errors: DW_NO_MEMORY */
/* Starts the thread if it is needed, and otherwise costs two atomic loads. Any thread, until
 * two_phase_resolver_destroy. */
void two_phase_resolver_check(dw_engine *);
/* Gets the prepared transaction that was the oldest at the last scan, or zeros if there was none or this node is not
 * the primary. Any thread, until two_phase_resolver_destroy. */
dw_token two_phase_resolver_oldest(dw_engine *);
/* Call both, in this order. They accept an engine without a resolver. */
void two_phase_resolver_stop(dw_engine *);
void two_phase_resolver_destroy(dw_engine *);

#endif
