/* See execute.h. */
#include "engine/collections/execute/execute.h"

#include <math.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/collections/stream.h"
#include "engine/commit/batch.h"
#include "wal/base/status.h"

enum {
  READS = 0,
  WRITES = OPERATION_WRITES,
  CREATES = OPERATION_WRITES | OPERATION_CREATES,
  TAKES = OPERATION_WRITES | OPERATION_TAKES
};

static const struct operation_spec specs[] = {
    [DW_OP_HASH_GET] = {VALUE_HASH, READS, .run = run_map_get},
    [DW_OP_HASH_RANGE] = {VALUE_HASH, READS, .run = run_map_range},
    [DW_OP_HASH_PUT] = {VALUE_HASH, CREATES, run_hash_put, DID_HSET, DID_HSET},
    [DW_OP_HASH_DELETE] = {VALUE_HASH, WRITES, run_map_remove, DID_HDEL, DID_HDEL},
    [DW_OP_SET_FIND] = {VALUE_SET, READS, .run = run_map_get},
    [DW_OP_SET_RANGE] = {VALUE_SET, READS, .run = run_map_range},
    [DW_OP_SET_ADD] = {VALUE_SET, CREATES, run_set_add, DID_SADD, DID_SADD},
    [DW_OP_SET_REMOVE] = {VALUE_SET, WRITES, run_map_remove, DID_SREM, DID_SREM},
    [DW_OP_LIST_RANGE] = {VALUE_LIST, READS, .run = run_list_range},
    [DW_OP_LIST_PUSH] = {VALUE_LIST, CREATES, run_list_push, DID_RPUSH, DID_LPUSH},
    [DW_OP_LIST_POP] = {VALUE_LIST, TAKES, run_list_pop, DID_LPOP, DID_RPOP},
    [DW_OP_LIST_REMOVE] = {VALUE_LIST, WRITES, run_list_remove, DID_LREM, DID_LREM},
    [DW_OP_LIST_TRIM] = {VALUE_LIST, WRITES, run_list_trim, DID_LTRIM, DID_LTRIM},
    [DW_OP_ZSET_GET] = {VALUE_ZSET, READS, .run = run_map_get},
    [DW_OP_ZSET_RANGE] = {VALUE_ZSET, READS, .run = run_zset_range},
    [DW_OP_ZSET_RANGE_BY_SCORE] = {VALUE_ZSET, READS, .run = run_zset_range},
    [DW_OP_ZSET_ADD] = {VALUE_ZSET, CREATES, run_zset_add, DID_ZADD, DID_ZADD},
    [DW_OP_ZSET_REMOVE] = {VALUE_ZSET, WRITES, run_zset_remove, DID_ZREM, DID_ZREM},
    [DW_OP_ZSET_POP] = {VALUE_ZSET, TAKES, run_zset_pop, DID_ZPOPMIN, DID_ZPOPMAX},
    [DW_OP_STREAM_RANGE] = {VALUE_STREAM, READS, .run = run_stream_range},
    [DW_OP_STREAM_ADD] = {VALUE_STREAM, CREATES, run_stream_add, DID_XADD, DID_XADD},
    [DW_OP_STREAM_DELETE] = {VALUE_STREAM, WRITES, run_stream_delete, DID_XDEL, DID_XDEL},
    [DW_OP_STREAM_TRIM] = {VALUE_STREAM, WRITES, run_stream_trim, DID_XTRIM, DID_XTRIM},
    [DW_OP_GROUP_CREATE] = {VALUE_STREAM, CREATES, run_group_create, DID_XGROUP_CREATE, DID_XGROUP_CREATE},
    [DW_OP_GROUP_READ] = {VALUE_STREAM, TAKES, run_group_read, DID_XREADGROUP, DID_XREADGROUP},
    [DW_OP_GROUP_CLAIM] = {VALUE_STREAM, TAKES, run_group_claim, DID_XCLAIM, DID_XCLAIM},
    [DW_OP_GROUP_ACK] = {VALUE_STREAM, WRITES, run_group_ack, DID_XACK, DID_XACK},
    [DW_OP_EXPIRE_AFTER] = {VALUE_BYTES, .traits = CREATES},
    [DW_OP_EXPIRE_AT] = {VALUE_BYTES, .traits = CREATES},
    [DW_OP_PERSIST] = {VALUE_BYTES, .traits = WRITES},
};

const struct operation_spec *operation_spec_of(const dw_operation *op) {
  return &specs[op->kind];
}

/* ---- checking -------------------------------------------------------------------------------------- */

static bool is_dangling(dw_bytes bytes) {
  return bytes.size && !bytes.data;
}

