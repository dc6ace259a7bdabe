/* Does the archived log go on from a boundary, by its chain hash? The catalogue joins objects by LSN and epoch alone.
 *
 * A header names the boundaries on both sides of its object, so where one object ends and the next begins nothing is read.
 * Where a boundary lies inside an object (behind a failover, or where two nodes have archived at once), that one is
 * fetched into `scratch` and checked in full. The catalogue is never loaded anew here.
 *
 * Errors of both: DW_NOT_FOUND: an object has been merged since the catalogue was loaded. DW_CORRUPT: no usable object has
 * the commit. DW_DIVERGED: the one that has is of another history. DW_UNSUPPORTED, and the bucket's.
 */
#ifndef DW_ARCHIVE_CHAIN_H
#define DW_ARCHIVE_CHAIN_H

#include "replication/archive/log/catalog.h"

/* *object: the one that a reader takes for the commit of `epoch` behind `pos`; also with DW_DIVERGED. */
int chain_goes_on(struct catalogue *, uint64_t epoch, const struct wal_pos *pos, size_t *object, struct buf *scratch);
/* The boundary behind a commit that this object holds. DW_DIVERGED: no block ends with it. DW_CORRUPT: it is damaged. */
int chain_end_inside(struct catalogue *, size_t object, dw_lsn lsn, struct wal_pos *out, struct buf *scratch);

#endif
