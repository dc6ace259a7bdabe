/* The functions of dabbawal_collections.h that read keys. */
#include <stdlib.h>

#include "dabbawal_collections.h"
#include "engine/collections/map.h"
#include "engine/commit/batch.h"
#include "engine/core/cancel_guard.h"
#include "engine/read/read.h"
#include "wal/base/status.h"

_Static_assert((int)DW_TYPE_STRING == VALUE_BYTES && (int)DW_TYPE_HASH == VALUE_HASH &&
                   (int)DW_TYPE_LIST == VALUE_LIST && (int)DW_TYPE_SET == VALUE_SET &&
                   (int)DW_TYPE_ZSET == VALUE_ZSET && (int)DW_TYPE_STREAM == VALUE_STREAM,
               "the public types have the stored numbers");

/* ---- types
 * -----------------------------------------------------------------------------------------
 */

struct describing {
  struct slice key;
  dw_key_info info;
};

static int see_size(void *size, const char *val, size_t n) {
  (void)val;
  *(uint64_t *)size = n;
  return DW_OK;
}

/* The first lookup does not copy the value, which may be a large string. */
static int describe(struct engine_point *p, void *arg) {
  struct describing *d = arg;
  struct collection c;
  uint64_t size = 0;
  int rc = engine_point_look_any(p, NS_USER, d->key.data, d->key.n, see_size, &size);
  const struct value_head head = engine_point_head(p);
  d->info = (dw_key_info){.type = (dw_type)head.type, .bytes = size, .deadline_ms = head.deadline_ms};
  if (rc || head.type == VALUE_BYTES) return rc;
  rc = collection_open(&c, &(struct keyspace){.point = p}, NS_USER, d->key, head.type);
  d->info.count = c.count;
  d->info.bytes = c.bytes;
  collection_close(&c);
  return rc;
}

int dw_key_describe(dw_engine *e, const dw_read_options *ro, const void *key, size_t klen, dw_key_info *out) {
  CANCEL_GUARD;
  struct describing d = {.key = {key, klen}};
  if (!e || !out) return dw_fail_null("dw_key_describe", e ? "the output pointer" : "the engine");
  const int rc = engine_at_point(e, ro, 1, describe, &d);
  if (rc == DW_OK) *out = d.info;
  return read_result(rc);
}

/* ---- one element
 * -----------------------------------------------------------------------------------
 */

static int find(struct collection *c, struct slice name, struct slice *value) {
  struct map_entry entry;
  if (name.n && !name.data) return dw_fail(DW_INVALID, "the field name or member is NULL but its length is not 0");
  const int rc = map_find(c, name, &entry);
  if (rc) return rc;
  if (!entry.found) return dw_fail_text(DW_NOT_FOUND, c->exists ? "no such field or member" : "no such key");
  *value = entry.value;
  return DW_OK;
}

struct lookup {
  uint8_t type;
  struct slice key, name;
  struct store_copy copy; /* of a hash's value */
};

static int look_up(struct engine_point *p, void *arg) {
  struct lookup *l = arg;
  struct collection c;
  struct slice value = {0};
  store_free_copy(l->copy.val); /* left by an earlier attempt */
  l->copy.val = NULL;
  int rc = collection_open(&c, &(struct keyspace){.point = p}, NS_USER, l->key, l->type);
  if (rc == DW_OK) rc = find(&c, l->name, &value);
  if (rc == DW_OK && l->type == VALUE_HASH) rc = store_copy_value(&l->copy, (const char *)value.data, value.n);
  collection_close(&c);
  return rc;
}

int dw_hash_get(dw_engine *e, const dw_read_options *ro, const void *key, size_t klen, const void *name,
                size_t name_len, dw_value *out) {
  CANCEL_GUARD;
  struct lookup l = {.type = VALUE_HASH, .key = {key, klen}, .name = {name, name_len}};
  if (!e || !out) return dw_fail_null("dw_hash_get", e ? "the output pointer" : "the engine");
  const int rc = engine_at_point(e, ro, 2, look_up, &l);
  if (rc == DW_OK) read_give(out, &l.copy);
  return rc;
}

int dw_set_find(dw_engine *e, const dw_read_options *ro, const void *key, size_t klen, const void *member,
                size_t member_len) {
  CANCEL_GUARD;
  struct lookup l = {.type = VALUE_SET, .key = {key, klen}, .name = {member, member_len}};
  return e ? engine_at_point(e, ro, 2, look_up, &l) : dw_fail_null("dw_set_find", "the engine");
}

/* ---- readers
 * ---------------------------------------------------------------------------------------
 */

struct dw_fields {
  struct collection collection;
  struct map_entry entry; /* the result of dw_fields_at points into it */
  uint8_t key[];
};

int dw_fields_create(dw_snapshot *s, const void *key, size_t klen, dw_type type, dw_fields **out) {
  CANCEL_GUARD;
  if (!s || !out) return dw_fail_null("dw_fields_create", s ? "the output pointer" : "the snapshot");
  if (type != DW_TYPE_HASH && type != DW_TYPE_SET)
    return dw_fail(DW_INVALID, "dw_fields_create: the type must be DW_TYPE_HASH or DW_TYPE_SET");
  int rc = batch_check_key(key, klen);
  if (rc) return rc;
  dw_fields *f = malloc(sizeof *f + klen);
  if (!f) return dw_fail_nomem(sizeof *f + klen);
  const struct slice copy = {memcpy(f->key, key, klen), klen};
  rc = collection_open(&f->collection, &(struct keyspace){.snapshot = s}, NS_USER, copy, (uint8_t)type);
  if (rc)
    dw_fields_destroy(f);
  else
    *out = f;
  return rc;
}

void dw_fields_destroy(dw_fields *f) {
  if (f) collection_close(&f->collection);
  free(f);
}

uint64_t dw_fields_count(const dw_fields *f) {
  return f ? f->collection.count : 0;
}

int dw_fields_at(dw_fields *f, uint64_t index, dw_field *out) {
  CANCEL_GUARD;
  if (!f || !out) return dw_fail_null("dw_fields_at", f ? "the output pointer" : "the reader");
  if (index >= f->collection.count) return dw_fail_text(DW_NOT_FOUND, "the index is beyond the last element");
  const int rc = map_at(&f->collection, index, &f->entry);
  if (rc == DW_OK) *out = (dw_field){{f->entry.field.data, f->entry.field.n}, {f->entry.value.data, f->entry.value.n}};
  return rc;
}

/* The name is copied first, because it may be the result of dw_fields_at, which
 * the lookup overwrites. */
int dw_fields_find(dw_fields *f, const void *name, size_t name_len, dw_bytes *out) {
  CANCEL_GUARD;
  struct buf copy = {0};
  struct slice value = {0};
  if (!f || !out) return dw_fail_null("dw_fields_find", f ? "the output pointer" : "the reader");
  int rc = name && name_len ? buf_append(&copy, name, name_len) : DW_OK;
  if (rc == DW_OK) rc = find(&f->collection, (struct slice){copy.data, name_len}, &value);
  if (rc == DW_OK) *out = (dw_bytes){value.data, value.n};
  buf_free(&copy);
  return rc;
}
