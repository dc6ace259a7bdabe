/* See apply_batch.h. */
#include "engine/apply/apply_batch.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply.h"
#include "engine/clock/cluster_time.h"
#include "engine/commit/batch.h"
#include "engine/role/epochs.h"
#include "wal/base/bytes.h"
#include "wal/base/page_alloc.h"
#include "wal/base/status.h"

static void *on_heap(const struct apply_batch *b, void *list) {
  return b->apply_batch_storage && (uintptr_t)list - (uintptr_t)b->apply_batch_storage < sizeof *b->apply_batch_storage
             ? NULL
             : list;
}

/* Grows one of the batch's arrays, and moves it from the stack to the heap if necessary. */
static int grow(const struct apply_batch *b, void **p, size_t *cap, size_t need, size_t size) {
  if (need <= *cap) return DW_OK;
  size_t cap2 = *cap ? *cap : 16;
  while (cap2 < need) cap2 *= 2;
  const bool moves = *p && !on_heap(b, *p);
  void *p2 = realloc(moves ? NULL : *p, cap2 * size);
  if (!p2) return dw_fail_nomem(cap2 * size);
  if (moves) memcpy(p2, *p, *cap * size);
  *p = p2;
  *cap = cap2;
  return DW_OK;
}

void apply_batch_drop_blocks(struct apply_batch *b) {
  for (size_t i = 0; i < b->n; i++) {
    wal_block_unref(b->blocks[i]);
    buf_free(&b->scratch[i]);
  }
  pages_free(b->many.data, b->many.cap);
  free(on_heap(b, b->blocks));
  free(on_heap(b, b->scratch));
  free(on_heap(b, b->bodies));
}

void apply_batch_free(struct apply_batch *b) {
  apply_batch_drop_blocks(b);
  free(b->epochs);
}

/* Adds the block's commits up to LSN `last`. */
static int add_commits(struct apply_batch *b, const struct wal_block *block, const uint8_t *raw, size_t n,
                       dw_lsn last) {
  uint64_t ops;
  int rc = payload_validate(raw, n, block->h.commit_count, block->h.version, &ops);
  if (rc) return rc;
  rc = grow(b, (void **)&b->bodies, &b->bodies_cap, b->bodies_n + block->h.commit_count + 1, sizeof *b->bodies);
  if (rc) return rc;
  size_t off = 0;
  const size_t first = b->bodies_n;
  struct wal_commit c;
  for (dw_lsn lsn = block->h.first_lsn; lsn <= last && payload_next_commit(raw, n, &off, &c) == DW_OK; lsn++)
    b->bodies[b->bodies_n++] = (struct store_body){c.body, c.body_bytes, c.op_count};
  if (block->h.version == WAL_BLOCK_PLAIN) return DW_OK;
  struct v2_summary newer = b->newer;
  rc = v2_summarize(&newer, b->bodies, first, b->bodies_n);
  if (rc)
    b->bodies_n = first;
  else
    b->newer = newer;
  return rc;
}

static int add_epoch(struct apply_batch *b, const uint8_t *raw, size_t n) {
  int rc = grow(b, (void **)&b->epochs, &b->epochs_cap, b->epochs_n + 1, sizeof *b->epochs);
  if (rc) return rc;
  rc = epoch_record_decode(raw, n, &b->epochs[b->epochs_n]);
  if (rc == DW_OK) b->epochs_n++;
  return rc;
}

/* Returns the decompressed payload of the batch's last block. A large batch uses huge pages, because it is read in
 * key order, which is random in memory. With small pages each record would cost a page table walk, and each page a
 * fault. */
static int decompress_last(struct apply_batch *b, const uint8_t **raw, size_t *n) {
  const struct wal_block *block = b->blocks[b->n - 1];
  if (!b->many.data && b->raw_bytes > APPLY_MAX_BYTES && !block->raw && block->h.codec != BLOCK_RAW) {
    b->many.data = pages_new(REPLAY_MAX_BYTES);
    b->many.cap = b->many.data ? REPLAY_MAX_BYTES : 0;
  }
  if (!b->many.data || block->h.raw_bytes > b->many.cap - b->many.len)
    return wal_block_raw(block, &b->scratch[b->n - 1], raw, n);
  struct buf rest = {.data = b->many.data + b->many.len, .cap = b->many.cap - b->many.len};
  const int rc = wal_block_raw(block, &rest, raw, n);
  b->many.len += rest.len;
  return rc;
}

