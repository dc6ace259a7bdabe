/* See import.h. */
#include "engine/shard/move/import.h"

#include "engine/collections/peek.h"
#include "engine/commit/batch_v2.h"
#include "engine/erasure/interface/inherited.h"
#include "engine/expiry/ttl.h"
#include "engine/shard/state.h"
#include "engine/txn/token_internal.h"

void import_free(struct slot_import *i) {
  buf_free(&i->data.body);
  buf_free(&i->records.body);
}

/* ---- loading ----------------------------------------------------------------------------------------- */

static bool has_key(const struct slot_import *i, struct slice key) {
  return key.n && slot_set_has(&i->slots, key_slot(key.data, key.n));
}

/* No other collection can have such an id. */
static bool begins_with_own_id(const struct slot_import *i, struct slice key) {
  uint64_t lsn, number;
  return take_varint(&key, &lsn) && take_varint(&key, &number) && lsn == i->attempt && number >= MOVED_ID_NUMBERS;
}

static bool accepts_key(struct slot_import *i, struct slice key, const struct wal_op *op) {
  struct collection_summary summary;
  struct value_head head;
  if (!has_key(i, key)) return false;
  i->keys += op->type == OP_PUT;
  if (op->type != OP_PUT || !value_tagged(i->tag, op->val, op->vlen)) return true;
  const size_t skip = value_head_get(i->tag, op->val, op->vlen, &head);
  i->has_ttl[key.data[0]] |= head.deadline_ms || head.first_field_ms;
  return !head.type || (collection_peek(&head, op->val + skip, op->vlen - skip, &summary) &&
                        (!summary.id.n || begins_with_own_id(i, summary.id)));
}

static bool is_token_limit(struct slice key) {
  return slice_equal(key, (struct slice){(const uint8_t *)CLUSTER_GIVEN_UP_KEY, strlen(CLUSTER_GIVEN_UP_KEY)}) ||
         slice_equal(key, (struct slice){(const uint8_t *)CLUSTER_MOVED_TOKENS_KEY, strlen(CLUSTER_MOVED_TOKENS_KEY)});
}

static bool accepts_record(const struct slot_import *i, struct slice key, const struct wal_op *op) {
  struct token_record token;
  struct slice counter;
  if (op->type != OP_PUT) return false;
  if (op->key[0] == NS_ERASURES) return inherited_is_valid(key, (struct slice){op->val, op->vlen});
  if (op->key[0] == NS_RESERVATIONS)
    return reservation_id_of_key(key.data, key.n, (uint8_t[RESERVATION_ID_BYTES]){0}) &&
           (!shard_reservation_key(op, &counter) || has_key(i, counter));
  if (op->key[0] == NS_CLUSTER && is_token_limit(key)) return op->vlen == TOKEN_BYTES;
  const bool is_token = op->key[0] == NS_TOKENS ? key.n == TOKEN_BYTES
                                                : op->key[0] == NS_CLUSTER && token_of_removal_key(key.data, key.n);
  return is_token && token_record_see(&token, (const char *)op->val, op->vlen) == DW_OK && token.lsn == i->attempt;
}

static void clear(dw_batch *b, uint64_t tag) {
  if (b->body.cap > 4 * MOVE_BATCH_BYTES) buf_free(&b->body);
  dw_batch_clear(b);
  b->tag = tag;
}

int import_load(struct slot_import *i, const struct move_batch *batch) {
  const struct slice in = batch->operations;
  struct wal_op op;
  clear(&i->data, i->tag);
  clear(&i->records, i->tag);
  i->features = batch->features;
  i->keys = 0;
  memset(i->has_ttl, 0, sizeof i->has_ttl);
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && at < in.n;) {
    if (body_next_op(in.data, in.n, &at, &op) || op.type == OP_DELETE_RANGE) return move_batch_damaged();
    const uint8_t ns = op.key[0];
    const struct slice key = {op.key + 1, op.klen - 1};
    const bool is_collection = ns == NS_ELEMENTS || ns == NS_OWNERS, is_data = is_collection || ns == NS_USER;
    if (!(is_collection ? begins_with_own_id(i, key)
          : is_data     ? accepts_key(i, key, &op)
                        : accepts_record(i, key, &op)))
      return move_batch_damaged();
    rc = batch_add_op(is_data ? &i->data : &i->records,
                      &(struct batch_record){op.type, ns, key.data, key.n, .val = op.val, .vlen = op.vlen});
  }
  return rc;
}

/* ---- committing -------------------------------------------------------------------------------------- */

static int add_reservation(struct write_view *v, dw_batch *out, const struct wal_op *op) {
  struct reservation r = {.state = 0};
  (void)reservation_id_of_key(op->key + 1, op->klen - 1, r.id);
  int rc = reservation_read((const char *)op->val, op->vlen, &r);
  const bool is_bound = r.state == RESERVATION_HELD && !r.ended;
  r.reserved = r.reserved == MOVED_LSN ? MOVED_LSN : MOVED_EARLIER_LSN;
  r.ended = r.state == RESERVATION_HELD ? 0 : MOVED_LSN;
  if (rc == DW_OK) rc = reservation_adopt(v, out, &r, is_bound);
  buf_free(&r.key);
  return rc;
}

static int add_records(const struct slot_import *i, struct write_view *v, dw_batch *out) {
  struct wal_op op;
  dw_token floor;
  int rc = i->records.ops ? token_floor(v, &floor) : DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(i->records.body.data, i->records.body.len, &at, &op) == DW_OK;) {
    if (op.key[0] == NS_RESERVATIONS)
      rc = add_reservation(v, out, &op);
    else if (op.key[0] == NS_ERASURES)
      rc = inherited_adopt(v, out, (struct slice){op.key + 1, op.klen - 1}, (struct slice){op.val, op.vlen});
    else if (op.key[0] == NS_CLUSTER && is_token_limit((struct slice){op.key + 1, op.klen - 1}))
      rc = token_raise_limit(v, out, op.key + 1, op.klen - 1, op.val);
    else
      rc = token_adopt(v, out, &op, &floor);
  }
  return rc;
}

int import_decide(void *import, struct write_view *v, dw_batch *out) {
  const struct slot_import *i = import;
  const struct shard *s = shard_of(write_view_engine(v));
  if (write_view_epoch(v) != i->epoch) return dw_fail(DW_FENCED, "the primary has changed since the copy began");
  if (s->import_attempt != i->attempt || s->import_phase != IMPORT_COPYING)
    return dw_fail(DW_CONFLICT, "the attempt to move the slots has ended");
  if (s->spoiled_attempt == i->attempt) return shard_fail_spoiled();
  write_view_skip_guard(v);
  int rc = DW_OK;
  for (uint32_t rest = i->features; rc == DW_OK && rest; rest &= rest - 1)
    rc = write_view_require_feature(v, out, rest & -rest);
  for (unsigned first = 0; rc == DW_OK && first < 256; first++)
    if (i->has_ttl[first]) rc = ttl_add_hint(v, out, NS_USER, &(uint8_t){(uint8_t)first});
  if (rc == DW_OK) rc = add_records(i, v, out);
  return rc || !(out->ops || i->data.ops) ? rc : batch_extend(out, EXT_MOVED_IN, NULL, 0);
}
