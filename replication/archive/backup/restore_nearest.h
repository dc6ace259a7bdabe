/* Finds the restorable points on both sides of a recovery target that cannot be restored. */
#ifndef DW_ARCHIVE_BACKUP_RESTORE_NEAREST_H
#define DW_ARCHIVE_BACKUP_RESTORE_NEAREST_H

#include "replication/archive/backup/restore_plan.h"

/* Call it right after a restore has failed with `rc`; it returns `rc`. After DW_NOT_FOUND and DW_CORRUPT it appends the
 * nearest points, with the options that select them, to this thread's error message. Each point has passed the checks
 * of a dry run. If the search itself fails, the message stays as it is. Blocks, and may reload the catalog. */
int nearest_add_to_error(struct catalog *, const struct bases *, const struct timeline_target *, int rc);

#endif
