/* Finds the erasures for the restore of a removed shard. See "Removed shards" in engine/shard/POLICY.md. The calls
 * block, and may return the bucket's errors. */
#ifndef DW_ARCHIVE_LOG_REMOVED_SHARDS_H
#define DW_ARCHIVE_LOG_REMOVED_SHARDS_H

#include "replication/archive/log/archive_erasures.h"

/* Returns DW_OK if the cluster has archived the removal of the other one from its deployment, or DW_NOT_FOUND. */
int removed_shard_find(struct bucket *, const struct hash128 *cluster, const struct hash128 *removed);
/* Adds the erasures that such a cluster has archived to the list. It goes on after a record that it cannot read, and
 * then returns that error of archive_erasures_read. */
int removed_shard_load(struct env *, struct bucket *, const struct hash128 *cluster, const struct key_source *,
                       struct removed_shard_erasures *);

#endif
