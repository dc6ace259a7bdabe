/* See merge.h. */
#include "replication/archive/log/merging/merge.h"

#include <stdlib.h>

#include "replication/archive/bucket/write_once.h"
#include "replication/archive/log/day_index.h"

/* If another node has already merged an object, or the object is bad, the work that depends on it is skipped. */
static int unless_unreadable(int rc) {
  return rc == DW_NOT_FOUND || rc == DW_CORRUPT || rc == DW_UNSUPPORTED ? DW_OK : rc;
}

/* Adds the blocks of a checked object that the merged one does not have yet. */
static int add_blocks(struct object_builder *merged, const struct buf *object) {
  struct block_header b;
  int rc = DW_OK;
  for (size_t at = OBJECT_HEADER_BYTES; rc == DW_OK && at < object->len; at += block_total_bytes(&b)) {
    if ((rc = block_header_decode(object->data + at, &b))) break;
    if (b.first_lsn > merged->h.to.lsn) rc = object_add(merged, &b, object->data + at);
  }
  return rc;
}

static int merge(struct catalog *c, const struct merge_job *job) {
  struct object_builder merged = {0};
  struct object_header checked;
  struct buf object = {0};
  int rc = object_begin(&merged, &c->cluster, &c->objects[job->objects[0]].h.from);
  for (size_t i = 0; rc == DW_OK && i < job->count; i++) {
    rc = catalog_get(c, job->objects[i], &object);
    if (rc == DW_OK) rc = add_blocks(&merged, &object);
  }
  if (rc == DW_OK) {
    object_finish(&merged);
    rc = object_check(merged.bytes.data, merged.bytes.len, &checked); /* two copies of a node may share an epoch */
  }
  if (rc == DW_OK) rc = bucket_put(c->bucket, object_name(&merged.h).text, merged.bytes.data, merged.bytes.len);
  buf_free(&object);
  buf_free(&merged.bytes);
  return unless_unreadable(rc);
}

static int merge_all(struct catalog *c, const struct merge_limits *limits) {
  struct merge_search search = {0};
  struct merge_job job;
  bool any = false;
  int rc = DW_OK;
  for (; rc == DW_OK && merge_next(c, limits, &search, &job); any = true) rc = merge(c, &job);
  const struct hash128 cluster = c->cluster;
  return rc == DW_OK && any ? catalog_load(c, c->bucket, &cluster, c->from_lsn) : rc;
}

static int write_index(struct catalog *c, uint32_t day) {
  struct buf index = {0};
  int rc = day_index_begin(&index, &c->cluster, day);
  for (size_t i = 0; rc == DW_OK && i < c->object_count; i++) {
    struct catalog_object *o = &c->objects[i];
    if (object_day(&o->h) != day) continue;
    o->indexed = merge_indexes(c, i);
    if (o->indexed) rc = day_index_add(&index, &o->h);
  }
  if (rc == DW_OK) rc = day_index_finish(&index);
  if (rc == DW_OK) rc = bucket_put(c->bucket, day_index_name(&c->cluster, day).text, index.data, index.len);
  buf_free(&index);
  if (rc != DW_LOCKED) return rc;
  c->bucket->next_probe_day = 0; /* an outdated index only costs extra requests */
  return DW_OK;
}

/* A write-once bucket takes one index per day, so it is written when no more objects of that day are expected. */
static bool index_is_due(const struct catalog *c, uint32_t day, uint32_t today) {
  if (!c->bucket->write_once) return true;
  if (day + 1 >= today && day >= object_day(&c->objects[c->object_count - 1].h)) return false;
  for (size_t i = c->day_count; i-- > 0 && c->days[i] >= day;)
    if (c->days[i] == day) return false;
  return true;
}

static int write_indexes(struct catalog *c, uint32_t today) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < c->object_count; i++) {
    const struct catalog_object *o = &c->objects[i];
    const uint32_t day = object_day(&o->h);
    if (day >= c->from_day && o->indexed != merge_indexes(c, i) && index_is_due(c, day, today))
      rc = write_index(c, day);
  }
  return rc;
}

/* Whether a checked object has a block that ends at `pos`. The LSN alone is not enough, because two copies of a node
 * may share an epoch. *at caches the offset of the last block examined, since positions usually ascend. */
static bool has_boundary(const struct buf *object, size_t *at, const struct wal_pos *pos) {
  struct block_header b;
  if (block_header_decode(object->data + *at, &b) || b.first_lsn > pos->lsn) *at = OBJECT_HEADER_BYTES;
  for (size_t next = *at; next < object->len; next += block_total_bytes(&b)) {
    *at = next;
    if (block_header_decode(object->data + next, &b)) break;
    if (block_last_lsn(&b) >= pos->lsn) return hash128_eq(&b.chain, &pos->chain);
  }
  return false;
}

/* Deletes an object only after its replacement has been read back. */
static int delete_needless(struct catalog *c) {
  struct buf object = {0};
  size_t sound = CATALOG_NONE, at = OBJECT_HEADER_BYTES; /* the one in `object` */
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < c->object_count; i++) {
    const size_t holder = merge_holder(c, i);
    if (holder == CATALOG_NONE) continue;
    if (holder != sound) {
      rc = catalog_get(c, holder, &object);
      sound = rc ? CATALOG_NONE : holder;
      at = OBJECT_HEADER_BYTES;
      rc = unless_unreadable(rc);
    }
    if (holder == sound && has_boundary(&object, &at, &c->objects[i].h.to))
      rc = write_once_try_delete(c->bucket, object_name(&c->objects[i].h).text, NULL);
  }
  buf_free(&object);
  return rc;
}

int merge_round(struct catalog *c, const struct merge_limits *limits) {
  struct bucket *bucket = c->bucket;
  int rc = DW_OK;
  if (c->object_count && limits->today >= bucket->next_probe_day) {
    if ((rc = write_once_probe(bucket))) return rc;
    bucket->next_probe_day = limits->today + 1;
  }
  /* Merging would only store every commit again, because the small objects cannot be deleted. */
  if (bucket->write_once) return write_indexes(c, limits->today);
  bucket->locked_deletes = 0;
  rc = merge_all(c, limits);
  if (rc == DW_OK) rc = write_indexes(c, limits->today);
  if (rc == DW_OK) rc = delete_needless(c);
  if (bucket->locked_deletes) bucket->next_probe_day = 0;
  return rc;
}
