/* See erasure_strip_commit in interface/filter.h. Each removed operation leaves a placeholder, because the commit's
 * extension refers to operations by their number, and a reader groups them by their order. */
#include <string.h>

#include "engine/collections/changes.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/log_step.h"
#include "engine/erasure/interface/filter.h"
#include "engine/erasure/internal.h"
#include "engine/prepared/record.h"
#include "engine/store/memory/treap.h"
#include "engine/txn/reservations.h"
#include "engine/txn/token_internal.h"

/* The delete of a key that never exists. No operation is shorter, so a commit cannot outgrow its limit. */
static const uint8_t PLACEHOLDER[] = {OP_DELETE, 2, NS_ERASURES, 'x'};
static const uint8_t LOST_RENAME[] = {OP_DELETE, 2, NS_ERASURES, 'r'};

bool erasure_is_placeholder(const struct wal_op *op) {
  return op->klen == 2 && memcmp(op->key, PLACEHOLDER + 2, 2) == 0;
}

bool erasure_marks_lost_rename(const struct wal_op *op) {
  return op->klen == 2 && memcmp(op->key, LOST_RENAME + 2, 2) == 0;
}

struct stripping {
  erasure_key_test *is_erased;
  void *arg;
  bool named, erased; /* the current operation names a user's key, and an erased one */
  bool keeps_key;
  dw_batch out;
  struct added_walk increments;
  struct buf kept_increments;
  struct buf changes; /* of struct key_change */
  bool is_temporary;  /* of the current change */
};

/* The keys include their namespace, and are empty if the change has none. */
struct key_change {
  struct slice key, old_key;
  bool deletes, is_temporary;
};

static int list_changes(struct stripping *s, struct change_reader reader) {
  int rc = DW_OK;
  for (struct change c; rc == DW_OK && changes_next(&reader, &c) == DW_OK;) {
    struct key_change k = {.deletes = c.kind == CHANGE_KEY_DELETED};
    if (c.kind != CHANGE_INTERNAL && c.kind != CHANGE_RANGE) k.key = (struct slice){c.op.key, c.op.klen};
    if (c.head.type && c.old_ns) k.old_key = (struct slice){c.old_key.data - 1, c.old_key.n + 1};
    rc = buf_append(&s->changes, &k, sizeof k);
  }
  return rc;
}

/* A transaction may build an erased key's value under another name. So a value is not kept if the same commit deletes
 * it, or renames it to a key that is not kept. */
static int find_temporary(struct stripping *s) {
  struct key_change *all = (void *)s->changes.data;
  struct treap_node *deleted = NULL;
  int rc = DW_OK;
  for (size_t i = s->changes.len / sizeof *all; rc == DW_OK && i-- > 0;) {
    struct key_change *k = &all[i];
    bool gone = k->is_temporary = k->key.n && !k->deletes && treap_find(deleted, k->key.data, k->key.n);
    if (k->deletes) rc = treap_put(&deleted, k->key.data, (uint32_t)k->key.n, "", 0);
    if (!k->old_key.n) continue;
    if (!gone) rc = s->is_erased(s->arg, (struct slice){k->key.data + 1, k->key.n - 1}, &gone);
    if (rc == DW_OK)
      rc = gone ? treap_put(&deleted, k->old_key.data, (uint32_t)k->old_key.n, "", 0)
                : treap_delete(&deleted, k->old_key.data, (uint32_t)k->old_key.n);
  }
  treap_unref(deleted);
  return rc;
}

static int test_key(void *arg, struct slice key) {
  struct stripping *s = arg;
  s->named = true;
  return s->erased ? DW_OK : s->is_erased(s->arg, key, &s->erased);
}

static bool is_element_of(const struct change *c, const struct wal_op *op) {
  const struct collection *m = &c->metadata;
  return c->head.type && m->large && op->klen > m->id_n && memcmp(op->key + 1, m->id, m->id_n) == 0;
}

/* A system record that names no key may hold anyone's data. Tokens stay, so that a write is not replayed twice. */
static int judge(struct stripping *s, const struct change *c, const struct wal_op *op, bool *keeps) {
  const uint8_t ns = op->key[0];
  s->named = false;
  s->erased = s->is_temporary && (op->type == OP_PUT || ns == NS_ELEMENTS);
  const int rc = erasure_each_key_of_op(ns == NS_ELEMENTS && is_element_of(c, op) ? &c->op : op, test_key, s);
  *keeps = s->named ? !s->erased : ns == NS_TOKENS || ns == NS_OWNERS || !erasure_ns_holds_user_data(ns);
  s->keeps_key |= s->named ? !s->erased : ns == NS_TOKENS;
  return rc;
}

