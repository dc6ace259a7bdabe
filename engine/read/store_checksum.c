/* See store_checksum.h. */
#include "engine/read/store_checksum.h"

#include "engine/clock/time_freeze.h"
#include "engine/format/format_key.h"
#include "engine/format/value_header.h"
#include "wal/base/bytes.h"

#define ASK_BYTES (4u << 20)

/* Each record is hashed in this little-endian form:
 *
 *   klen:u32 database:u32 vlen:u32 has_ttl:u32 [deadline:u64, if has_ttl is 1] key value
 *
 * For a record in database 0 without a TTL, this matches what releases without databases and TTLs hash. */
void store_checksum_add(struct hash_stream *h, unsigned db, const char *key, size_t klen, const char *val, size_t vlen,
                        uint64_t deadline_ms) {
  uint8_t head[24];
  put_u32(head, (uint32_t)klen);
  put_u32(head + 4, db);
  put_u32(head + 8, (uint32_t)vlen);
  put_u32(head + 12, deadline_ms != 0);
  put_u64(head + 16, deadline_ms);
  hash_stream_update(h, head, deadline_ms ? 24 : 16);
  hash_stream_update(h, key, klen);
  hash_stream_update(h, val, vlen);
}

static int add_database(struct hash_stream *h, struct store *s, unsigned db, int (*progress)(void *), void *arg,
                        uint64_t *records) {
  struct store_iter *it;
  size_t unasked = 0;
  int rc = s->ops->iter_create(s, database_ns(db), &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it), ++*records) {
    size_t klen, vlen;
    struct value_head head;
    const char *key = it->ops->iter_key(it, &klen), *val = it->ops->iter_value(it, &vlen);
    const size_t skip = value_head_get(store_value_tag(s), val, vlen, &head);
    store_checksum_add(h, db, key, klen, val + skip, vlen - skip, head.deadline_ms);
    if ((unasked += 64 + klen + vlen) < ASK_BYTES) continue;
    unasked = 0;
    rc = progress(arg);
  }
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

int store_checksum_of(struct env *env, const char *dir, int (*progress)(void *), void *arg,
                      struct store_checksum *out) {
  const struct store_options so = {
      .env = env, .block_cache_bytes = 1u << 20, .memtable_bytes = 1u << 20, .read_only = true, .must_exist = true};
  struct store *s;
  int rc = store_rocksdb()->open(dir, &so, &s);
  if (rc) return rc;
  struct hash_stream *h = hash_stream_create();
  *out = (struct store_checksum){0};
  rc = h ? format_key_find(s, block_features_known()) : dw_fail_nomem(0);
  if (rc == DW_OK) rc = time_freeze_read_bound(s, &out->time_ns);
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = add_database(h, s, db, progress, arg, &out->records);
  if (rc == DW_OK) out->hash = hash_stream_digest(h);
  hash_stream_destroy(h);
  s->ops->close(s);
  return rc;
}
