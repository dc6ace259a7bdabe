/* See txn_collections.h. */
#include "engine/txn/txn_collections.h"

#include <stdlib.h>

#include "engine/txn/counter.h"
#include "engine/txn/plan_steps.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

struct txn_key {
  struct hash_link link;
  uint8_t *stored; /* the namespace, then the key */
  size_t klen;     /* without the namespace */
  enum { KEY_UNKNOWN, KEY_STRING, KEY_UNCHANGED, KEY_CHANGED } state;
  struct collection collection; /* in the last two states; it does not exist if the key is missing */
  bool incremented;             /* the key is a string at the commit, whatever `state` says, or the commit fails */
  uint64_t deadline_ms;         /* of the batch's last put, if that has a fixed expiry time */
};

static struct slice name_of(const struct txn_key *k) {
  return (struct slice){k->stored + 1, k->klen};
}

static struct txn_key *find(const struct txn_collections *t, struct slice key) {
  for (struct txn_key *k = hash_index_first(&t->keys, key_hash(key.data, key.n)); k; k = hash_index_next(&k->link))
    if (slice_equal(name_of(k), key)) return k;
  return NULL;
}

static struct txn_key *find_or_add(struct txn_collections *t, struct slice key) {
  struct txn_key *k = find(t, key);
  if (k) return k;
  k = hash_index_new_entry(&t->keys, sizeof *k);
  uint8_t *stored = k ? malloc(1 + key.n) : NULL;
  if (!stored) return NULL;
  stored[0] = NS_USER;
  memcpy(stored + 1, key.data, key.n);
  *k = (struct txn_key){.stored = stored, .klen = key.n};
  hash_index_add(&t->keys, &k->link, key_hash(key.data, key.n));
  return k;
}

static void forget(struct txn_key *k) {
  collection_close(&k->collection);
  k->collection = (struct collection){0};
  k->state = KEY_UNKNOWN;
  k->incremented = false;
  k->deadline_ms = 0;
}

static bool is_string(const struct txn_key *k) {
  return k->state == KEY_STRING || k->incremented;
}

void txn_collections_free(struct txn_collections *t) {
  struct txn_key *keys = t->keys.entries;
  for (size_t i = 0; i < t->keys.count; i++) {
    forget(&keys[i]);
    free(keys[i].stored);
  }
  hash_index_free(&t->keys);
  dw_snapshot_destroy(t->snapshot);
}

static int follow_increments(struct txn_collections *t) {
  const struct plan *p = t->batch->plan;
  struct slice key;
  for (size_t at = t->seen.adds; p && adds_next_key(p, t->seen.ops, &at, &key); t->seen.adds = at) {
    struct txn_key *k = find_or_add(t, key);
    if (!k) return dw_fail_nomem(sizeof *k + key.n);
    k->incremented = true;
  }
  return DW_OK;
}

static int follow_put_or_delete(struct txn_collections *t, struct slice key) {
  const struct plan *p = t->batch->plan;
  struct plan_ttl ttl = {.op = UINT32_MAX};
  if (p && t->seen.ttls < p->ttls.len) memcpy(&ttl, p->ttls.data + t->seen.ttls, sizeof ttl);
  const bool has_ttl = ttl.op == t->seen.ops, has_deadline = has_ttl && !ttl.relative;
  struct txn_key *k = has_deadline ? find_or_add(t, key) : find(t, key);
  if (has_deadline && !k) return dw_fail_nomem(sizeof *k + key.n);
  if (k) forget(k);
  if (has_deadline) k->deadline_ms = ttl.ms;
  if (has_ttl) t->seen.ttls += sizeof ttl;
  return DW_OK;
}

