/* See batch_v2.h. */
#include "engine/commit/batch_v2.h"

#include <string.h>

#include "wal/base/status.h"

int batch_add_op(dw_batch *b, const struct batch_record *r) {
  int rc = batch_add_record(&b->body, r);
  if (rc) return rc;
  b->ops++;
  if (b->kind == BATCH_PLAIN && (r->ns != NS_USER || r->type == OP_DELETE_RANGE)) b->kind = BATCH_NEWER;
  return DW_OK;
}

static int check(uint8_t ns, const void *key, size_t klen, const void *val, size_t vlen) {
  if (ns == NS_SYSTEM) return dw_fail(DW_INVALID, "namespace 0 is reserved for the store's internal records");
  int rc = batch_check_key(key, klen);
  return rc ? rc : batch_check_value(val, vlen);
}

static int put(dw_batch *b, uint8_t ns, const void *key, size_t klen, const struct value_head *head, const void *val,
               size_t vlen) {
  uint8_t bytes[VALUE_HEAD_BYTES];
  int rc = check(ns, key, klen, val, vlen);
  if (rc) return rc;
  const size_t hlen = head ? value_head_put(b->tag, head, bytes) : 0;
  return batch_add_op(b, &(struct batch_record){OP_PUT, ns, key, klen, bytes, val, hlen, vlen});
}

static const struct value_head empty;

int batch_put_in(dw_batch *b, uint8_t ns, const void *key, size_t klen, const void *val, size_t vlen) {
  return put(b, ns, key, klen, val && value_tagged(b->tag, val, vlen) ? &empty : NULL, val, vlen);
}

int batch_put_head(dw_batch *b, uint64_t tag, uint8_t ns, const void *key, size_t klen, const struct value_head *head,
                   const void *val, size_t vlen) {
  if (!tag)
    return dw_fail(DW_INVALID, "cannot store a value with metadata, such as an expiry time: the cluster has not been "
                               "upgraded to data format 2");
  if (b->tag == tag) return put(b, ns, key, klen, head, val, vlen);
  int rc = check(ns, key, klen, val, vlen);
  if (rc == DW_OK) rc = batch_escape_in_place(b, tag);
  return rc ? rc : put(b, ns, key, klen, head, val, vlen);
}

int batch_delete_in(dw_batch *b, uint8_t ns, const void *key, size_t klen) {
  int rc = check(ns, key, klen, NULL, 0);
  return rc ? rc : batch_add_op(b, &(struct batch_record){.type = OP_DELETE, .ns = ns, .key = key, .klen = klen});
}

int batch_delete_range(dw_batch *b, uint8_t ns, const dw_range *range) {
  const dw_range all = {0};
  const uint8_t next = (uint8_t)(ns + 1);
  if (!range) range = &all;
  struct batch_record r = {.type = OP_DELETE_RANGE, .ns = ns, .key = "", .klen = 1, .head = &next, .hlen = 1};
  if (range->from && range->from_len) r.key = range->from, r.klen = range->from_len;
  if (range->to) r.head = &ns, r.val = range->to, r.vlen = range->to_len;
  int rc = check(ns, r.key, r.klen, NULL, 0);
  if (rc == DW_OK && range->to && range->to_len) rc = check(ns, range->to, range->to_len, NULL, 0);
  if (rc) return rc;
  if (range->to) { /* the range is empty unless its end is after its start */
    const size_t n = r.klen < r.vlen ? r.klen : r.vlen;
    const int c = n ? memcmp(r.key, r.val, n) : 0;
    if (c > 0 || (c == 0 && r.klen >= r.vlen)) return DW_OK;
  }
  return batch_add_op(b, &r);
}

