/* Detects objects that were deleted from an archive other than by retention, and records the loss in the archive.
 *
 * A node remembers which LSN ranges it has seen archived, and compares them with listings. It also looks for the
 * archive's marker object, whose absence shows that the archive was emptied, even while the node was stopped.
 *
 *   CLUSTER.loss    one line of text that says what was found. All nodes and `archive verify` report it until an
 *                   operator deletes it. It is stored beside the cluster's directory, where older releases
 *                   ignore unknown names
 *
 * Calls block and return the bucket's errors or DW_NO_MEMORY. For one thread. */
#ifndef DW_ARCHIVE_BACKUP_LOSS_DETECT_H
#define DW_ARCHIVE_BACKUP_LOSS_DETECT_H

#include "replication/archive/log/catalog.h"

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

/* Zero-initialize. */
struct loss_watch {
  struct buf known;   /* the ranges that were seen archived, sorted and disjoint */
  uint64_t explained; /* hash of what the recent catalog lacked when a listing showed no loss */
  uint64_t suspected; /* hash of what the last listing lacked; 0: nothing */
  uint64_t listed;    /* objects in the last listing */
  dw_lsn cold_lsn;    /* the highest LSN that the last listing showed in a cold storage class; 0: none */
};

/* `recent` has just been loaded, and `tip` was archived before that (to.lsn 0: nothing was). Lists the whole log if
 * `list` is set or something seems to be missing; otherwise it makes no request. `what` gets a description of the loss,
 * or "". Each loss is reported once, when two calls in a row find the same ranges missing: a listing can miss objects
 * while they are merged or removed. */
int loss_watch_step(struct loss_watch *, const struct catalog *recent, const struct object_header *tip, bool list,
                    char what[LOSS_TEXT_BYTES]);
void loss_watch_free(struct loss_watch *);

#endif
