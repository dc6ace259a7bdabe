/* See apply_v2.h.
 *
 * Each key is deleted once, however many ranges of a batch cover it. `put` holds the keys that were put and not
 * deleted since. `gone` holds the ranges whose stored keys are already deleted, as a map from start to end; no two
 * of them touch.
 *
 * A body with a range delete is split into the operations before it (not copied), the point deletes and the
 * operations after it. */
#include "engine/apply/apply_v2.h"

#include <stdlib.h>

#include "engine/format/format_key.h"
#include "engine/store/memory/treap.h"
#include "wal/base/status.h"

/* A database of this size is not deleted key by key. */
#define LARGE_KEYS 10000u
#define LARGE_BYTES (1u << 20)

bool v2_is_flush(const struct wal_op *op) {
  return op->type == OP_DELETE_RANGE && ns_is_database(op->key[0]) && op->klen == 2 && !op->key[1] && op->vlen == 1;
}

int v2_summarize(struct v2_summary *w, const struct store_body *bodies, size_t first, size_t n) {
  for (size_t i = first; i < n; i++) {
    size_t off = 0;
    struct wal_op op;
    while (body_next_op(bodies[i].data, bodies[i].n, &off, &op) == DW_OK) {
      if (op.type == OP_DELETE_RANGE) w->ranged = i + 1;
      w->flushes |= v2_is_flush(&op);
      w->users |= op.key[0] == NS_USERS;
      w->rules |= op.key[0] == NS_POLICIES;
      if (op.key[0] != NS_CLUSTER) continue;
      w->features |= format_key_feature(&op);
      int rc = format_key_is(&op) ? format_key_read(op.val, op.vlen, &w->tag) : DW_OK;
      if (rc) return rc;
    }
  }
  return DW_OK;
}

struct resolving {
  struct v2_keys *keys;
  struct v2_bodies *out;
};

struct key {
  const uint8_t *p;
  uint32_t n;
};

static int cmp(struct key a, struct key b) {
  return key_cmp(a.p, a.n, b.p, b.n);
}
static struct key key_of(const struct treap_node *n) {
  return (struct key){n->entry->data, n->entry->klen};
}
static struct key end_of(const struct treap_node *n) {
  return (struct key){n->entry->data + n->entry->klen, n->entry->vlen};
}

static int add_body(struct v2_bodies *out, const uint8_t *data, size_t n, uint32_t ops) {
  if (!ops) return DW_OK;
  if (out->n == out->cap) {
    const size_t cap = out->cap ? 2 * out->cap : 16;
    struct store_body *more = realloc(out->bodies, cap * sizeof *more);
    if (!more) return dw_fail_nomem(cap * sizeof *more);
    out->bodies = more;
    out->cap = cap;
  }
  out->bodies[out->n++] = (struct store_body){data, n, ops};
  return DW_OK;
}

/* ---- one range ----------------------------------------------------------------------------- */

static int add_delete(struct resolving *r, uint8_t ns, const void *key, size_t klen, uint32_t *ops) {
  uint8_t head[8] = {OP_DELETE};
  size_t n = 1 + varint32_put(head + 1, (uint32_t)klen + 1);
  head[n++] = ns;
  int rc = *ops == UINT32_MAX ? dw_fail(DW_INVALID, "cannot delete a range of more than %u keys", *ops) : DW_OK;
  if (rc == DW_OK) rc = buf_append(&r->out->deletes, head, n);
  if (rc == DW_OK) rc = buf_append(&r->out->deletes, key, klen);
  if (rc == DW_OK) ++*ops;
  return rc;
}

static int delete_stored(struct resolving *r, struct key from, struct key to, uint32_t *ops) {
  const dw_range range = {from.p + 1, from.n - 1, to.n > 1 ? to.p + 1 : NULL, to.n - 1};
  struct store_iter *it;
  if (!r->keys->store) return DW_OK;
  int rc = r->keys->store->ops->iter_range(r->keys->store, from.p[0], &range, &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); rc == DW_OK && it->ops->iter_valid(it); it->ops->iter_next(it)) {
    size_t klen;
    const char *key = it->ops->iter_key(it, &klen);
    rc = add_delete(r, from.p[0], key, klen, ops);
  }
  if (rc == DW_OK) rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

/* Deletes the stored keys of the range that `gone` does not cover yet. */
static int delete_rest(struct resolving *r, struct key from, struct key to, uint32_t *ops) {
  const struct treap_node *n = treap_find(r->keys->gone, from.p, from.n);
  if (!n) n = treap_before(r->keys->gone, from.p, from.n);
  if (n && cmp(end_of(n), from) > 0) from = end_of(n);
  int rc = DW_OK;
  while (rc == DW_OK && cmp(from, to) < 0) {
    n = treap_at_or_after(r->keys->gone, from.p, from.n);
    const bool ends = !n || cmp(key_of(n), to) >= 0;
    if (ends || cmp(from, key_of(n)) < 0) rc = delete_stored(r, from, ends ? to : key_of(n), ops);
    from = ends ? to : end_of(n);
  }
  return rc;
}

/* Adds the range to `gone`, merged with the ranges that it touches. */
static int note_gone(struct resolving *r, struct key from, struct key to) {
  struct treap_node *before = treap_ref(r->keys->gone); /* keeps the nodes' keys alive */
  const struct treap_node *n = treap_before(before, from.p, from.n);
  int rc = DW_OK;
  if (n && cmp(end_of(n), from) >= 0) from = key_of(n);
  for (n = treap_at_or_after(before, from.p, from.n); rc == DW_OK && n && cmp(key_of(n), to) <= 0;
       n = treap_after(before, n)) {
    if (cmp(end_of(n), to) > 0) to = end_of(n);
    rc = treap_delete(&r->keys->gone, n->entry->data, n->entry->klen);
  }
  if (rc == DW_OK) rc = treap_put(&r->keys->gone, from.p, from.n, to.p, to.n);
  treap_unref(before);
  return rc;
}

