/* See feed_reader.h. The feed knows the epoch of each commit from the node's history, so no timeline is needed. */
#include "replication/archive/log/reading/feed_reader.h"

#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/archive/log/reading/reader.h"

struct feed_reader {
  struct bucket *bucket;
  struct hash128 cluster;
  struct catalog catalog;
  struct buf object;
  size_t at; /* the offset of the next block in `object` */
};

static int open_reader(dw_engine *e, void **out) {
  struct engine_identity identity;
  struct feed_reader *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  engine_identity(e, &identity);
  r->cluster = identity.cluster_id;
  const int rc = bucket_open(engine_env(e), engine_options(e)->archive, &r->bucket);
  if (rc)
    free(r);
  else
    *out = r;
  return rc;
}

/* Looks for the commit in the rest of the object, which has been checked as a whole. */
static int find_block(struct feed_reader *r, uint64_t epoch, dw_lsn lsn, struct wal_block **out) {
  struct block_header h;
  for (; r->at < r->object.len; r->at += block_total_bytes(&h)) {
    const int rc = block_header_decode(r->object.data + r->at, &h);
    if (rc) return rc;
    if (h.epoch == epoch && h.first_lsn <= lsn && lsn <= block_last_lsn(&h))
      return wal_block_parse(r->object.data + r->at, block_total_bytes(&h), out);
  }
  return DW_NOT_FOUND;
}

static int fetch_object(struct feed_reader *r, uint64_t epoch, dw_lsn lsn) {
  int rc = DW_OK;
  r->object.len = 0;
  r->at = OBJECT_HEADER_BYTES;
  if (catalog_run_of(&r->catalog, epoch, lsn) == CATALOG_NONE)
    rc = catalog_load(&r->catalog, r->bucket, &r->cluster, lsn - 1);
  if (rc == DW_OK && catalog_run_of(&r->catalog, epoch, lsn) == CATALOG_NONE) return DW_NOT_FOUND;
  if (rc == DW_OK) rc = archive_fetch(&r->catalog, epoch, lsn, &r->object);
  if (rc) r->object.len = 0;
  return rc;
}

static int read_block(void *reader, uint64_t epoch, dw_lsn lsn, struct wal_block **out) {
  int rc = find_block(reader, epoch, lsn, out);
  if (rc != DW_NOT_FOUND) return rc;
  rc = fetch_object(reader, epoch, lsn);
  return rc ? rc : find_block(reader, epoch, lsn, out);
}

static void cancel_reader(void *reader) {
  bucket_cancel(((struct feed_reader *)reader)->bucket);
}

static void close_reader(void *reader) {
  struct feed_reader *r = reader;
  catalog_free(&r->catalog);
  bucket_close(r->bucket);
  buf_free(&r->object);
  free(r);
}

const struct log_archive *archive_for_feeds(void) {
  static const struct log_archive archive = {open_reader, read_block, cancel_reader, close_reader};
  return &archive;
}
