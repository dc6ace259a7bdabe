/* Drives resolution.h while this node is the primary: finishes the transactions whose callers have died, and confirms
 * commits at their deciders. Its threads exist only once the cluster has prepared a transaction. */
#ifndef DW_TWO_PHASE_RESOLVER_H
#define DW_TWO_PHASE_RESOLVER_H

#include "dabbawal.h"

int resolver_create(dw_engine *); /* Errors: DW_NO_MEMORY */
/* Starts the thread if it is needed, and otherwise costs two atomic loads. Any thread, until resolver_destroy. */
void resolver_check(dw_engine *);
/* Call both, in this order. They accept an engine without a resolver. */
void resolver_stop(dw_engine *);
void resolver_destroy(dw_engine *);

#endif