static int add_op(struct stripping *s, const struct change *c, const struct wal_op *op, struct slice bytes) {
  struct buf *body = &s->out.body;
  struct wal_added increment = {.op = s->out.ops++};
  const bool is_increment = added_walk_has(&s->increments, increment.op, &increment.delta);
  uint8_t encoded[WAL_ADDED_BYTES];
  bool keeps;
  if (prepared_writes_id(op)) { /* a replay needs the id */
    s->keeps_key = true;
    return batch_add_record(body, &(struct batch_record){op->type, NS_PREPARED, op->key + 1, .klen = op->klen - 1});
  }
  const bool renames = op->key == c->op.key && c->head.type && c->old_ns && !c->whole;
  int rc = judge(s, c, op, &keeps);
  uint8_t anonymous[RESERVATION_ANONYMOUS_BYTES];
  if (rc == DW_OK && !keeps && reservation_anonymize_confirmed(op, anonymous)) {
    s->keeps_key = true;
    return batch_add_record(body, &(struct batch_record){OP_PUT, NS_RESERVATIONS, op->key + 1, op->klen - 1,
                                                         .val = anonymous, .vlen = sizeof anonymous});
  }
  if (rc || !keeps) return rc ? rc : buf_append(body, renames ? LOST_RENAME : PLACEHOLDER, sizeof PLACEHOLDER);
  if ((rc = buf_append(body, bytes.data, bytes.n))) return rc;
  if (op->key[0] == NS_TOKENS) token_clear_results(body->data + body->len - op->vlen, op->vlen);
  return is_increment ? buf_append(&s->kept_increments, encoded, added_put(encoded, &increment)) : DW_OK;
}

/* Nothing is kept of a commit that cannot be decoded. */
static int add_ops(struct stripping *s, const struct wal_commit *commit, uint64_t tag) {
  struct change_reader reader = changes_begin(tag, commit->body, commit->body_bytes);
  struct change c;
  struct wal_op op;
  int rc = list_changes(s, reader);
  if (rc == DW_OK) rc = find_temporary(s);
  const struct key_change *all = (void *)s->changes.data;
  size_t at = 0;
  for (size_t i = 0; rc == DW_OK && i < s->changes.len / sizeof *all && changes_next(&reader, &c) == DW_OK; i++) {
    s->is_temporary = all[i].is_temporary;
    for (size_t start = at; rc == DW_OK && body_next_op(commit->body, reader.at, &at, &op) == DW_OK; start = at)
      rc = add_op(s, &c, &op, (struct slice){commit->body + start, at - start});
  }
  s->keeps_key &= at == commit->body_bytes;
  return rc;
}

static int add_extension(struct stripping *s, const struct wal_commit *commit) {
  const struct buf *increments = &s->kept_increments;
  struct wal_ext item;
  int rc = increments->len ? batch_extend(&s->out, EXT_ADDED, increments->data, increments->len) : DW_OK;
  for (size_t at = 0; rc == DW_OK && commit->ext && commit_next_ext(commit, &at, &item) == DW_OK;)
    if (item.type == EXT_USER || item.type == EXT_SWEPT || item.type == EXT_DERIVED || item.type == EXT_MOVED_IN ||
        item.type == EXT_MOVED_OUT)
      rc = batch_extend(&s->out, item.type, item.val, item.n);
  return rc;
}

static int append_commit(struct buf *out, const uint8_t *body, size_t n, uint32_t ext_bytes, uint32_t ops) {
  const struct write_request r = {.body = body, .body_bytes = (uint32_t)n, .ext_bytes = ext_bytes, .ops = ops};
  const int rc = buf_reserve(out, COMMIT_HEAD_BYTES + n);
  if (rc == DW_OK) out->len = (size_t)(log_put_commit(out->data + out->len, &r) - out->data);
  return rc;
}

int erasure_append_empty_commit(struct buf *out) {
  return append_commit(out, PLACEHOLDER, sizeof PLACEHOLDER, 0, 1);
}

int erasure_strip_commit(const struct wal_commit *commit, uint64_t tag, erasure_key_test *is_erased, void *arg,
                         struct buf *out) {
  struct stripping s = {.is_erased = is_erased, .arg = arg};
  added_walk_begin(&s.increments, commit);
  int rc = add_ops(&s, commit, tag);
  if (rc == DW_OK) rc = add_extension(&s, commit);
  if (rc == DW_OK)
    rc = s.keeps_key ? append_commit(out, s.out.body.data, s.out.body.len, s.out.ext_bytes, s.out.ops)
                     : erasure_append_empty_commit(out);
  buf_free(&s.out.body);
  buf_free(&s.kept_increments);
  buf_free(&s.changes);
  return rc;
}
