/* What the daemons need besides the calls of dabbawal_residency.h. */
#ifndef DW_NODE_RESIDENCY_RESIDENCY_CALLS_H
#define DW_NODE_RESIDENCY_RESIDENCY_CALLS_H

#include "engine/residency/residency_rules.h"

/* Returns what dw_residency_set would say about the copies that this node knows. Changes nothing. Any thread, on any
 * node; reads the disk. */
int residency_try(dw_engine *, const struct residency_entry *);

#endif
