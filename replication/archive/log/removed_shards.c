/* See removed_shards.h. */
#include "replication/archive/log/removed_shards.h"

#include <stdlib.h>

#include "engine/shard/shard.h"
#include "replication/archive/log/object.h"

#define FOLDER "removed-shards/"

static struct archive_name name_of(const struct hash128 *cluster, const struct hash128 *removed) {
  char rest[sizeof FOLDER + 32] = FOLDER;
  hash128_hex(removed, rest + strlen(FOLDER));
  return archive_name(cluster, rest);
}

static int note_found(void *found, const struct bucket_entry *entry) {
  (void)entry;
  *(bool *)found = true;
  return DW_OK;
}

/* A listing also works if the bucket has moved the object to cold storage. */
int removed_shards_find(struct bucket *bucket, const struct hash128 *cluster, const struct hash128 *removed) {
  bool found = false;
  const int rc = bucket_list(bucket, name_of(cluster, removed).text, NULL, note_found, &found);
  return rc || found ? rc : DW_NOT_FOUND;
}

int removed_shards_put(struct bucket *bucket, const struct hash128 *cluster, const struct shard_map *map) {
  int rc = DW_OK;
  if (!map->is_confirmed || map->shards[map->self].is_removed) return DW_OK;
  for (const struct shard_entry *s = map->shards; rc == DW_OK && s < map->shards + map->count; s++) {
    if (!s->is_removed || (rc = removed_shards_find(bucket, cluster, &s->history.cluster_id)) != DW_NOT_FOUND) continue;
    rc = bucket_put(bucket, name_of(cluster, &s->history.cluster_id).text, "", 0);
    if (rc == DW_LOCKED) rc = DW_OK; /* another node was faster */
  }
  return rc;
}

int removed_shards_put_own(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster) {
  if (!shard_in_use(e)) return DW_OK;
  struct shard_map *map = shard_map_create();
  if (!map) return DW_NO_MEMORY;
  shard_map_copy(e, map);
  const int rc = removed_shards_put(bucket, cluster, map);
  free(map);
  return rc;
}
