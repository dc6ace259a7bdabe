/* The record of objects that were deleted from an archive other than by retention, and the signs of an emptied archive.
 *
 *   CLUSTER.loss    one line of text that says what was found. All nodes and `archive verify` report it until an
 *                   operator deletes it. It is stored beside the cluster's directory, where older releases
 *                   ignore unknown names
 *
 * Calls block and return the bucket's errors or DW_NO_MEMORY. */
#ifndef DW_ARCHIVE_LOG_LOSS_RECORD_H
#define DW_ARCHIVE_LOG_LOSS_RECORD_H

#include "dabbawal.h"
#include "replication/archive/bucket/bucket.h"
#include "wal/base/hash.h"

#define LOSS_TEXT_BYTES 160u

struct loss_name {
  char text[40];
};
struct loss_name loss_record_name(const struct hash128 *cluster);
/* Reads the loss record. `text` is "" if there is none. */
int loss_record_read(struct bucket *, const struct hash128 *cluster, char text[LOSS_TEXT_BYTES]);
/* Writes the loss record. An existing record is kept, because it has the time of the first loss. */
int loss_record_write(struct bucket *, const struct hash128 *cluster, uint64_t wall_ns, const char *what);
/* Returns the name of some cluster's loss record, or "" if there is none. */
int loss_record_find_any(struct bucket *, struct loss_name *found);
/* Checks for the marker object with one request. In a directory, a missing marker is an error instead, because the
 * disk may not be mounted. */
int loss_marker_missing(struct bucket *, bool *missing);
/* Writes the loss record if this node has seen its cluster's log in the archive, and none is left. Call it before the
 * log is uploaded again. It also returns the errors of the node's disk. */
int loss_record_if_emptied(dw_engine *, struct bucket *, const struct hash128 *cluster);

/* DIR/NOMARKER keeps the absence of the marker over a restart. A file that cannot be read gives zero, and saving zero
 * deletes the file. Saving has the errors of the node's disk. */
struct marker_absence loss_load_marker_absence(dw_engine *);
int loss_save_marker_absence(dw_engine *, struct marker_absence);

#endif