/* Adds a block with its commits up to LSN `last`. Takes the reference to `block`, even on failure. */
static int batch_add(struct apply_batch *b, struct wal_block *block, dw_lsn last) {
  size_t cap = b->cap;
  int rc = grow(b, (void **)&b->blocks, &cap, b->n + 1, sizeof(struct wal_block *));
  if (rc == DW_OK) rc = grow(b, (void **)&b->scratch, &b->cap, b->n + 1, sizeof *b->scratch);
  if (rc) {
    wal_block_unref(block);
    return rc;
  }
  b->blocks[b->n] = block;
  b->scratch[b->n] = (struct buf){0};
  b->n++;
  const uint8_t *raw;
  size_t n;
  rc = decompress_last(b, &raw, &n);
  if (rc == DW_OK) rc = block->h.kind == BLOCK_EPOCH ? add_epoch(b, raw, n) : add_commits(b, block, raw, n, last);
  if (rc)
    return dw_fail_prefix(rc, "cannot apply the log block of LSN %llu (%u commits)",
                          (unsigned long long)block->h.first_lsn, block->h.commit_count);
  if (block->h.kind == BLOCK_COMMITS) acks_required_add(&b->asked, &block->h.need);
  b->raw_bytes += n;
  if (block->h.wall_ns > b->time) b->time = block->h.wall_ns;
  if (block->h.kind == BLOCK_COMMITS && block->h.wall_ns > b->commit_time) b->commit_time = block->h.wall_ns;
  const struct wal_pos end = {block_last_lsn(&block->h), block->h.epoch, block->h.chain};
  if (last < end.lsn) {
    b->part = (struct delay_part){last, block->h.wall_ns, end};
    return DW_OK;
  }
  b->stored_bytes += block_total_bytes(&block->h);
  b->end = end;
  return DW_OK;
}

/* Removes the last block, which needs a newer release, so that the blocks before it are applied first. Moves the
 * cursor back to the end of the batch. */
static int batch_end_before(struct wal *w, struct wal_cursor **c, struct apply_batch *b) {
  wal_block_unref(b->blocks[--b->n]);
  buf_free(&b->scratch[b->n]);
  wal_cursor_close(*c);
  *c = NULL;
  return wal_cursor_open(w, &b->end, c);
}

static bool ends_with_epoch(const struct apply_batch *b) {
  return b->n && b->blocks[b->n - 1]->h.kind == BLOCK_EPOCH;
}

/* Removes trailing epoch records, which must wait for the commits that follow them. */
static void batch_drop_epochs(struct apply_batch *b, const struct wal_pos *from) {
  for (; ends_with_epoch(b); b->epochs_n--) {
    b->stored_bytes -= block_total_bytes(&b->blocks[--b->n]->h);
    wal_block_unref(b->blocks[b->n]);
    buf_free(&b->scratch[b->n]);
  }
  const struct block_header *last = b->n ? &b->blocks[b->n - 1]->h : NULL;
  b->end = last ? (struct wal_pos){block_last_lsn(last), last->epoch, last->chain} : *from;
}

/* Adds as much of the block as the delay allows, and takes its reference. If that is not the whole block, closes the
 * cursor, which has already passed it. */
static int batch_offer(struct wal_cursor **c, struct apply_batch *b, const struct wal_pos *from,
                       struct wal_block *block, const struct delay *delay) {
  const struct delay_block head = {block->h.first_lsn, block_last_lsn(&block->h), block->h.wall_ns};
  const enum delay_verdict verdict =
      delay_lags(delay) && block->h.kind == BLOCK_COMMITS ? delay_check_block(delay, &head) : DELAY_WHOLE;
  if (verdict == DELAY_WHOLE) return batch_add(b, block, head.last_lsn);
  if (verdict == DELAY_PART) {
    const int rc = batch_add(b, block, delay->hold.at);
    if (rc) return rc;
  } else {
    wal_block_unref(block);
    batch_drop_epochs(b, from);
  }
  b->stopped = true;
  b->next = head;
  wal_cursor_close(*c);
  *c = NULL;
  return DW_OK;
}

int apply_batch_collect(struct wal *w, struct wal_cursor **c, struct apply_batch *b, const struct wal_pos *from,
                        dw_lsn limit, const struct delay *delay, size_t max, struct store *to) {
  b->end = *from;
  while ((b->raw_bytes < max || ends_with_epoch(b)) && !b->stopped) {
    if (b->n && b->end.lsn >= limit) break; /* saves a cursor call, which takes the log's lock */
    struct wal_block *block;
    int rc = wal_cursor_next_committed(*c, limit, &block);
    if (rc == DW_NOT_FOUND || (rc && b->n)) return DW_OK; /* the next read meets an error after good blocks again */
    if (rc) return rc;
    /* The cursor has verified this, but a skipped block would lose data, so check again. */
    const struct wal_pos *at = b->n ? &b->end : from;
    if (block->h.first_lsn != at->lsn + 1 || !block_chain_ok(block->bytes, &at->chain)) {
      rc = dw_fail(
          DW_CORRUPT,
          "the log has a gap or is damaged: the block of LSN %llu does not follow the last applied position, LSN %llu",
          (unsigned long long)block->h.first_lsn, (unsigned long long)at->lsn);
      wal_block_unref(block);
      return rc;
    }
    rc = batch_offer(c, b, from, block, delay);
    if (rc == DW_UNSUPPORTED && b->n > 1) return batch_end_before(w, c, b);
    if (rc) return rc;
    if (b->newer.tag) atomic_store_explicit(&to->value_tag, b->newer.tag, memory_order_relaxed);
  }
  return DW_OK;
}

