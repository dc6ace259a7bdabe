/* Gives up archived log on purpose, so that nobody takes the hole for a gap. */
#ifndef DW_ARCHIVE_REMOVAL_H
#define DW_ARCHIVE_REMOVAL_H

#include "replication/archive/catalogue.h"

/* Removes the objects, of all epochs so far, that hold no commit but from `first` to `last`, and the indexes that name
 * nothing else. The object with the newest commit stays in any case: archivers go on from there.
 * A mark is written first, and from then on no catalogue has these objects; so after an error or a crash the same call
 * does the rest. If bucket->write_once is set, it stops at the first locked object and writes the mark afterwards.
 * The catalogue has to be whole (from_lsn 0), and is reloaded. *objects and *bytes (may be NULL) grow
 * by what was removed. Errors of the bucket, DW_NO_MEMORY. */
int archive_remove_log(struct catalogue *, dw_lsn first, dw_lsn last, uint64_t *objects, uint64_t *bytes);

#endif
