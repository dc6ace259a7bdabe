/* Batches: operations in the log's own grammar (wal/format.h), ready to be copied into a block. */
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "wal/base/status.h"
#include "wal/wal.h"

int batch_check_key(const void *key, size_t klen) {
  if (!key && klen) return dw_fail(DW_INVALID, "the key has a length of %zu bytes, but is NULL", klen);
  if (klen == 0) return dw_fail(DW_INVALID, "empty key: keys are 1 to %u bytes", DW_MAX_KEY_BYTES);
  if (klen > DW_MAX_KEY_BYTES)
    return dw_fail(DW_INVALID, "key of %zu bytes: keys are 1 to %u bytes", klen, DW_MAX_KEY_BYTES);
  return DW_OK;
}

int batch_check_value(const void *val, size_t vlen) {
  if (vlen && !val) return dw_fail(DW_INVALID, "the value has a length of %zu bytes, but is NULL", vlen);
  if (vlen > DW_MAX_VALUE_BYTES)
    return dw_fail(DW_INVALID, "value of %zu bytes is too large: values are 0 to %u bytes", vlen, DW_MAX_VALUE_BYTES);
  return DW_OK;
}

static inline int add(struct buf *body, const struct batch_record *r) {
  const size_t need = 1 + 5 + 1 + r->klen + 5 + r->hlen + r->vlen;
  if (body->len + need > DW_MAX_BATCH_BYTES)
    return dw_fail(DW_INVALID, "the batch would exceed the size limit of %u bytes", DW_MAX_BATCH_BYTES);
  int rc = buf_reserve(body, need);
  if (rc) return rc;
  uint8_t *p = body->data + body->len;
  *p++ = r->type;
  p += varint32_put(p, (uint32_t)r->klen + 1);
  *p++ = r->ns;
  memcpy(p, r->key, r->klen);
  p += r->klen;
  if (r->type != OP_DELETE) {
    p += varint32_put(p, (uint32_t)(r->hlen + r->vlen));
    if (r->hlen) memcpy(p, r->head, r->hlen);
    p += r->hlen;
    if (r->vlen) memcpy(p, r->val, r->vlen);
    p += r->vlen;
  }
  body->len = (size_t)(p - body->data);
  return DW_OK;
}

int batch_add_record(struct buf *body, const struct batch_record *r) {
  return add(body, r);
}

int batch_add_put(struct buf *body, const void *key, size_t klen, const void *val, size_t vlen) {
  int rc = batch_check_key(key, klen);
  if (rc == DW_OK) rc = batch_check_value(val, vlen);
  if (rc) return rc;
  return add(body, &(struct batch_record){OP_PUT, NS_USER, key, klen, .val = val, .vlen = vlen});
}

int batch_add_delete(struct buf *body, const void *key, size_t klen) {
  int rc = batch_check_key(key, klen);
  return rc ? rc : add(body, &(struct batch_record){.type = OP_DELETE, .ns = NS_USER, .key = key, .klen = klen});
}

dw_batch *dw_batch_create(void) {
  return calloc(1, sizeof(dw_batch));
}

void dw_batch_destroy(dw_batch *b) {
  if (!b) return;
  wal_block_unref(b->built);
  if (b->plan) b->plan_ops->free(b->plan);
  buf_free(&b->body);
  free(b);
}

void dw_batch_clear(dw_batch *b) {
  if (!b) return;
  wal_block_unref(b->built);
  if (b->plan) b->plan_ops->free(b->plan);
  *b = (dw_batch){.body = {.data = b->body.data, .cap = b->body.cap}, .clears = b->clears + 1};
}

uint32_t dw_batch_count(const dw_batch *b) {
  return b ? b->ops : 0;
}

int dw_batch_put(dw_batch *b, const void *key, size_t klen, const void *val, size_t vlen) {
  if (!b) return dw_fail_null("dw_batch_put", "the batch");
  if (b->tag) return batch_put_in(b, NS_USER, key, klen, val, vlen);
  int rc = batch_add_put(&b->body, key, klen, val, vlen);
  if (rc == DW_OK) b->ops++;
  return rc;
}

int dw_batch_delete(dw_batch *b, const void *key, size_t klen) {
  if (!b) return dw_fail_null("dw_batch_delete", "the batch");
  int rc = batch_add_delete(&b->body, key, klen);
  if (rc == DW_OK) b->ops++;
  return rc;
}
