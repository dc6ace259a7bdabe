/* Gives up archived log on purpose, so that nobody takes the hole for a gap. */
#ifndef DW_ARCHIVE_REMOVAL_H
#define DW_ARCHIVE_REMOVAL_H

#include "replication/archive/log/catalog.h"

/* Removes the objects, of all epochs so far, that hold no commit but from `first` to `last`, and the indexes that name
 * nothing else. The object with the newest commit stays in any case: archivers go on from there.
 * A mark is written first, and from then on no catalogue has these objects; so after an error or a crash the same call
 * does the rest. If bucket->write_once is set, it stops at the first locked object and writes the mark afterwards,
 * and a removal notice first.
 * The catalogue has to be whole (from_lsn 0), and is reloaded. *objects and *bytes (may be NULL) grow
 * by what was removed. Errors of the bucket, DW_NO_MEMORY. */
int archive_remove_log(struct catalogue *, dw_lsn first, dw_lsn last, uint64_t *objects, uint64_t *bytes);

/* Lists the removal notices, CLUSTER/unfinished/removal-FIRST-LAST-EPOCH: empty objects that say that retention has begun
 * to delete this range from a write-once bucket. Unlike a mark, a notice hides no object from a restore. Older releases
 * ignore the name. Returns the first error of `fn` or of the bucket. */
typedef int removal_notice_fn(void *arg, const struct catalogue_mark *range);
int archive_list_removal_notices(const struct catalogue *, removal_notice_fn *fn, void *arg);

#endif
