/* Commits and their operations. What payload_validate accepts, written again from what the readers return, has the same
 * bytes; what version 1 accepts so does version 2, and a dw_batch made of the same operations has the same body.
 * Input: the commit count that the header would say, 1 byte; the payload. */
#include "engine/collections/changes.h"
#include "engine/commit/batch.h"
#include "engine/erasure/interface/filter.h"
#include "engine/store/store.h"
#include "fuzz/support/fuzz.h"

static void put_op(struct buf *out, const struct wal_op *op) {
  uint8_t head[16];
  size_t n = 0;
  head[n++] = op->type;
  n += varint32_put(head + n, op->klen);
  CHECK(buf_append(out, head, n) == DW_OK && buf_append(out, op->key, op->klen) == DW_OK);
  if (op->type == OP_DELETE) return;
  n = varint32_put(head, op->vlen);
  CHECK(buf_append(out, head, n) == DW_OK && buf_append(out, op->val, op->vlen) == DW_OK);
}

static void check_sums(const struct wal_ext *x) {
  uint8_t again[WAL_ADDED_BYTES];
  struct wal_added a;
  for (size_t at = 0, before = 0; ext_next_added(x, &at, &a) == DW_OK; before = at) {
    CHECK(at > before && at <= x->n);
    CHECK(added_put(again, &a) == at - before && memcmp(again, x->val + before, at - before) == 0);
  }
}

static void put_extension(struct buf *out, const struct wal_commit *c) {
  uint8_t head[8];
  size_t at = 0, before = 0;
  struct wal_ext x;
  CHECK(buf_append(out, head, varint32_put(head, c->ext_bytes)) == DW_OK);
  for (; commit_next_ext(c, &at, &x) == DW_OK; before = at) {
    head[0] = c->ext[before];
    CHECK(x.type == (head[0] & 0x7f));
    if (x.type == EXT_ADDED) check_sums(&x);
    CHECK(buf_append(out, head, 1 + varint32_put(head + 1, x.n)) == DW_OK && buf_append(out, x.val, x.n) == DW_OK);
  }
}

/* batch: NULL if it may hold what a batch can't. */
static void put_commit(struct buf *out, const struct wal_commit *c, dw_batch *batch) {
  uint8_t head[16] = {c->ext ? COMMIT_EXTENDED : 0};
  size_t n = 0, at = 0;
  struct wal_op op;
  CHECK(buf_append(out, head, 1) == DW_OK);
  if (c->ext) put_extension(out, c);
  n += varint32_put(head + n, c->op_count);
  n += varint32_put(head + n, c->body_bytes);
  CHECK(buf_append(out, head, n) == DW_OK);
  if (batch) dw_batch_clear(batch);
  uint32_t ops = 0;
  while (body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK) {
    put_op(out, &op);
    ops++;
    if (!batch) continue;
    int rc = op.type == OP_PUT ? dw_batch_put(batch, op.key + 1, op.klen - 1, op.val, op.vlen)
                               : dw_batch_delete(batch, op.key + 1, op.klen - 1);
    CHECK(rc == DW_OK);
  }
  CHECK(ops == c->op_count);
  if (batch) CHECK(dw_batch_count(batch) == ops);
  if (batch) CHECK(batch->body.len == c->body_bytes && memcmp(batch->body.data, c->body, c->body_bytes) == 0);
}

static bool inside(const struct wal_commit *c, struct slice s) {
  return !s.n || (s.data >= c->body && s.data + s.n <= c->body + c->body_bytes);
}

static void walk_changes(const struct wal_commit *c) {
  struct change_reader reader = changes_begin(UINT64_MAX, c->body, c->body_bytes); /* mutations soon produce this tag */
  struct change change;
  struct changed_element e;
  while (changes_next(&reader, &change) == DW_OK) {
    if (change.kind != CHANGE_INTERNAL) CHECK(inside(c, change.key) && inside(c, change.value));
    for (struct element_cursor at = {0}; change.head.type && change_next_element(&change, &at, &e);)
      CHECK(inside(c, e.field) && inside(c, e.value) && inside(c, e.entry.strings));
  }
}

/* The readers alone must be as safe on what is not valid: they are all that a reader of one commit has. */
static void walk_anything(const uint8_t *data, size_t size) {
  size_t off = 0, before = 0;
  struct wal_commit c;
  while (payload_next_commit(data, size, &off, &c) == DW_OK) {
    size_t at = 0, at_before = 0;
    struct wal_op op;
    CHECK(off > before && off <= size && c.body >= data && c.body + c.body_bytes <= data + size);
    while (body_next_op(c.body, c.body_bytes, &at, &op) == DW_OK) {
      CHECK(at > at_before && op.key >= c.body && op.key + op.klen <= c.body + c.body_bytes);
      CHECK(!op.val || (op.val >= c.body && op.val + op.vlen <= c.body + c.body_bytes));
      at_before = at;
    }
    walk_changes(&c);
    before = off;
  }
}

static int erases_odd_keys(void *arg, struct slice key, bool *erased) {
  (void)arg;
  *erased = key.data[0] & 1;
  return DW_OK;
}

static int check_even(void *arg, struct slice key) {
  (void)arg;
  CHECK(!(key.data[0] & 1));
  return DW_OK;
}

static void check_stripping(const struct wal_commit *c) {
  struct wal_commit kept;
  struct buf out = {0};
  if (erasure_strip_commit(c, UINT64_MAX, erases_odd_keys, NULL, &out) == DW_OK) {
    CHECK(payload_validate(out.data, out.len, 1, WAL_BLOCK_VERSION, NULL) == DW_OK);
    CHECK(payload_next_commit(out.data, out.len, &(size_t){0}, &kept) == DW_OK && kept.body_bytes <= c->body_bytes);
    CHECK(erasure_each_key_of(&kept, check_even, NULL) == DW_OK);
  }
  buf_free(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  static dw_batch *batch;
  if (!batch) CHECK((batch = dw_batch_create()));
  if (size < 1) return 0;
  uint32_t commits = data[0];
  data++, size--;
  walk_anything(data, size);
  uint64_t ops = 0, plain_ops = 0;
  const bool plain = payload_validate(data, size, commits, WAL_BLOCK_PLAIN, &plain_ops) == DW_OK;
  if (payload_validate(data, size, commits, WAL_BLOCK_VERSION, &ops) != DW_OK) {
    CHECK(!plain);
    return 0;
  }
  CHECK(ops >= commits && ops <= size && (!plain || ops == plain_ops));
  CHECK(payload_validate(data, size, commits + 1, WAL_BLOCK_VERSION, NULL) == DW_CORRUPT);
  struct buf out = {0};
  size_t off = 0;
  struct wal_commit c;
  while (payload_next_commit(data, size, &off, &c) == DW_OK) {
    put_commit(&out, &c, plain ? batch : NULL);
    check_stripping(&c);
  }
  CHECK(out.len == size && (size == 0 || memcmp(out.data, data, size) == 0));
  buf_free(&out);
  return 0;
}
