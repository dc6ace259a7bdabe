/* Removes archived log on purpose, and records the removal so that it is not mistaken for a gap. */
#ifndef DW_ARCHIVE_LOG_REMOVAL_H
#define DW_ARCHIVE_LOG_REMOVAL_H

#include "replication/archive/log/catalog.h"

/* Deletes the objects, of all epochs so far, whose commits all lie in `first` to `last`, and the indexes that list
 * no other object. The object with the newest commit is always kept, because archivers continue from it.
 *
 * A removal marker is written first, and hides these objects from every catalog. After an error or a crash, the same
 * call
 * finishes the work. If bucket->write_once is set, it writes a removal notice first, stops at the first locked
 * object, and
 * writes the marker last.
 *
 * The catalog must be complete (from_lsn 0), and is reloaded. Adds what was deleted to *objects and *bytes, which
 * may be NULL.
 * Returns DW_NO_MEMORY or the bucket's errors. */
int archive_remove_log(struct catalog *, dw_lsn first, dw_lsn last, uint64_t *objects, uint64_t *bytes);

/* Lists the removal notices, CLUSTER/unfinished/removal-FIRST-LAST-EPOCH: empty objects that say that retention has
 * begun to delete this range from a write-once bucket. Unlike a mark, a notice hides no object from a restore. Older
 * releases ignore the name. Returns the first error of `fn` or of the bucket. */
typedef int removal_notice_fn(void *arg, const struct catalog_removal *range);
int archive_list_removal_notices(const struct catalog *, removal_notice_fn *fn, void *arg);

#endif
