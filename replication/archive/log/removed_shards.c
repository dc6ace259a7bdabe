/* See removed_shards.h. */
#include "replication/archive/log/removed_shards.h"

#include "replication/archive/log/catalog.h"

#include "wal/base/status.h"

struct departure_ids {
  struct hash128 removal, replacement;
};

static struct departure_ids ids_of(const struct hash128 *cluster) {
  return (struct departure_ids){inherited_event_id(SHARD_WAS_REMOVED, *cluster),
                                inherited_event_id(SHARD_WAS_REPLACED, *cluster)};
}

int removed_shard_find(struct bucket *bucket, const struct hash128 *cluster, const struct hash128 *removed) {
  const struct departure_ids ids = ids_of(removed);
  const int rc = archive_erasures_find(bucket, cluster, &ids.removal);
  return rc == DW_NOT_FOUND ? archive_erasures_find(bucket, cluster, &ids.replacement) : rc;
}

struct successor_search {
  struct bucket *bucket;
  const struct hash128 *removed;
  int (*visit)(void *arg, const struct hash128 *cluster);
  void *arg;
};

static int visit_if_successor(void *arg, const struct hash128 *cluster) {
  const struct successor_search *s = arg;
  const int rc = removed_shard_find(s->bucket, cluster, s->removed);
  if (rc == DW_OK) return s->visit(s->arg, cluster);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int removed_shard_each_successor(struct bucket *bucket, const struct hash128 *removed,
                                 int (*visit)(void *arg, const struct hash128 *cluster), void *arg) {
  struct successor_search search = {bucket, removed, visit, arg};
  return catalog_other_clusters(bucket, removed, visit_if_successor, &search);
}

bool archived_cluster_lists(const struct archived_cluster *c, struct hash128 id) {
  const struct erasure_name *name = (const struct erasure_name *)(const void *)c->names.data;
  for (size_t left = c->names.len / sizeof *name; left; left--, name++)
    if (hash128_eq(&name->id, &id)) return true;
  return false;
}

bool archived_cluster_lists_departure(const struct archived_cluster *c, const struct hash128 *other) {
  const struct departure_ids ids = ids_of(other);
  return archived_cluster_lists(c, ids.removal) || archived_cluster_lists(c, ids.replacement);
}

bool removed_shard_departure(const struct erasure_set *set, const struct hash128 *cluster,
                             struct shard_departure *out) {
  const struct departure_ids ids = ids_of(cluster);
  const struct erasure *first = erasure_set_find(set, &ids.removal), *other = erasure_set_find(set, &ids.replacement);
  if (!first || (other && other->recorded_ms < first->recorded_ms)) first = other;
  if (first) *out = inherited_departure_of(first);
  return first != NULL;
}

static int read_records(struct bucket *bucket, const struct key_ring *ring, struct archived_cluster *c) {
  const struct erasure_name *name = (const struct erasure_name *)(const void *)c->names.data;
  struct dw_message why = {0};
  int failure = DW_OK;
  for (size_t left = c->names.len / sizeof *name; left; left--, name++) {
    struct erasure r;
    int rc = archive_erasures_read(bucket, name, ring, &r, &(struct archived_history){0});
    if (rc == DW_OK) rc = erasure_set_add(&c->records, &r);
    if (rc && rc != DW_CORRUPT && rc != DW_BAD_KEY && rc != DW_UNSUPPORTED) return rc;
    if (rc) failure = rc, why = dw_error_keep();
  }
  return failure ? dw_fail_again(failure, &why) : DW_OK;
}

/* Each shard has its own data keys. */
int archived_cluster_read_records(struct env *env, struct bucket *bucket, const struct key_source *source,
                                  struct archived_cluster *c) {
  struct key_ring *ring = NULL;
  if (!c->names.len) return DW_OK;
  int rc = key_ring_open(env, NULL, false, source, &ring);
  if (rc == DW_OK) rc = archive_keys_load(bucket, &c->id, ring);
  if (rc == DW_OK) rc = read_records(bucket, ring, c);
  erasure_set_sort_by_id(&c->records);
  key_ring_close(ring);
  return rc;
}

void archived_cluster_free(struct archived_cluster *c) {
  buf_free(&c->names);
  buf_free(&c->records.bytes);
}
