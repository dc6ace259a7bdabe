/* Keeps the number of objects down, and the indexes up to date: merged objects first, then the indexes that name them,
 * then what they replace goes. Any step may be the last; the next round, of any node, does the rest. */
#ifndef DW_ARCHIVE_MERGE_H
#define DW_ARCHIVE_MERGE_H

#include "replication/archive/log/merge_plan.h"

/* One round, with a catalogue that has just been loaded, and is loaded anew if need be. Damaged objects stay as they are,
 * and become its faults. In a write-once bucket it only writes the indexes of finished days. Errors of the bucket,
 * DW_NO_MEMORY. Blocks. */
int merge_round(struct catalogue *, const struct merge_limits *);

#endif
