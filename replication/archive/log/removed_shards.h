/* A removed shard takes part in no erasure, but its backups still have the keys that it served. So the remaining shards
 * name it beside their erasures, and its restores apply those. See replication/archive/FORMAT.md.
 *
 *   CLUSTER/removed-shards/ID      an empty object; ID is the removed shard's cluster id
 *
 * All calls block and may return the bucket's errors. */
#ifndef DW_ARCHIVE_LOG_REMOVED_SHARDS_H
#define DW_ARCHIVE_LOG_REMOVED_SHARDS_H

#include "engine/shard/shard_map.h"
#include "replication/archive/bucket/bucket.h"

/* Stores an object for each removed shard of the cluster's map, unless that cluster is unconfirmed or removed itself.
 */
int removed_shards_put(struct bucket *, const struct hash128 *cluster, const struct shard_map *);
int removed_shards_put_own(dw_engine *, struct bucket *, const struct hash128 *cluster); /* with the engine's map */
/* Returns DW_OK if the cluster's erasures cover the removed one, or DW_NOT_FOUND. */
int removed_shards_find(struct bucket *, const struct hash128 *cluster, const struct hash128 *removed);

#endif
