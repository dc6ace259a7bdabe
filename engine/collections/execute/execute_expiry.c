/* Changes the expiry time of a key of any type. See execute.h. */
#include "engine/collections/encoding.h"
#include "engine/collections/execute/execute.h"
#include "engine/collections/records.h"
#include "engine/collections/split_string.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/write_trigger.h"
#include "engine/expiry/ttl.h"
#include "wal/base/minmax.h"

static int save_collection(const struct keyspace *k, struct slice key, const struct value_head *head,
                           struct slice metadata, uint64_t deadline_ms) {
  struct collection c;
  collection_init(&c, k, NS_USER, key, head->type);
  int rc = collection_load(&c, head, metadata);
  c.deadline_ms = deadline_ms;
  if (rc == DW_OK) rc = collection_save(&c, deadline_ms ? DID_EXPIRE : DID_PERSIST);
  collection_close(&c);
  return rc;
}

static int save_string(const struct keyspace *k, struct slice key, const struct value_head *head, struct slice value) {
  if (!k->out->tag) return write_view_require_format_2(k->log);
  int rc = head->deadline_ms ? ttl_add_hint(k->log, k->out, NS_USER, key.data) : DW_OK;
  if (rc == DW_OK)
    rc = value_needs_head(head)
             ? batch_put_head(k->out, k->out->tag, NS_USER, key.data, key.n, head, value.data, value.n)
             : batch_put_in(k->out, NS_USER, key.data, key.n, value.data, value.n);
  if (rc || !write_view_has_trigger(k->log, key.data, key.n)) return rc;
  return write_view_note_ttl_change(k->log, k->out->ops - 1);
}

static int change(const dw_operation *op, const struct keyspace *k, struct value_head head, struct slice stored) {
  const struct slice key = slice_of(op->key);
  const uint64_t now_ms = write_view_now_ms(k->log);
  const uint64_t deadline_ms = op->kind == DW_OP_PERSIST     ? 0
                               : op->kind == DW_OP_EXPIRE_AT ? op->ms
                                                             : least(now_ms + op->ms, DW_MAX_DEADLINE_MS);
  if (!deadline_ms && !head.deadline_ms) return DW_OK;
  if (deadline_ms && deadline_ms <= now_ms) {
    const int rc = write_view_check_past_deadline(k->log, key.data, key.n, deadline_ms);
    return rc ? rc : batch_delete_in(k->out, NS_USER, key.data, key.n);
  }
  if (head.type != VALUE_BYTES) return save_collection(k, key, &head, stored, deadline_ms);
  head.deadline_ms = deadline_ms;
  return save_string(k, key, &head, stored);
}

/* A split string keeps its pieces, unless it is linked, because links merge whole values. */
int run_expiry_change(struct execution *x, const struct keyspace *k) {
  const struct slice key = slice_of(x->op->key);
  const enum split_need need = split_reads.need;
  struct value_head head;
  struct buf stored = {0};
  split_reads.need = write_view_has_trigger(k->log, key.data, key.n) ? SPLIT_WHOLE : SPLIT_METADATA;
  int rc = keyspace_get(k, NS_USER, key, &head, &stored);
  split_reads.need = need;
  x->count = x->existed = rc == DW_OK;
  rc = x->existed ? change(x->op, k, head, buf_slice(&stored)) : rc == DW_NOT_FOUND ? DW_OK : rc;
  buf_free(&stored);
  return rc;
}