/* The program can change and clear the batch through dw_txn_batch, so the batch itself must tell what it has done. */
static int follow_batch(struct txn_collections *t) {
  const dw_batch *b = t->batch;
  struct txn_key *keys = t->keys.entries;
  struct wal_op op;
  if (t->clears != b->clears) {
    for (size_t i = 0; i < t->keys.count; i++) forget(&keys[i]);
    t->clears = b->clears;
    memset(&t->seen, 0, sizeof t->seen);
  }
  for (size_t at = t->seen.bytes;; t->seen.bytes = at, t->seen.ops++) {
    int rc = follow_increments(t);
    if (rc || at >= b->body.len || body_next_op(b->body.data, b->body.len, &at, &op) != DW_OK) return rc;
    rc = follow_put_or_delete(t, (struct slice){op.key + 1, op.klen - 1});
    if (rc) return rc;
  }
}

bool txn_collections_answer_get(struct txn_collections *t, struct slice key, int *rc) {
  if (!t->keys.count) return false;
  if ((*rc = follow_batch(t)) != DW_OK) return true;
  const struct txn_key *k = find(t, key);
  if (!k || k->state != KEY_CHANGED) return false;
  *rc = k->collection.exists ? value_wrong_type(k->collection.type) : DW_NOT_FOUND;
  return true;
}

static int load(struct txn_collections *t, struct txn_key *k, uint64_t now_ms) {
  const bool expired = k->deadline_ms && k->deadline_ms <= now_ms;
  struct wal_op own;
  int rc = t->batch->ops ? txn_writes_find(t->writes, t->batch, k->stored, 1 + k->klen, &own) : DW_NOT_FOUND;
  if (rc == DW_OK) k->state = own.type == OP_PUT && !expired ? KEY_STRING : KEY_UNCHANGED;
  if (rc != DW_NOT_FOUND) return rc;
  read_set_add_key(t->reads, k->stored, 1 + k->klen);
  rc = collection_open(&k->collection, &(struct keyspace){.snapshot = t->snapshot}, NS_USER, name_of(k), VALUE_BYTES);
  if (rc) forget(k);
  if (rc && rc != DW_WRONG_TYPE) return rc;
  k->state = rc ? KEY_STRING : KEY_UNCHANGED;
  return DW_OK;
}

static int change_expiry(struct txn_collections *t, const struct txn_key *k, struct execution *x) {
  const dw_operation *op = x->op;
  x->count = x->existed = is_string(k) || k->collection.exists;
  if (!x->existed) return DW_OK;
  if (op->kind == DW_OP_EXPIRE_AT && op->ms <= x->now_ms) return dw_batch_delete(t->batch, op->key.data, op->key.size);
  const int rc = steps_reserve(t->batch, op);
  if (rc == DW_OK) steps_add(t->batch, x);
  return rc;
}

/* A write that changes nothing here becomes a step too, because on a linked key it may still have to be logged. */
static int use_elements(struct txn_collections *t, struct txn_key *k, struct execution *x) {
  const struct operation_spec *spec = operation_spec_of(x->op);
  const bool writes = spec->traits & OPERATION_WRITES;
  struct collection *c = &k->collection;
  if (is_string(k)) return value_wrong_type(VALUE_BYTES);
  if (c->exists && c->type != spec->type) return value_wrong_type(c->type);
  if (!c->exists) {
    collection_close(c);
    collection_init(c, &(struct keyspace){.snapshot = t->snapshot}, NS_USER, name_of(k), spec->type);
  }
  int rc = writes ? steps_reserve(t->batch, x->op) : DW_OK;
  if (rc == DW_OK) rc = execute_on(x, c);
  if (rc || !writes) return rc;
  steps_add(t->batch, x);
  if (!x->changed) return DW_OK;
  k->state = KEY_CHANGED;
  c->exists = c->count || c->type == VALUE_STREAM;
  return DW_OK;
}

int txn_collections_execute(struct txn_collections *t, struct execution *x) {
  const struct slice key = slice_of(x->op->key);
  int rc = follow_batch(t);
  if (rc) return rc;
  struct txn_key *k = find_or_add(t, key);
  if (!k) return dw_fail_nomem(sizeof *k + key.n);
  if (k->state == KEY_UNKNOWN && !k->incremented) rc = load(t, k, x->now_ms);
  if (rc) return rc;
  return operation_spec_of(x->op)->type == VALUE_BYTES ? change_expiry(t, k, x) : use_elements(t, k, x);
}
