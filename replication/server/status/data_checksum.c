/* See data_checksum.h. */
#include "replication/server/status/data_checksum.h"

#include "engine/core/engine.h"
#include "engine/read/store_checksum.h"
#include "wal/base/status.h"

static void hash_record(struct hash_stream *h, unsigned db, const dw_iter *it) {
  size_t kn, vn;
  const char *key = dw_iter_key(it, &kn), *val = dw_iter_value(it, &vn);
  store_checksum_add(h, db, key, kn, val, vn, dw_iter_deadline(it));
}

static int hash_database(struct hash_stream *h, dw_snapshot *at, unsigned db, const atomic_bool *cancel,
                         uint64_t *records) {
  dw_iter *it;
  int rc = engine_snapshot_iter(at, database_ns(db), NULL, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); dw_iter_valid(it) && !(cancel && atomic_load(cancel)); dw_iter_next(it), ++*records)
    hash_record(h, db, it);
  rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

int records_hash(dw_engine *e, const dw_read_options *ro, const atomic_bool *cancel, uint64_t *records, dw_lsn *lsn,
                 struct hash128 *out) {
  dw_snapshot *at = NULL;
  struct hash_stream *h = hash_stream_create();
  if (!h) return dw_fail_nomem(0);
  int rc = dw_snapshot_create(e, ro, &at);
  *records = 0;
  *lsn = dw_snapshot_lsn(at);
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = hash_database(h, at, db, cancel, records);
  *out = hash_stream_digest(h);
  hash_stream_destroy(h);
  dw_snapshot_destroy(at);
  return rc;
}
