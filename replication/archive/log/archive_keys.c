/* See archive_keys.h. */
#include "replication/archive/log/archive_keys.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/log/object.h"
#include "wal/base/status.h"

#define RING_MAX_BYTES (1u << 20)

int archive_keys_put(struct bucket *bucket, const struct hash128 *cluster, const void *wrapped, size_t n) {
  const struct hash128 hash = hash128(wrapped, n);
  char rest[40] = "keys/";
  hash128_hex(&hash, rest + strlen(rest));
  return bucket_put(bucket, archive_name(cluster, rest).text, wrapped, n);
}

int archive_keys_update(struct bucket *bucket, const struct hash128 *cluster, struct key_ring *ring,
                        struct archived_keys *archived) {
  struct archived_keys now = {.master_id = key_ring_master_id(ring)};
  struct buf wrapped = {0};
  for (uint64_t id, created_ns; key_ring_at(ring, now.count, &id, &created_ns);) now.count++;
  if (!now.count || (now.count == archived->count && now.master_id == archived->master_id)) return DW_OK;
  int rc = key_ring_export(ring, &wrapped);
  if (rc == DW_OK) rc = archive_keys_put(bucket, cluster, wrapped.data, wrapped.len);
  if (rc == DW_OK) *archived = now;
  buf_free(&wrapped);
  return rc;
}

struct listed_ring {
  uint64_t bytes;
  struct archive_name name;
};

static int list_ring(void *list, const struct bucket_entry *entry) {
  struct listed_ring r = {.bytes = entry->bytes};
  if (!bucket_name_valid(entry->name) || strlen(entry->name) >= sizeof r.name.text) return DW_OK;
  snprintf(r.name.text, sizeof r.name.text, "%s", entry->name);
  return buf_append(list, &r, sizeof r);
}

static int largest_first(const void *a, const void *b) {
  const uint64_t x = ((const struct listed_ring *)a)->bytes, y = ((const struct listed_ring *)b)->bytes;
  return (x < y) - (x > y);
}

int archive_keys_masters(struct bucket *bucket, const struct hash128 *cluster,
                         int (*visit)(void *, const char *, uint64_t), void *arg) {
  struct buf list = {0}, wrapped = {0};
  int rc = bucket_list(bucket, archive_name(cluster, "keys/").text, NULL, list_ring, &list);
  for (size_t i = 0; rc == DW_OK && i < list.len / sizeof(struct listed_ring); i++) {
    const char *name = ((const struct listed_ring *)list.data)[i].name.text;
    uint64_t master_id = 0, current = 0;
    rc = bucket_get(bucket, name, RING_MAX_BYTES, &wrapped);
    if (rc == DW_OK && key_ring_peek(wrapped.data, wrapped.len, &master_id, &current) == DW_OK)
      rc = visit(arg, name, master_id);
  }
  buf_free(&list);
  buf_free(&wrapped);
  return rc;
}

/* Rings only grow. Once the largest one is unwrapped, the older ones add no key, and so need no earlier master key. The
 * largest one also names the current key. */
int archive_keys_load(struct bucket *bucket, const struct hash128 *cluster, struct key_ring *ring) {
  struct buf list = {0}, wrapped = {0};
  struct dw_message first_failure = {0};
  int rc = bucket_list(bucket, archive_name(cluster, "keys/").text, NULL, list_ring, &list);
  struct listed_ring *rings = (struct listed_ring *)list.data;
  const size_t count = list.len / sizeof *rings;
  if (count) qsort(rings, count, sizeof *rings, largest_first);
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    rc = bucket_get(bucket, rings[i].name.text, RING_MAX_BYTES, &wrapped);
    if (rc == DW_OK) rc = key_ring_merge(ring, wrapped.data, wrapped.len);
    if (rc != DW_BAD_KEY && rc != DW_CORRUPT && rc != DW_NOT_FOUND) continue;
    if (!first_failure.text[0]) first_failure = dw_error_keep();
    rc = DW_OK;
  }
  if (rc == DW_OK && count && !key_ring_current(ring))
    rc = dw_fail(DW_BAD_KEY, "%s: %s", bucket->url, first_failure.text);
  buf_free(&list);
  buf_free(&wrapped);
  return rc;
}
