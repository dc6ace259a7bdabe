/* See txn_write_set.h. */
#include "engine/txn/txn_write_set.h"

#include "wal/base/status.h"

#define UNSORTED_OPS 8u /* up to this many trailing operations are searched linearly */

static void drop(struct txn_writes *w, unsigned to) {
  while (w->n > to) run_unref(w->run[--w->n]);
}

void txn_writes_free(struct txn_writes *w) {
  drop(w, 0);
  buf_free(&w->scratch);
}

/* Resets the index if the batch has been cleared since the last call. */
static void follow(struct txn_writes *w, const dw_batch *b) {
  if (w->clears == b->clears && w->to) return;
  drop(w, 0);
  w->clears = b->clears;
  w->to = b->ext_bytes;
  w->ops = 0;
}

int txn_writes_sort(struct txn_writes *w, const dw_batch *b) {
  follow(w, b);
  if (w->ops == b->ops) return DW_OK;
  size_t from = w->to;
  uint32_t before = w->ops;
  unsigned keep = w->n;
  while (keep && before - w->before[keep - 1] < 2 * (b->ops - before)) from = w->from[--keep], before = w->before[keep];
  struct run_bytes *bytes = run_bytes_new(b->body.len - from);
  struct run *run;
  if (!bytes) return dw_fail_nomem(b->body.len - from);
  memcpy(bytes->data, b->body.data + from, b->body.len - from);
  int rc = run_make(bytes, 0, b->body.len - from, b->ops - before, &w->scratch, &run);
  run_bytes_unref(bytes);
  if (rc) return rc;
  drop(w, keep);
  w->from[w->n] = from;
  w->before[w->n] = before;
  w->run[w->n++] = run;
  w->to = b->body.len;
  w->ops = b->ops;
  return DW_OK;
}

int txn_writes_find(struct txn_writes *w, const dw_batch *b, const uint8_t *key, size_t klen, struct wal_op *op) {
  follow(w, b);
  if (b->ops - w->ops > UNSORTED_OPS) {
    int rc = txn_writes_sort(w, b);
    if (rc) return rc;
  }
  struct wal_op next;
  size_t at = w->to;
  bool found = false;
  while (at < b->body.len && body_next_op(b->body.data, b->body.len, &at, &next) == DW_OK) {
    if (next.klen != klen || memcmp(next.key, key, klen) != 0) continue;
    *op = next;
    found = true;
  }
  return found || runs_find(w->run, w->n, key, klen, op) ? DW_OK : DW_NOT_FOUND;
}
