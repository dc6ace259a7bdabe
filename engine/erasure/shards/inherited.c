/* See ../interface/inherited.h. */
#include "engine/erasure/interface/inherited.h"

#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_guard.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/interface/parts.h"
#include "engine/erasure/internal.h"
#include "engine/shard/shard.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define COMMIT_BYTES (1u << 20)
#define HEADER_BYTES (sizeof(struct hash128) + 1)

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
                      .keys = get_u64(own.id.b + 8),
                      .requested_ms = own.requested_ms,
                      .recorded_ms = own.recorded_ms};
  memcpy(r.secret, own.secret, sizeof r.secret);
  memcpy(r.digest, own.digest, sizeof r.digest);
  return batch_put_in(out, NS_ERASURES, erasure_key(RECORD_INHERITED, &r.id, new_key).data, ERASURE_KEY_BYTES, bytes,
                      erasure_encode(&r, bytes));
}

struct hash128 inherited_original_id(const struct erasure *r) {
  struct hash128 id = r->id;
  /* A restore of an older release stores a copy as its own record, with the number of keys that it has deleted. */
  if (erasure_id_ends(&id, INHERITED_ID_SUFFIX) && r->keys && !r->recorded_lsn) put_u64(id.b + 8, r->keys);
  return id;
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

static int export_one(void *batch, struct slice key, struct slice value) {
  return inherited_export(key, value, batch);
}

static int make_header(dw_engine *e, uint8_t header[HEADER_BYTES]) {
  struct shard_map *map = shard_map_create();
  int rc = map ? shard_map_read(e, map) : DW_NO_MEMORY;
  if (rc == DW_OK && !map->count) rc = dw_fail(DW_INVALID, "this cluster is not a shard");
  if (rc == DW_OK) memcpy(header, map->deployment.b, sizeof map->deployment.b);
  header[HEADER_BYTES - 1] = encryption_log_key(e) != 0;
  free(map);
  return rc;
}

/* Reads the record at *at, and advances it. */
static int next_record(struct slice records, size_t *at, struct slice *key, struct slice *value) {
  struct wal_op op;
  if (records.n >= HEADER_BYTES && body_next_op(records.data, records.n, at, &op) == DW_OK && op.type == OP_PUT &&
      op.key[0] == NS_ERASURES) {
    *key = (struct slice){op.key + 1, op.klen - 1};
    *value = (struct slice){op.val, op.vlen};
    if (inherited_is_valid(*key, *value)) return DW_OK;
  }
  return dw_fail(DW_INVALID, "these are not a shard's records of erasures"), DW_INVALID;
}

int inherited_export_all(dw_engine *e, struct buf *out) {
  dw_snapshot *snapshot = NULL;
  dw_batch *batch = dw_batch_create();
  uint8_t header[HEADER_BYTES];
  int rc = batch ? make_header(e, header) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = buf_append(out, header, sizeof header);
  if (rc == DW_OK) rc = dw_snapshot_create(e, NULL, &snapshot);
  if (rc == DW_OK) rc = erasure_scan(snapshot, NS_ERASURES, (struct slice){(const uint8_t *)"", 0}, export_one, batch);
  if (rc == DW_OK) rc = buf_append(out, batch->body.data, batch->body.len);
  dw_snapshot_destroy(snapshot);
  dw_batch_destroy(batch);
  return rc;
}

/* A commit takes the records from `first` on, and sets `end`. */
struct adoption {
  struct slice records;
  size_t first, end;
};

static int decide_adoption(void *arg, struct write_view *v, dw_batch *out) {
  struct adoption *a = arg;
  struct slice key, value;
  int rc = DW_OK;
  write_view_skip_guard(v);
  for (a->end = a->first; rc == DW_OK && a->end < a->records.n && a->end - a->first < COMMIT_BYTES;)
    if ((rc = next_record(a->records, &a->end, &key, &value)) == DW_OK) rc = inherited_adopt(v, out, key, value);
  return rc;
}

int inherited_adopt_all(dw_engine *e, struct slice records) {
  struct adoption a = {.records = records, .first = HEADER_BYTES};
  uint8_t own[HEADER_BYTES];
  int rc = make_header(e, own);
  if (rc) return rc;
  if (!shard_is_confirmed(e)) return dw_fail(DW_INVALID, "this shard is not confirmed");
  if (records.n < HEADER_BYTES || memcmp(records.data, own, HEADER_BYTES - 1) != 0)
    return dw_fail(DW_INVALID, "these are not the records of a shard of this deployment");
  if (records.n > HEADER_BYTES && records.data[HEADER_BYTES - 1] && !own[HEADER_BYTES - 1])
    return dw_fail(DW_INVALID, "the records are from a shard that is encrypted at rest, but this one is not");
  for (; rc == DW_OK && a.first < records.n; a.first = a.end)
    rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide_adoption, &a}, NULL);
  return rc;
}

