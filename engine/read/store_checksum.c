/* See store_checksum.h. */
#include "engine/read/store_checksum.h"

#include "engine/clock/time_freeze.h"
#include "engine/collections/peek.h"
#include "engine/format/format_key.h"
#include "engine/read/snapshot.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

#define ASK_BYTES (4u << 20)
#define ELEMENTS UINT32_MAX /* in place of the database, for a record of a large collection */

struct hashing {
  struct store *store;
  struct store_snap *snap; /* NULL if the store is not being written */
  int (*progress)(void *);
  void *arg;
  struct hash_stream *stream;
  uint64_t keys;
  size_t unasked; /* the bytes since the last call of `progress` */
};

/* Each record is hashed in this little-endian form:
 *
 *   klen:u32 database:u32 vlen:u32 has_ttl:u8 type:u24 [deadline:u64, if has_ttl is 1] key value
 *
 * For a string in database 0 without a TTL, this matches what releases without databases, TTLs and types hash. */
static int add_record(struct hashing *h, uint32_t db, const struct store_iter *it, struct collection_summary *c) {
  struct value_head head;
  uint8_t bytes[24];
  size_t klen, vlen;
  const char *key = it->ops->iter_key(it, &klen), *val = it->ops->iter_value(it, &vlen);
  const size_t skip = value_head_get(store_value_tag(h->store), val, vlen, &head);
  put_u32(bytes, (uint32_t)klen);
  put_u32(bytes + 4, db);
  put_u32(bytes + 8, (uint32_t)(vlen - skip));
  put_u32(bytes + 12, (uint32_t)head.type << 8 | (head.deadline_ms != 0));
  put_u64(bytes + 16, head.deadline_ms);
  hash_stream_update(h->stream, bytes, head.deadline_ms ? 24 : 16);
  hash_stream_update(h->stream, key, klen);
  hash_stream_update(h->stream, val + skip, vlen - skip);
  if (c && !collection_peek(&head, val + skip, vlen - skip, c)) c->id.n = 0;
  if ((h->unasked += 64 + klen + vlen) < ASK_BYTES) return DW_OK;
  h->unasked = 0;
  return h->progress(h->arg);
}

static int iterate(const struct hashing *h, uint8_t ns, const dw_range *range, struct store_iter **it) {
  return h->snap ? h->snap->ops->snap_iter(h->snap, ns, range, it) : h->store->ops->iter_range(h->store, ns, range, it);
}

static int end_iteration(struct store_iter *it, int rc) {
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

static int add_elements(struct hashing *h, struct slice id) {
  uint8_t end[COLLECTION_ID_BYTES];
  const dw_range range = collection_record_range(id, end);
  struct store_iter *it;
  int rc = iterate(h, NS_ELEMENTS, &range, &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it))
    rc = add_record(h, ELEMENTS, it, NULL);
  return end_iteration(it, rc);
}

static int add_database(struct hashing *h, unsigned db) {
  struct store_iter *it;
  int rc = iterate(h, database_ns(db), &(dw_range){0}, &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it), h->keys++) {
    struct collection_summary c;
    rc = add_record(h, db, it, &c);
    if (rc == DW_OK && c.id.n) rc = add_elements(h, c.id);
  }
  return end_iteration(it, rc);
}

static int add_databases(struct hashing *h, struct store_checksum *out) {
  int rc = (h->stream = hash_stream_create()) ? DW_OK : dw_fail_nomem(0);
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = add_database(h, db);
  if (rc == DW_OK) out->hash = hash_stream_digest(h->stream);
  out->records = h->keys;
  hash_stream_destroy(h->stream);
  return rc;
}

int store_checksum_of_engine(dw_engine *e, const dw_read_options *ro, int (*progress)(void *), void *arg,
                             struct store_checksum *out, dw_lsn *lsn) {
  struct snap_point at = {0};
  *out = (struct store_checksum){0};
  const unsigned call = engine_call_begin(e);
  int rc = snap_point_take(e, ro, &at);
  *lsn = at.point.lsn;
  if (rc == DW_OK)
    rc = add_databases(&(struct hashing){.store = at.ref->store, .snap = at.snap, .progress = progress, .arg = arg},
                       out);
  snap_point_drop(&at);
  engine_call_end(e, call);
  return rc;
}

int store_checksum_of(struct env *env, const char *dir, int (*progress)(void *), void *arg,
                      struct store_checksum *out) {
  const struct store_options so = {
      .env = env, .block_cache_bytes = 1u << 20, .memtable_bytes = 1u << 20, .read_only = true, .must_exist = true};
  struct store *s;
  int rc = store_rocksdb()->open(dir, &so, &s);
  if (rc) return rc;
  *out = (struct store_checksum){0};
  rc = format_key_find(s, block_features_known());
  if (rc == DW_OK) rc = time_freeze_read_bound(s, &out->time_ns);
  if (rc == DW_OK) rc = add_databases(&(struct hashing){.store = s, .progress = progress, .arg = arg}, out);
  s->ops->close(s);
  return rc;
}
