/* See ../interface/inherited.h, and ../erasure.h for the readers of the records. */
#include "engine/erasure/interface/inherited.h"

#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/erasure/internal.h"
#include "engine/format/features.h"
#include "engine/shard/shard.h"

/* The erasure of a linked cluster covers only linked keys, which a shard does not have. */
int inherited_export(struct slice key, struct slice value, dw_batch *out) {
  uint8_t new_key[ERASURE_KEY_BYTES], bytes[ERASURE_RECORD_MAX_BYTES];
  struct erasure own;
  if (key.n != ERASURE_KEY_BYTES) return DW_OK;
  if (key.data[0] == RECORD_INHERITED) return batch_put_in(out, NS_ERASURES, key.data, key.n, value.data, value.n);
  if (key.data[0] != RECORD_OPEN && key.data[0] != RECORD_CLOSED) return DW_OK;
  const int rc = erasure_decode(value.data, value.n, &own);
  if (rc || own.remote || erasure_id_is_purge(&own.id)) return rc;
  struct erasure r = {.id = erasure_id_with(own.id, INHERITED_ID_SUFFIX),
                      .prefix_len = own.prefix_len,
                      .requested_ms = own.requested_ms,
                      .recorded_ms = own.recorded_ms};
  memcpy(r.secret, own.secret, sizeof r.secret);
  memcpy(r.digest, own.digest, sizeof r.digest);
  return batch_put_in(out, NS_ERASURES, erasure_key(RECORD_INHERITED, &r.id, new_key).data, ERASURE_KEY_BYTES, bytes,
                      erasure_encode(&r, bytes));
}

bool inherited_is_valid(struct slice key, struct slice value) {
  uint8_t expected[ERASURE_KEY_BYTES];
  struct erasure r;
  return erasure_decode(value.data, value.n, &r) == DW_OK &&
         slice_equal(key, erasure_key(RECORD_INHERITED, &r.id, expected)) &&
         (erasure_id_ends(&r.id, INHERITED_ID_SUFFIX) || erasure_id_ends(&r.id, REMOVAL_ID_SUFFIX));
}

int inherited_adopt(struct write_view *v, dw_batch *out, struct slice key, struct slice value) {
  const int rc = write_view_get(v, NS_ERASURES, key.data, key.n, write_view_ignore_value, NULL);
  return rc == DW_NOT_FOUND ? batch_put_in(out, NS_ERASURES, key.data, key.n, value.data, value.n) : rc;
}

int inherited_note_removal(struct write_view *v, dw_batch *out, const struct hash128 *cluster,
                           const struct hash128 *deployment) {
  uint8_t key[ERASURE_KEY_BYTES], bytes[ERASURE_RECORD_MAX_BYTES];
  struct erasure r = {.id = erasure_id_with(*cluster, REMOVAL_ID_SUFFIX), .recorded_ms = write_view_now_ms(v)};
  memcpy(r.secret, deployment->b, sizeof deployment->b);
  return inherited_adopt(v, out, erasure_key(RECORD_INHERITED, &r.id, key),
                         (struct slice){bytes, erasure_encode(&r, bytes)});
}

/* ---- reading --------------------------------------------------------------------------------------- */

/* A deployment's id is the cluster id of its first shard, whose data became the deployment's. A cluster that has
 * inherited its own removal has been added again, and had its own parts of the erasures up to the restore point. */
int erasures_choose_for_removed(dw_engine *e, const struct removed_shard_erasures *x, struct erasure_set *later) {
  struct erasure_set inherited = {0};
  if (!x->list.len) return DW_OK;
  struct shard_map *map = shard_map_create();
  int rc = map ? shard_map_read(e, map) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = erasures_inherited(e, &inherited);
  erasure_set_sort_by_id(&inherited);
  const struct hash128 removal = erasure_id_with(x->cluster, REMOVAL_ID_SUFFIX);
  const bool has_returned = erasure_set_find(&inherited, &removal),
             was_shard = engine_features(e) & BLOCK_FEATURE_SHARDING;
  const struct removed_shard_erasure *one = (const struct removed_shard_erasure *)(const void *)x->list.data;
  for (size_t left = x->list.len / sizeof *one; rc == DW_OK && left; left--, one++) {
    struct erasure r = one->record;
    const bool is_member = was_shard ? map->count && hash128_eq(&map->deployment, &one->deployment)
                                     : hash128_eq(&x->cluster, &one->deployment);
    r.recorded_lsn = UINT64_MAX; /* it follows all restored commits */
    if (is_member && r.recorded_ms >= (has_returned ? x->point_ms : one->removed_ms)) rc = erasure_set_add(later, &r);
  }
  buf_free(&inherited.bytes);
  free(map);
  return rc;
}
