/* See archive_erasures.h. */
#include "replication/archive/log/archive_erasures.h"

#include <stdio.h>

#include "engine/core/engine.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/erasure.h"
#include "replication/archive/log/object.h"
#include "replication/archive/log/unreadable.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define FOLDER "erasures/"
#define KEY_PURPOSE "archived erasure"
#define ERASURE_OBJECT_BYTES (8u + GCM_NONCE_BYTES + ERASURE_RECORD_MAX_BYTES + GCM_TAG_BYTES)
#define RETRY_NS 1000000000u

static int put_record(struct env *env, struct bucket *bucket, const char *name, const struct key_ring *ring,
                      uint64_t key_id, const struct erasure *r) {
  uint8_t plain[ERASURE_RECORD_MAX_BYTES], object[ERASURE_OBJECT_BYTES];
  struct cipher *cipher = NULL;
  const size_t n = erasure_encode(r, plain);
  put_u64(object, key_id);
  if (!key_id) {
    memcpy(object + 8, plain, n);
    put_u64(object + 8 + n, hash64(plain, n));
    return bucket_put(bucket, name, object, n + 16);
  }
  int rc = env->ops->random(env, object + 8, GCM_NONCE_BYTES);
  if (rc == DW_OK) rc = key_ring_cipher(ring, key_id, KEY_PURPOSE, "", 0, CIPHER_GCM, &cipher);
  if (rc == DW_OK) rc = cipher_encrypt(cipher, object, 8, plain, n, object + 8);
  cipher_free(cipher);
  return rc ? rc : bucket_put(bucket, name, object, 8 + GCM_NONCE_BYTES + n + GCM_TAG_BYTES);
}

/* The key ring goes first, so that a restore that finds the object also finds its key. */
static int upload(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster, const struct erasure *r,
                  struct archived_keys *keys) {
  struct key_ring *ring = encryption_ring(e);
  const uint64_t key_id = key_ring_current(ring);
  struct buf first_byte = {0};
  char rest[48] = FOLDER;
  hash128_hex(&r->id, rest + strlen(FOLDER));
  const struct archive_name name = archive_name(cluster, rest);
  int rc = bucket_get_range(bucket, name.text, 0, 1, &first_byte);
  buf_free(&first_byte);
  if (rc != DW_NOT_FOUND) return unreadable_explain(bucket, rc) ? DW_OK : rc;
  rc = archive_keys_update(bucket, cluster, ring, keys);
  if (rc == DW_OK) rc = put_record(engine_env(e), bucket, name.text, ring, key_id, r);
  return rc == DW_LOCKED ? DW_OK : rc; /* another node was faster */
}

void archive_erasures_update(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster,
                             struct archived_erasures *a) {
  struct env *env = engine_env(e);
  struct erasure_set changed = {0};
  struct engine_positions now;
  engine_positions(e, &now);
  if (now.applied.epoch != a->epoch) erasures_note_archived(e, a->lsn = 0); /* a failover may have reused the LSNs */
  a->epoch = now.applied.epoch;
  dw_lsn lsn = a->lsn;
  if (a->failing && env_mono_ns(env) < a->retry_ns) return;
  int rc = erasures_changed(e, NULL, &lsn, &changed);
  for (size_t i = 0; rc == DW_OK && i < erasure_set_count(&changed); i++) {
    const struct erasure *r = erasure_set_at(&changed, i);
    if (r->recorded_lsn > a->lsn) rc = upload(e, bucket, cluster, r, &a->keys);
  }
  buf_free(&changed.bytes);
  if (rc && rc != DW_CLOSED && !a->failing)
    engine_log(e, DW_LOG_WARN, "cannot archive the record of an erasure; will retry: %s", dw_error_keep().text);
  a->failing = rc != DW_OK;
  a->retry_ns = env_mono_ns(env) + RETRY_NS;
  if (rc == DW_OK) erasures_note_archived(e, a->lsn = lsn);
}

/* ---- loading --------------------------------------------------------------------------------------- */

static int decode_object(const struct buf *object, const struct key_ring *ring, struct erasure *r) {
  uint8_t plain[ERASURE_RECORD_MAX_BYTES];
  struct cipher *cipher = NULL;
  const uint64_t key_id = object->len >= 8 ? get_u64(object->data) : 0;
  const size_t overhead = 8 + (key_id ? GCM_NONCE_BYTES + GCM_TAG_BYTES : 8);
  if (object->len < overhead) return dw_fail(DW_CORRUPT, "it is truncated");
  const uint8_t *body = object->data + 8;
  const size_t n = object->len - overhead;
  if (!key_id)
    return get_u64(body + n) == hash64(body, n) ? erasure_decode(body, n, r) : dw_fail(DW_CORRUPT, "it is damaged");
  int rc = key_ring_cipher(ring, key_id, KEY_PURPOSE, "", 0, CIPHER_GCM, &cipher);
  if (rc == DW_OK && !cipher_decrypt(cipher, object->data, 8, body, n, plain))
    rc = dw_fail(DW_CORRUPT, "it is damaged");
  cipher_free(cipher);
  return rc ? rc : erasure_decode(plain, n, r);
}

struct loading {
  struct bucket *bucket;
  const struct key_ring *ring;
  void (*say)(void *arg, const char *sentence);
  void *arg;
  struct erasure_set *set;
};

static int load_object(void *arg, const struct bucket_entry *entry) {
  const struct loading *l = arg;
  struct buf object = {0};
  struct erasure r;
  char line[1100];
  if (!bucket_name_valid(entry->name)) return DW_OK;
  int rc = bucket_get(l->bucket, entry->name, ERASURE_OBJECT_BYTES, &object);
  if (unreadable_explain(l->bucket, rc)) rc = DW_CORRUPT;
  if (rc == DW_OK) rc = decode_object(&object, l->ring, &r);
  buf_free(&object);
  if (rc == DW_OK) return erasure_set_add(l->set, &r);
  if (rc != DW_CORRUPT && rc != DW_BAD_KEY && rc != DW_UNSUPPORTED) return rc;
  snprintf(line, sizeof line,
           "warning: cannot apply the erasure %.400s, so its keys may be back; erase them again: %.500s", entry->name,
           dw_error_keep().text);
  if (l->say) l->say(l->arg, line);
  return DW_OK;
}

int archive_erasures_load(struct bucket *bucket, const struct hash128 *cluster, const struct key_ring *ring,
                          void (*say)(void *, const char *), void *arg, struct erasure_set *set) {
  struct loading l = {bucket, ring, say, arg, set};
  return bucket_list(bucket, archive_name(cluster, FOLDER).text, NULL, load_object, &l);
}
