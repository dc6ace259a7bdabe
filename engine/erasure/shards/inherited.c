/* See ../interface/inherited.h. */
#include "engine/erasure/interface/inherited.h"

#include "engine/commit/batch_v2.h"
#include "engine/conditional/key_guard.h"
#include "engine/erasure/internal.h"
#include "engine/shard/shard.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define COMMIT_BYTES (1u << 20)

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

int inherited_export_all(dw_engine *e, struct buf *out) {
  dw_snapshot *snapshot = NULL;
  dw_batch *batch = dw_batch_create();
  int rc = batch ? dw_snapshot_create(e, NULL, &snapshot) : DW_NO_MEMORY;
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
  struct wal_op op;
  int rc = DW_OK;
  write_view_skip_guard(v);
  for (a->end = a->first; rc == DW_OK && a->end < a->records.n && a->end - a->first < COMMIT_BYTES;) {
    if (body_next_op(a->records.data, a->records.n, &a->end, &op) || op.type != OP_PUT || op.key[0] != NS_ERASURES ||
        !inherited_is_valid((struct slice){op.key + 1, op.klen - 1}, (struct slice){op.val, op.vlen}))
      return dw_fail(DW_INVALID, "the argument is not a shard's records of erasures");
    rc = inherited_adopt(v, out, (struct slice){op.key + 1, op.klen - 1}, (struct slice){op.val, op.vlen});
  }
  return rc;
}

int inherited_adopt_all(dw_engine *e, struct slice records) {
  struct adoption a = {.records = records};
  int rc = shard_in_use(e) && shard_is_confirmed(e) ? DW_OK : dw_fail(DW_INVALID, "this is not a confirmed shard");
  for (; rc == DW_OK && a.first < records.n; a.first = a.end)
    rc = conditional_write(e, NULL, NULL, &(struct conditional_write){decide_adoption, &a}, NULL);
  return rc;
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