int inherited_check_name(struct slice records, const struct hash128 *id, struct slice name, bool is_prefix) {
  struct slice key, value;
  struct erasure r;
  for (size_t at = HEADER_BYTES; at < records.n;) {
    int rc = next_record(records, &at, &key, &value);
    if (rc || (rc = erasure_decode(value.data, value.n, &r))) return rc;
    const struct hash128 original = inherited_original_id(&r);
    if (!hash128_eq(&original, id)) continue;
    struct erasure given = r;
    if ((rc = erasure_set_name(&given, name.data, name.n, is_prefix))) return rc;
    if (given.prefix_len == r.prefix_len && memcmp(given.digest, r.digest, sizeof r.digest) == 0) return DW_OK;
    return dw_fail(DW_INVALID, "that erasure is of %s %s", is_prefix == (r.prefix_len != 0) ? "another" : "a",
                   r.prefix_len ? "prefix" : "key");
  }
  return dw_fail(DW_NOT_FOUND, "that shard has no erasure with this id");
}

/* The first half differs for each event, so older releases pass a new kind of event on but do not act on it. */
struct hash128 inherited_event_id(enum shard_event event, struct hash128 cluster) {
  const uint64_t half = get_u64(cluster.b);
  put_u64(cluster.b, event == SHARD_WAS_REPLACED ? ~half : event == SHARD_WAS_FIRST ? half ^ UINT32_MAX : half);
  return erasure_id_with(cluster, REMOVAL_ID_SUFFIX);
}

int inherited_note_event(struct write_view *v, dw_batch *out, enum shard_event event, const struct hash128 *cluster,
                         const struct hash128 *deployment, uint32_t incarnation) {
  uint8_t key[ERASURE_KEY_BYTES], bytes[ERASURE_RECORD_MAX_BYTES];
  struct env *env = engine_env(write_view_engine(v));
  struct erasure r = {.id = inherited_event_id(event, *cluster),
                      .keys = incarnation,
                      .requested_ms = env->ops->wall_ns(env) / NS_PER_MS,
                      .recorded_ms = write_view_now_ms(v)};
  memcpy(r.secret, deployment->b, sizeof deployment->b);
  return inherited_adopt(v, out, erasure_key(RECORD_INHERITED, &r.id, key),
                         (struct slice){bytes, erasure_encode(&r, bytes)});
}

/* An older release has stored neither the incarnation nor the time of its clock. */
struct shard_departure inherited_departure_of(const struct erasure *r) {
  struct shard_departure d = {.incarnation = r->keys,
                              .commit_ms = r->recorded_ms,
                              .wall_ms = r->requested_ms ? r->requested_ms : r->recorded_ms};
  memcpy(d.deployment.b, r->secret, sizeof d.deployment.b);
  return d;
}

int erasures_parts(dw_engine *e, struct buf *list) {
  struct erasure_set set = {};
  int rc = erasures_changed(e, NULL, &(dw_lsn){0}, &set);
  if (rc == DW_OK) rc = erasures_inherited(e, &set);
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&set); i++) {
    const struct part_record p = part_of(erasure_set_at(&set, i));
    if (erasure_is_part(erasure_set_at(&set, i))) rc = buf_append(list, &p, sizeof p);
  }
  buf_free(&set.bytes);
  parts_drop_duplicates(list);
  return rc;
}