static int delete_put(struct resolving *r, struct key from, struct key to, uint32_t *ops) {
  const struct treap_node *n;
  int rc = DW_OK;
  while (rc == DW_OK && (n = treap_at_or_after(r->keys->put, from.p, from.n)) && cmp(key_of(n), to) < 0) {
    struct treap_node *held = treap_ref(r->keys->put);
    rc = add_delete(r, n->entry->data[0], n->entry->data + 1, n->entry->klen - 1, ops);
    if (rc == DW_OK) rc = treap_delete(&r->keys->put, n->entry->data, n->entry->klen);
    treap_unref(held);
  }
  return rc;
}

/* Adds the range's point deletes as one body. Its `data` stays NULL until v2_resolve ends, because the buffer may
 * move. */
static int resolve_range(struct resolving *r, const struct wal_op *op) {
  const struct key from = {op->key, op->klen}, to = {op->val, op->vlen};
  const size_t at = r->out->deletes.len;
  uint32_t ops = 0;
  int rc = delete_rest(r, from, to, &ops);
  if (rc == DW_OK) rc = delete_put(r, from, to, &ops);
  if (rc == DW_OK) rc = note_gone(r, from, to);
  /* A store write without operations is expensive, so add one harmless delete. */
  if (rc == DW_OK && !ops && r->keys->store) rc = add_delete(r, from.p[0], from.p + 1, from.n - 1, &ops);
  return rc ? rc : add_body(r->out, NULL, r->out->deletes.len - at, ops);
}

/* ---- all of a database --------------------------------------------------------------------- */

/* Deleted and overwritten data counts too while it is still in files, because its space should also be freed. */
static int is_large(struct store *store, uint8_t ns, bool *much) {
  static const uint8_t end[] = {0xff, 0xff, 0xff, 0xff};
  struct store_iter *it;
  int64_t added;
  size_t keys = 0, bytes = 0, klen, vlen;
  int rc = store->ops->iter_create(store, ns, &it);
  if (rc) return rc;
  const struct store_iter *files = it->ops->iter_settled(it, &added);
  *much = files->ops->iter_space(files, "", 0, end, sizeof end) >= LARGE_BYTES;
  if (!*much) it->ops->iter_first(it);
  for (; !*much && it->ops->iter_valid(it); it->ops->iter_next(it)) {
    it->ops->iter_key(it, &klen);
    it->ops->iter_value(it, &vlen);
    bytes += klen + vlen;
    *much = ++keys >= LARGE_KEYS || bytes >= LARGE_BYTES;
  }
  rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

/* Passes the delete of a whole database to the store, if that is cheaper. `record` is the encoded operation. */
static int pass_flush(struct resolving *r, const struct wal_op *op, const uint8_t *record, size_t n) {
  const struct key from = {op->key, op->klen}, to = {op->val, op->vlen};
  const struct treap_node *gone = treap_find(r->keys->gone, from.p, from.n);
  struct store *store = r->keys->store;
  bool much = false;
  if (!store || !store->ops->write_emptying || (gone && cmp(end_of(gone), to) >= 0)) return DW_OK;
  int rc = is_large(store, from.p[0], &much);
  if (rc || !much) return rc;
  r->out->empties = true;
  rc = add_body(r->out, record, n, 1);
  return rc ? rc : note_gone(r, from, to);
}

/* ---- a batch ------------------------------------------------------------------------------- */

static int resolve_body(struct resolving *r, const struct store_body *b) {
  size_t off = 0, from = 0;
  uint32_t ops = 0;
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(b->data, b->n, &off, &op) == DW_OK; at = off) {
    if (op.type != OP_DELETE_RANGE) {
      if (op.type == OP_PUT) rc = treap_put(&r->keys->put, op.key, op.klen, NULL, 0);
      ops++;
      continue;
    }
    rc = add_body(r->out, b->data + from, at - from, ops);
    if (rc == DW_OK && v2_is_flush(&op)) rc = pass_flush(r, &op, b->data + at, off - at);
    if (rc == DW_OK) rc = resolve_range(r, &op);
    from = off;
    ops = 0;
  }
  return rc ? rc : add_body(r->out, b->data + from, b->n - from, ops);
}

int v2_resolve(struct v2_keys *keys, const struct store_body *bodies, size_t n, size_t ranged, struct v2_bodies *out) {
  struct resolving r = {keys, out};
  int rc = DW_OK;
  *out = (struct v2_bodies){0};
  for (size_t i = 0; rc == DW_OK && i < n; i++)
    rc = i < ranged ? resolve_body(&r, &bodies[i]) : add_body(out, bodies[i].data, bodies[i].n, bodies[i].op_count);
  const uint8_t *at = out->deletes.data;
  for (size_t i = 0; i < out->n; i++) {
    if (out->bodies[i].data) continue;
    out->bodies[i].data = at;
    at += out->bodies[i].n;
  }
  return rc;
}

void v2_keys_free(struct v2_keys *k) {
  treap_unref(k->put);
  treap_unref(k->gone);
}

void v2_bodies_free(struct v2_bodies *b) {
  free(b->bodies);
  buf_free(&b->deletes);
}
