/* Detects log that was deleted from an archive other than by retention. A node remembers which LSN ranges it has seen
 * archived, and compares them with listings.
 *
 * Calls block and return the bucket's errors or DW_NO_MEMORY. For one thread. */
#ifndef DW_ARCHIVE_BACKUP_LOSS_DETECT_H
#define DW_ARCHIVE_BACKUP_LOSS_DETECT_H

#include "replication/archive/log/catalog.h"
#include "replication/archive/log/loss_record.h"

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
