/* See removed_shards.h. */
#include "replication/archive/log/removed_shards.h"

#include "engine/erasure/erasure.h"
#include "wal/base/status.h"

int removed_shard_find(struct bucket *bucket, const struct hash128 *cluster, const struct hash128 *removed) {
  const struct hash128 id = erasure_id_with(*removed, REMOVAL_ID_SUFFIX);
  return archive_erasures_find(bucket, cluster, &id);
}

static int load_records(struct bucket *bucket, const struct key_ring *ring, const struct buf *names,
                        struct removed_shard_erasure *one, struct buf *list) {
  const struct erasure_name *name = (const struct erasure_name *)(const void *)names->data;
  struct dw_message why = {0};
  int failure = DW_OK;
  for (size_t left = names->len / sizeof *name; left; left--, name++) {
    if (erasure_id_is_purge(&name->id) || erasure_id_ends(&name->id, REMOVAL_ID_SUFFIX)) continue;
    int rc = archive_erasures_read(bucket, name, ring, &one->record, &(struct archived_history){0});
    if (rc == DW_OK) rc = buf_append(list, one, sizeof *one);
    if (rc && rc != DW_CORRUPT && rc != DW_BAD_KEY && rc != DW_UNSUPPORTED) return rc;
    if (rc) failure = rc, why = dw_error_keep();
  }
  return failure ? dw_fail_again(failure, &why) : DW_OK;
}

/* Each shard has its own data keys. */
int removed_shard_load(struct env *env, struct bucket *bucket, const struct hash128 *cluster,
                       const struct key_source *source, struct removed_shard_erasures *x) {
  const struct erasure_name removal = {*cluster, erasure_id_with(x->cluster, REMOVAL_ID_SUFFIX)};
  struct removed_shard_erasure one = {0};
  struct key_ring *ring = NULL;
  struct buf names = {0};
  int rc = key_ring_open(env, NULL, false, source, &ring);
  if (rc == DW_OK) rc = archive_keys_load(bucket, cluster, ring);
  if (rc == DW_OK) rc = archive_erasures_read(bucket, &removal, ring, &one.record, &(struct archived_history){0});
  memcpy(one.deployment.b, one.record.secret, sizeof one.deployment.b);
  one.removed_ms = one.record.recorded_ms;
  if (rc == DW_OK) rc = archive_erasures_list_all(bucket, cluster, &names);
  if (rc == DW_OK) rc = load_records(bucket, ring, &names, &one, &x->list);
  buf_free(&names);
  key_ring_close(ring);
  return rc;
}