static int check_elements(const char *call, const dw_operation *op) {
  const uint8_t type = specs[op->kind].type;
  uint64_t entry_bytes = 0;
  int rc = DW_OK;
  if (op->element_count && !op->elements) return dw_fail_null(call, "the array of elements");
  for (size_t i = 0; rc == DW_OK && i < op->element_count; i++) {
    const dw_element *e = &op->elements[i];
    if (is_dangling(e->name) || is_dangling(e->value))
      return dw_fail(DW_INVALID, "%s: element %zu has a NULL pointer whose size is not 0", call, i);
    if (isnan(e->score)) return dw_fail(DW_INVALID, "%s: the score of element %zu is not a number", call, i);
    if (specs[op->kind].traits == READS) continue; /* a name that is too long is just not found */
    rc = collection_check_size(type == VALUE_HASH ? "hash field" : "member", e->name.size, COLLECTION_MEMBER_BYTES);
    if (rc == DW_OK)
      rc = collection_check_size(type == VALUE_HASH ? "hash value" : "value", e->value.size, COLLECTION_VALUE_BYTES);
    entry_bytes += e->name.size + e->value.size;
  }
  if (rc || op->kind != DW_OP_STREAM_ADD) return rc;
  if (!op->element_count) return dw_fail(DW_INVALID, "%s: a stream entry needs at least one field", call);
  return collection_check_size("stream entry", entry_bytes, COLLECTION_VALUE_BYTES);
}

/* A member that the caller has forgotten to set must not empty a collection. */
static bool is_unset_trim(const dw_operation *op) {
  if (op->kind == DW_OP_LIST_TRIM) return !op->start && !op->stop;
  return op->kind == DW_OP_STREAM_TRIM && !op->limit && op->start != (int64_t)DW_ALL;
}

int operation_check(const char *call, const dw_operation *op) {
  if (!op) return dw_fail_null(call, "the operation");
  if (!op->kind || (size_t)op->kind >= sizeof specs / sizeof *specs)
    return dw_fail(DW_INVALID, "%s: %d is not a kind of operation", call, (int)op->kind);
  if (op->reserved[0] | op->reserved[1] | op->reserved[2] | op->reserved[3])
    return dw_fail(DW_INVALID, "%s: the reserved members of the operation must be 0", call);
  if (isnan(op->min) || isnan(op->max)) return dw_fail(DW_INVALID, "%s: a bound of the scores is not a number", call);
  if (is_dangling(op->group) || is_dangling(op->consumer))
    return dw_fail(DW_INVALID, "%s: the group or the consumer is NULL but its size is not 0", call);
  if ((op->kind == DW_OP_EXPIRE_AFTER || op->kind == DW_OP_EXPIRE_AT) && (!op->ms || op->ms > DW_MAX_DEADLINE_MS))
    return dw_fail(DW_INVALID, "%s: a TTL or an expiry time must be from 1 to %llu ms", call,
                   (unsigned long long)DW_MAX_DEADLINE_MS);
  if (is_unset_trim(op))
    return dw_fail(DW_INVALID, "%s: the trim's `%s` is 0; to remove all elements, also set `start` to DW_ALL", call,
                   op->kind == DW_OP_LIST_TRIM ? "stop" : "limit");
  int rc = batch_check_key(op->key.data, op->key.size);
  if (rc == DW_OK) rc = collection_check_size("group name", op->group.size, STREAM_NAME_BYTES);
  if (rc == DW_OK) rc = collection_check_size("consumer name", op->consumer.size, STREAM_NAME_BYTES);
  return rc ? rc : check_elements(call, op);
}

/* ---- running --------------------------------------------------------------------------------------- */

int execute_on(struct execution *x, struct collection *c) {
  const struct operation_spec *spec = operation_spec_of(x->op);
  x->existed = c->exists;
  if (!(spec->traits & OPERATION_WRITES)) x->count = c->count;
  return spec->run(x, c);
}

int execute_in(struct execution *x, const struct keyspace *k) {
  const struct operation_spec *spec = operation_spec_of(x->op);
  struct collection c;
  x->changed = false;
  x->count = x->elements.len = x->bytes.len = 0;
  if (spec->type == VALUE_BYTES) return run_expiry_change(x, k);
  int rc = collection_open(&c, k, NS_USER, slice_of(x->op->key), spec->type);
  if (rc == DW_OK) rc = execute_on(x, &c);
  if (rc == DW_OK && x->changed) rc = collection_save(&c, x->op->reverse ? spec->reverse_saves_as : spec->saves_as);
  collection_close(&c);
  return rc;
}

/* ---- results --------------------------------------------------------------------------------------- */

int execution_emit(struct execution *x, dw_element e) {
  if (x->discards) return DW_OK;
  const struct slice parts[] = {slice_of(e.name), slice_of(e.value)};
  const int rc = buf_splice(&x->bytes, x->bytes.len, 0, parts, 2);
  return rc ? rc : buf_append(&x->elements, &e, sizeof e);
}

void execution_finish(struct execution *x, bool succeeded, dw_result *out) {
  if (out) *out = succeeded ? (dw_result){.count = x->count, .id = x->id} : (dw_result){0};
  if (!out || !succeeded || !x->elements.len) {
    buf_free(&x->elements);
    buf_free(&x->bytes);
    return;
  }
  dw_element *e = (void *)x->elements.data;
  const uint8_t *at = x->bytes.data;
  out->elements = e;
  out->element_count = x->elements.len / sizeof *e;
  for (size_t i = 0; i < out->element_count; i++) {
    e[i].name.data = at;
    e[i].value.data = at + e[i].name.size;
    at += e[i].name.size + e[i].value.size;
  }
}

void dw_result_release(dw_result *r) {
  if (!r) return;
  if (r->elements) {
    free((void *)(uintptr_t)r->elements[0].name.data); /* the start of all bytes */
    free((void *)(uintptr_t)r->elements);
  }
  *r = (dw_result){0};
}
