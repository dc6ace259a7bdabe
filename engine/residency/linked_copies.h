/* The clusters that have pulled keys from this one. They still have those keys when their link is gone, so a new rule
 * must consider them until an operator calls dw_residency_forget.
 *
 *   NS_RESIDENCY  "link:" cluster 0x00 prefix -> the region in the puller's certificate, which may be empty
 *
 * Any thread may call these functions. They read the disk. */
#ifndef DW_ENGINE_RESIDENCY_LINKED_COPIES_H
#define DW_ENGINE_RESIDENCY_LINKED_COPIES_H

#include "engine/residency/residency_rules.h"

/* Queues the record unless the store has it. The write may fail, so call this again while the link runs. */
void linked_copy_note(dw_engine *, const char *cluster, dw_bytes prefix, const char *region);
/* Like dw_residency_copies, but does not set `permitted`. */
int linked_copies_visit(dw_engine *, int (*visit)(void *arg, dw_copy *), void *arg);

#endif
