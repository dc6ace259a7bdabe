/* Reads what an archive tells about the shards of a deployment. See "Removed shards" in engine/shard/POLICY.md. The
 * calls that take a bucket block, and may return its errors. */
#ifndef DW_ARCHIVE_LOG_REMOVED_SHARDS_H
#define DW_ARCHIVE_LOG_REMOVED_SHARDS_H

#include "engine/erasure/interface/inherited.h"
#include "replication/archive/log/archive_erasures.h"

/* Returns DW_OK if the cluster has archived the removal or the replacement of the other one, or DW_NOT_FOUND. */
int removed_shard_find(struct bucket *, const struct hash128 *cluster, const struct hash128 *removed);
/* Visits the clusters that have archived that. It stops at the first error, and returns it. */
int removed_shard_each_successor(struct bucket *, const struct hash128 *removed,
                                 int (*visit)(void *arg, const struct hash128 *cluster), void *arg);

/* Set `id`, and zero the rest. */
struct archived_cluster {
  struct hash128 id;
  struct buf names;           /* a struct erasure_name for each of its records; see archive_erasures_list_all */
  struct erasure_set records; /* those that could be read, sorted by id */
};
/* Reads the records that `names` lists. It goes on after one that it cannot read, and then returns that error of
 * archive_erasures_read. */
int archived_cluster_read_records(struct env *, struct bucket *, const struct key_source *, struct archived_cluster *);
void archived_cluster_free(struct archived_cluster *);

bool archived_cluster_lists(const struct archived_cluster *, struct hash128 record_id); /* looks in `names` */
/* Returns true if `names` has the removal or the replacement of the other cluster. */
bool archived_cluster_lists_departure(const struct archived_cluster *, const struct hash128 *other);
/* Gets the earlier of those two from a list that is sorted by id. Returns false if it has neither. */
bool removed_shard_departure(const struct erasure_set *, const struct hash128 *cluster, struct shard_departure *);

#endif
