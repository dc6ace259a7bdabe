/* See key_lock.h. */
#include "engine/conditional/key_lock.h"

#include <stdlib.h>

#include "engine/store/store.h"

int key_lock_encode(const struct key_lock *l, struct buf *out) {
  int rc = buf_append(out, (uint8_t[]){l->flags, l->ns}, 2);
  if (rc == DW_OK) rc = append_with_length(out, l->key);
  return rc || !(l->flags & LOCK_RANGE) ? rc : append_with_length(out, l->end);
}

bool key_lock_next(struct slice *locks, struct key_lock *l) {
  if (locks->n < 2) return false;
  struct slice rest = {locks->data + 2, locks->n - 2};
  *l = (struct key_lock){.flags = locks->data[0], .ns = locks->data[1]};
  if (!ns_is_database(l->ns) || !take_bytes(&rest, &l->key)) return false;
  if (l->flags & LOCK_RANGE ? !take_bytes(&rest, &l->end) : !l->key.n) return false;
  *locks = rest;
  return true;
}

struct key_lock key_lock_of_op(const struct wal_op *op) {
  struct key_lock l = {.flags = LOCK_WRITTEN, .ns = op->key[0], .key = {op->key + 1, op->klen - 1}};
  if (op->type != OP_DELETE_RANGE) return l;
  l.flags |= LOCK_RANGE;
  if (l.key.n == 1 && !l.key.data[0]) l.key.n = 0; /* no key is lower */
  if (op->val[0] == l.ns) l.end = (struct slice){op->val + 1, op->vlen - 1};
  return l;
}

static int compare_locks(const void *x, const void *y) {
  const struct key_lock *a = x, *b = y;
  if (a->ns != b->ns) return a->ns - b->ns;
  int c = key_cmp(a->key.data, a->key.n, b->key.data, b->key.n);
  if (!c) c = (a->flags & LOCK_RANGE) - (b->flags & LOCK_RANGE);
  return c || !(a->flags & LOCK_RANGE) ? c : key_cmp(a->end.data, a->end.n, b->end.data, b->end.n);
}

int key_locks_merge(struct slice locks, struct buf *out) {
  struct buf array = {0};
  struct key_lock l;
  int rc = DW_OK;
  while (rc == DW_OK && key_lock_next(&locks, &l)) rc = buf_append(&array, &l, sizeof l);
  struct key_lock *all = (struct key_lock *)(void *)array.data;
  const size_t n = array.len / sizeof l;
  if (n) qsort(all, n, sizeof l, compare_locks);
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    if (i + 1 < n && compare_locks(&all[i], &all[i + 1]) == 0)
      all[i + 1].flags |= all[i].flags;
    else
      rc = key_lock_encode(&all[i], out);
  }
  buf_free(&array);
  return rc;
}