int batch_extend(dw_batch *b, uint8_t type, const void *val, size_t n) {
  const struct wal_commit old = {.ext = b->body.data, .ext_bytes = b->ext_bytes};
  struct wal_ext x;
  size_t at = 0, next = 0;
  if (n > WAL_MAX_EXTENSION_BYTES || b->ext_bytes + 3 + n > WAL_MAX_EXTENSION_BYTES)
    return dw_fail(DW_INVALID, "the metadata of a commit would exceed the limit of %u bytes", WAL_MAX_EXTENSION_BYTES);
  while (b->ext_bytes && commit_next_ext(&old, &next, &x) == DW_OK && x.type <= (type & ~EXT_MUST)) {
    if (x.type == (type & ~EXT_MUST))
      return dw_fail(DW_INVALID, "cannot add a second metadata item of type %u to a commit", x.type);
    at = next;
  }
  uint8_t head[6] = {type};
  const size_t head_n = 1 + varint32_put(head + 1, (uint32_t)n), more = head_n + n;
  if (b->body.len + more > DW_MAX_BATCH_BYTES)
    return dw_fail(DW_INVALID, "the batch would exceed the size limit of %u bytes", DW_MAX_BATCH_BYTES);
  int rc = buf_reserve(&b->body, more);
  if (rc) return rc;
  uint8_t *p = b->body.data + at;
  memmove(p + more, p, b->body.len - at);
  memcpy(p, head, head_n);
  if (n) memcpy(p + head_n, val, n);
  b->body.len += more;
  b->ext_bytes += (uint32_t)more;
  if (b->kind == BATCH_PLAIN) b->kind = BATCH_NEWER;
  return DW_OK;
}

/* ---- escaping values that begin with the value tag ---- */

static size_t length_at(const uint8_t **p) {
  size_t n = 0;
  for (unsigned shift = 0;; shift += 7) {
    const uint8_t c = *(*p)++;
    n |= (size_t)(c & 0x7f) << shift;
    if (c < 0x80) return n;
  }
}

/* Returns true if no value needs escaping. This runs for every commit, so it skips the checks of body_next_op. That
 * is safe because this process encoded the bytes. */
static bool needs_no_escaping(const dw_batch *b, uint64_t tag) {
  if (!b->body.len) return true; /* its data may be NULL */
  const uint8_t *p = b->body.data + b->ext_bytes, *end = b->body.data + b->body.len;
  while (p < end) {
    const uint8_t type = *p++;
    const size_t klen = length_at(&p);
    p += klen;
    if (type == OP_DELETE) continue;
    const size_t vlen = length_at(&p);
    if (type == OP_PUT && value_tagged(tag, p, vlen)) return false;
    p += vlen;
  }
  return true;
}

int batch_escape_copy(const dw_batch **batch, uint64_t tag, dw_batch *room) {
  const dw_batch *b = *batch;
  uint8_t head[VALUE_HEAD_BYTES];
  size_t at = b->ext_bytes;
  struct wal_op op;
  if (b->tag) return dw_fail(DW_INVALID, "nothing was written: the batch was built for a different cluster");
  if (needs_no_escaping(b, tag)) return DW_OK;
  *room = (dw_batch){.ops = b->ops, .ext_bytes = b->ext_bytes, .kind = b->kind, .features = b->features, .tag = tag};
  int rc = buf_reserve(&room->body, b->body.len + 64);
  if (rc == DW_OK && at) rc = buf_append(&room->body, b->body.data, at);
  while (rc == DW_OK && body_next_op(b->body.data, b->body.len, &at, &op) == DW_OK) {
    const bool tagged = op.type == OP_PUT && value_tagged(tag, op.val, op.vlen);
    const size_t hlen = tagged ? value_head_put(tag, &empty, head) : 0;
    rc = batch_add_record(
        &room->body, &(struct batch_record){op.type, op.key[0], op.key + 1, op.klen - 1, head, op.val, hlen, op.vlen});
  }
  *batch = room;
  return rc;
}

int batch_escape_in_place(dw_batch *b, uint64_t tag) {
  dw_batch room = {0};
  const dw_batch *fit = b;
  int rc = batch_escape(&fit, tag, &room);
  if (rc == DW_OK && fit == &room) {
    buf_free(&b->body);
    room.plan = b->plan;
    room.plan_ops = b->plan_ops;
    *b = room;
    return DW_OK;
  }
  buf_free(&room.body);
  if (rc == DW_OK && !b->built) b->tag = tag;
  return rc;
}
