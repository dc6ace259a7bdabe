/* Merges small log objects and updates the daily indexes. It writes the merged objects, then the indexes, and then
 * deletes the replaced objects. It can be interrupted at any step; the next round, on any node, finishes the work. */
#ifndef DW_ARCHIVE_LOG_MERGE_H
#define DW_ARCHIVE_LOG_MERGE_H

#include "replication/archive/log/merging/merge_plan.h"

/* Runs one round on a freshly loaded catalog, and may reload it. Damaged objects are left in place and recorded as
 * faults. In a write-once bucket it only writes the indexes of finished days. Blocks. Returns DW_NO_MEMORY or the
 * bucket's errors. */
int merge_round(struct catalog *, const struct merge_limits *);

#endif
