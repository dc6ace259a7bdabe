/* See archive_key_usage.h. */
#include "replication/archive/backup/archive_key_usage.h"

#include "engine/store/store_files.h"
#include "replication/archive/backup/backup_list.h"
#include "replication/archive/log/catalog.h"

static int add_base(struct bucket *bucket, const char *name, struct key_usage *usage) {
  struct base base = {0};
  struct buf start = {0};
  struct store_file_header header;
  int rc = bases_read(bucket, name, &base);
  for (struct base_chunk p = {0}; rc == DW_OK && base_next_chunk(&base, &p);) {
    if (p.offset || !store_file_has_user_data(base.copy.files[p.file].name)) continue;
    const struct base_name chunk = base_chunk_name(&base.cluster, &base.set, &base.hashes[p.number]);
    rc = bucket_get_range(bucket, chunk.text, 0, STORE_HEADER_BYTES, &start);
    (void)store_header_decode(start.data, start.len, &header);
    if (rc == DW_OK) rc = key_usage_add(usage, name, header.key_id);
  }
  buf_free(&start);
  base_free(&base);
  return rc;
}

static int add_object(struct catalog *c, size_t i, struct key_usage *usage) {
  const struct archive_name name = object_name(&c->objects[i].h);
  struct buf object = {0};
  struct block_header h;
  int rc = catalog_get(c, i, &object);
  for (size_t at = OBJECT_HEADER_BYTES; rc == DW_OK && at < object.len; at += block_total_bytes(&h)) {
    struct wal_block *b = NULL;
    if ((rc = block_header_decode(object.data + at, &h))) break;
    rc = wal_block_parse(object.data + at, block_total_bytes(&h), &b);
    if (rc == DW_OK) rc = key_usage_add_block(usage, name.text, b);
    wal_block_unref(b);
  }
  buf_free(&object);
  return rc;
}

/* Returns DW_NOT_FOUND if merging has replaced an object meanwhile. */
static int add_log(struct catalog *c, struct bucket *bucket, const struct hash128 *cluster, struct key_usage *usage,
                   struct object_header *done) {
  int rc = catalog_load(c, bucket, cluster, 0);
  for (size_t i = 0; rc == DW_OK && i < c->object_count; i++) {
    const struct object_header *h = &c->objects[i].h;
    const bool covered = h->to.epoch < done->to.epoch || (h->to.epoch == done->to.epoch && h->to.lsn <= done->to.lsn);
    if (c->objects[i].usable && !covered && (rc = add_object(c, i, usage)) == DW_OK) *done = *h;
  }
  return rc;
}

int archive_key_usage(struct bucket *bucket, const struct hash128 *cluster, key_usage_fn *visit, void *arg) {
  enum { ATTEMPTS = 10 };
  struct key_usage usage = {.visit = visit, .arg = arg};
  struct bases bases = {0};
  struct catalog catalog = {0};
  struct object_header done = {0};
  int rc = bases_list(bucket, cluster, NULL, NULL, &bases);
  for (size_t i = 0; rc == DW_OK && i < bases.count; i++) rc = add_base(bucket, bases.all[i].name.text, &usage);
  if (rc == DW_OK)
    for (int left = ATTEMPTS; left && (rc = add_log(&catalog, bucket, cluster, &usage, &done)) == DW_NOT_FOUND;) left--;
  catalog_free(&catalog);
  bases_free(&bases);
  buf_free(&usage.seen);
  return rc;
}
