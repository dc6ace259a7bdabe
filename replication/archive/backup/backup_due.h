/* Does a node need a new base? Not while the newest one is whole and readable, and readable log leads from it to what the node has
 * in less than max_replay_ms. */
#ifndef DW_ARCHIVE_BACKUP_DUE_H
#define DW_ARCHIVE_BACKUP_DUE_H

#include "replication/archive/bucket/bucket.h"
#include "wal/format.h"

#define BACKUP_DUE_LOOKS 10u /* a second apart: two of the archiver's objects */

struct backup_due {
  bool due;
  bool may_come; /* due only because the log there has not come as far as the node: look again soon */
  dw_lsn lsn;    /* of the newest base, as the next two */
  uint64_t bytes, replay_ms;
};

/* `node`: the boundary that it has applied. Errors of the bucket. */
int backup_due(struct bucket *, const struct hash128 *cluster, const struct wal_pos *node, uint64_t max_replay_ms,
               struct backup_due *);

#endif
