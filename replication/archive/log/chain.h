/* Checks by chain hash that the archived log continues from a log position. The catalog joins objects only by LSN
 * and epoch.
 *
 * An object's header has the positions at both of its ends, so nothing is read if the position lies between two
 * objects. If it
 * lies inside an object (after a failover, or if two nodes archived at once), that object is downloaded into
 * `scratch` and
 * checked. The catalog is never reloaded.
 *
 * Both functions return the bucket's errors, DW_UNSUPPORTED, or:
 *   DW_NOT_FOUND  an object has been merged since the catalog was loaded
 *   DW_CORRUPT    no usable object holds the commit
 *   DW_DIVERGED   the object that holds it belongs to another timeline */
#ifndef DW_ARCHIVE_LOG_CHAIN_H
#define DW_ARCHIVE_LOG_CHAIN_H

#include "replication/archive/log/catalog.h"

/* Checks that `epoch` continues from `pos`. Sets *object to the object that a reader would use next, even on
 * DW_DIVERGED. */
int chain_continues(struct catalog *, uint64_t epoch, const struct wal_pos *pos, size_t *object, struct buf *scratch);
/* Finds the position after commit `lsn` in this object. Returns DW_DIVERGED if no block ends with that commit, and
 * DW_CORRUPT if the object is damaged. */
int chain_end_inside(struct catalog *, size_t object, dw_lsn lsn, struct wal_pos *out, struct buf *scratch);

#endif