/* The batch's operations in NS_SYSTEM: epoch records, the time bound and the record of a partly applied block. */
struct system_ops {
  struct wal_op *ops;
  size_t n;
  uint8_t time[8], part[DELAY_PART_BYTES];
  uint8_t (*keys)[32], (*vals)[WAL_EPOCH_RECORD_BYTES];
};

static void system_ops_free(struct system_ops *s) {
  free(s->ops);
  free(s->keys);
  free(s->vals);
}

static int system_ops_make(struct system_ops *s, const struct apply_batch *b) {
  *s = (struct system_ops){0};
  const size_t n = b->epochs_n + 2;
  if (b->epochs_n == 0 && !b->upto && !b->part.lsn) return DW_OK;
  s->ops = calloc(n, sizeof *s->ops);
  s->keys = calloc(n, sizeof *s->keys);
  s->vals = calloc(n, sizeof *s->vals);
  int rc = s->ops && s->keys && s->vals ? DW_OK : dw_fail_nomem(n * sizeof *s->ops);
  for (; rc == DW_OK && s->n < b->epochs_n; s->n++)
    rc = epoch_system_op(&b->epochs[s->n], s->keys[s->n], s->vals[s->n], &s->ops[s->n]);
  if (rc == DW_OK && b->upto) cluster_time_bound_op(b->upto, s->time, &s->ops[s->n++]);
  if (rc == DW_OK && b->part.lsn) delay_part_op(&b->part, s->part, &s->ops[s->n++]);
  return rc;
}

void apply_batch_time(struct apply_batch *b, uint64_t upto) {
  if (b->time > upto) b->upto = b->time < UINT64_MAX - STORE_TIME_AHEAD_NS ? b->time + STORE_TIME_AHEAD_NS : UINT64_MAX;
}

static int write_ranged(struct store *store, const struct apply_batch *b, const struct system_ops *system) {
  struct v2_keys keys = {.store = store};
  struct v2_bodies made;
  int rc = v2_resolve(&keys, b->bodies, b->bodies_n, b->newer.ranged, &made);
  if (rc == DW_OK)
    rc = (made.empties ? store->ops->write_emptying : store->ops->write)(store, made.bodies, made.n, system->ops,
                                                                         system->n, &b->end);
  v2_bodies_free(&made);
  v2_keys_free(&keys);
  return rc;
}

/* Writes the time bound as one more body, for which add_commits reserved a slot. A system operation would make the
 * store write out all of its buffered data while the applying writer waits. */
static int write_timed(struct store *store, const struct apply_batch *b) {
  uint8_t record[32], time[8];
  struct buf body = {.data = record, .cap = sizeof record};
  struct wal_op op;
  cluster_time_bound_op(b->upto, time, &op);
  assert(op.klen + op.vlen + 11 <= sizeof record); /* so that `body` is never reallocated */
  int rc = batch_add_record(
      &body,
      &(struct batch_record){
          .type = op.type, .ns = op.key[0], .key = op.key + 1, .klen = op.klen - 1, .val = op.val, .vlen = op.vlen});
  if (rc) return rc;
  b->bodies[b->bodies_n] = (struct store_body){body.data, body.len, 1};
  return store->ops->write(store, b->bodies, b->bodies_n + 1, NULL, 0, &b->end);
}

int apply_batch_write(struct store *store, const struct apply_batch *b) {
  if (b->upto && b->bodies_n && !b->epochs_n && !b->newer.ranged && !b->part.lsn) return write_timed(store, b);
  struct system_ops system;
  int rc = system_ops_make(&system, b);
  if (rc == DW_OK)
    rc = b->newer.ranged ? write_ranged(store, b, &system)
                         : store->ops->write(store, b->bodies, b->bodies_n, system.ops, system.n, &b->end);
  system_ops_free(&system);
  return rc;
}

struct store_file *apply_batch_make(struct store *store, const struct apply_batch *b) {
  struct system_ops system;
  struct store_file *file = NULL;
  if (b->newer.ranged) return NULL; /* a range's keys are known only once all earlier writes are in the store */
  if (system_ops_make(&system, b) == DW_OK)
    file = store->ops->make(store, b->bodies, b->bodies_n, system.ops, system.n, &b->end);
  system_ops_free(&system);
  return file;
}
