/* The apply leader's step: blocks up to commit_lsn become one store write, with the marker in it.
 *
 * The same code serves a primary's commits, a follower's stream and replay after a crash: it reads blocks through a
 * cursor that stands at the applied boundary (from the log's tail cache in memory when they are fresh, from segment
 * files otherwise), checks their grammar, and hands bodies and marker to the store in one atomic write. So after any
 * crash the store's marker says exactly where to go on.
 *
 * An epoch record is applied with the first commit behind it. Who begins an epoch may die before anybody writes in it;
 * a record that stands alone can be cut like any other unapplied tail, where an applied one would make a node that
 * lacks nothing part with its whole store.
 *
 * A delayed follower's batch ends before the first block that has to wait (delay.h), or with a part of the block in
 * which it is held: then the marker stays before that block (delay_note.h).
 *
 * Replay at open has two threads that do the same: read, decompress and check the next batch, make a file for the store
 * of it, wait until the batch before is in the store, and put this one behind it.
 */
#include "engine/apply_newer.h"
#include "engine/batch.h"
#include "engine/internal.h"
#include "engine/sweep.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/bytes.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

/* Most batches are a block or two: their lists stand on the stack. */
#define FEW_BLOCKS 8u
#define FEW_BODIES 64u
struct few {
  struct wal_block *blocks[FEW_BLOCKS];
  struct buf scratch[FEW_BLOCKS];
  struct store_body bodies[FEW_BODIES];
};

/* One store write's worth of blocks. */
struct apply_batch {
  const struct few *few; /* where its lists began; NULL: on the heap */
  struct wal_block **blocks;
  struct buf *scratch; /* per block: its decompressed payload, if it was not at hand */
  size_t n, cap;
  struct store_body *bodies;
  size_t bodies_n, bodies_cap;
  struct epoch_record *epochs;
  size_t epochs_n, epochs_cap;
  size_t raw_bytes, stored_bytes;
  struct acks_asked asked;
  struct newer newer;
  struct wal_pos end;
  uint64_t time;        /* the blocks' highest */
  uint64_t upto;        /* the store is to note that no block's is higher; 0: it knows */
  uint64_t commit_time; /* the highest of those that have commits */
  bool stopped;         /* by the delay, at this block: */
  struct delay_block next;
  struct delay_part part; /* what it has of that one */
};

static void *on_heap(const struct apply_batch *b, void *list) {
  return b->few && (uintptr_t)list - (uintptr_t)b->few < sizeof *b->few ? NULL : list;
}

/* One of the batch's lists. */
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

/* What only the store write needed; the epochs and the counts stay. */
static void batch_drop_blocks(struct apply_batch *b) {
  for (size_t i = 0; i < b->n; i++) {
    wal_block_unref(b->blocks[i]);
    buf_free(&b->scratch[i]);
  }
  free(on_heap(b, b->blocks));
  free(on_heap(b, b->scratch));
  free(on_heap(b, b->bodies));
}

static void batch_free(struct apply_batch *b) {
  batch_drop_blocks(b);
  free(b->epochs);
}

/* Those up to `last`. */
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
  struct newer newer = b->newer;
  rc = newer_look(&newer, b->bodies, first, b->bodies_n);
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

/* With its commits up to `last`. Takes the reference to `block` in any case. */
static int batch_add(struct apply_batch *b, struct wal_block *block, dw_lsn last) {
  size_t cap = b->cap;
  int rc = grow(b, (void **)&b->blocks, &cap, b->n + 1, sizeof *b->blocks);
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
  rc = wal_block_raw(block, &b->scratch[b->n - 1], &raw, &n);
  if (rc == DW_OK) rc = block->h.kind == BLOCK_EPOCH ? add_epoch(b, raw, n) : add_commits(b, block, raw, n, last);
  if (rc)
    return dw_fail_prefix(rc, "block of LSN %llu (%u commits)", (unsigned long long)block->h.first_lsn,
                          block->h.commit_count);
  if (block->h.kind == BLOCK_COMMITS) acks_asked_add(&b->asked, &block->h.need);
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

/* The last block, which was not added, is written by a newer release. What comes before it is applied first: the cursor
 * goes back to where this batch ends. */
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

/* They wait with the commits behind them. */
static void batch_drop_epochs(struct apply_batch *b, const struct wal_pos *from) {
  for (; ends_with_epoch(b); b->epochs_n--) {
    b->stored_bytes -= block_total_bytes(&b->blocks[--b->n]->h);
    wal_block_unref(b->blocks[b->n]);
    buf_free(&b->scratch[b->n]);
  }
  const struct block_header *last = b->n ? &b->blocks[b->n - 1]->h : NULL;
  b->end = last ? (struct wal_pos){block_last_lsn(last), last->epoch, last->chain} : *from;
}

/* Adds what the delay lets through of a block, whose reference it takes. Where that is not all, the cursor, which
 * stands behind it, is closed. */
static int batch_offer(struct wal_cursor **c, struct apply_batch *b, const struct wal_pos *from,
                       struct wal_block *block, const struct delay *delay) {
  const struct delay_block head = {block->h.first_lsn, block_last_lsn(&block->h), block->h.wall_ns};
  const enum delay_verdict verdict =
      delay_lags(delay) && block->h.kind == BLOCK_COMMITS ? delay_judge(delay, &head) : DELAY_WHOLE;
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

/* Up to about `max` bytes of what follows on `from`, where the cursor stands, in the log; for `to`, which then knows
 * the cluster's value tag: before anything of what comes behind it is written, or made ready. DW_UNSUPPORTED: a newer
 * release has written what comes next. */
static int batch_collect(struct wal *w, struct wal_cursor **c, struct apply_batch *b, const struct wal_pos *from,
                         dw_lsn limit, const struct delay *delay, size_t max, struct store *to) {
  b->end = *from;
  while ((b->raw_bytes < max || ends_with_epoch(b)) && !b->stopped) {
    if (b->n && b->end.lsn >= limit) break; /* the cursor would say so, under the log's lock */
    struct wal_block *block;
    int rc = wal_cursor_next_committed(*c, limit, &block);
    if (rc == DW_NOT_FOUND || (rc && b->n))
      return DW_OK; /* an error behind good blocks is met again by the next read */
    if (rc) return rc;
    /* The cursor has verified it; that nothing is ever left out is worth a second look. */
    const struct wal_pos *at = b->n ? &b->end : from;
    if (block->h.first_lsn != at->lsn + 1 || !block_chain_ok(block->bytes, &at->chain)) {
      rc = dw_fail(DW_CORRUPT, "block of LSN %llu does not continue what is applied, LSN %llu",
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

/* The epoch records as the store has them, and the time. */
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
  if (rc == DW_OK && b->upto) block_time_system_op(b->upto, s->time, &s->ops[s->n++]);
  if (rc == DW_OK && b->part.lsn) delay_part_op(&b->part, s->part, &s->ops[s->n++]);
  return rc;
}

/* upto: what the store notes already. */
static void batch_time(struct apply_batch *b, uint64_t upto) {
  if (b->time > upto) b->upto = b->time < UINT64_MAX - STORE_TIME_AHEAD_NS ? b->time + STORE_TIME_AHEAD_NS : UINT64_MAX;
}

static int write_ranged(struct store *store, const struct apply_batch *b, const struct system_ops *system) {
  struct newer_keys keys = {.store = store};
  struct newer_bodies made;
  int rc = newer_resolve(&keys, b->bodies, b->bodies_n, b->newer.ranged, &made);
  if (rc == DW_OK)
    rc = (made.empties ? store->ops->write_emptying : store->ops->write)(store, made.bodies, made.n, system->ops,
                                                                         system->n, &b->end);
  newer_bodies_free(&made);
  newer_keys_free(&keys);
  return rc;
}

/* The time as one body more, for which there is room: with a system op a store writes out all that it holds in memory,
 * and the writer who applies waits for that. */
static int write_timed(struct store *store, const struct apply_batch *b) {
  uint8_t record[32], time[8];
  struct buf body = {.data = record, .cap = sizeof record};
  struct wal_op op;
  block_time_system_op(b->upto, time, &op);
  assert(op.klen + op.vlen + 11 <= sizeof record); /* so that it stays there */
  int rc = batch_add_record(
      &body,
      &(struct batch_record){
          .type = op.type, .ns = op.key[0], .key = op.key + 1, .klen = op.klen - 1, .val = op.val, .vlen = op.vlen});
  if (rc) return rc;
  b->bodies[b->bodies_n] = (struct store_body){body.data, body.len, 1};
  return store->ops->write(store, b->bodies, b->bodies_n + 1, NULL, 0, &b->end);
}

/* The store stands where the batch begins. */
static int batch_write(struct store *store, const struct apply_batch *b) {
  if (b->upto && b->bodies_n && !b->epochs_n && !b->newer.ranged && !b->part.lsn) return write_timed(store, b);
  struct system_ops system;
  int rc = system_ops_make(&system, b);
  if (rc == DW_OK)
    rc = b->newer.ranged ? write_ranged(store, b, &system)
                         : store->ops->write(store, b->bodies, b->bodies_n, system.ops, system.n, &b->end);
  system_ops_free(&system);
  return rc;
}

/* NULL: it has to be written the ordinary way. */
static struct store_file *batch_make(struct store *store, const struct apply_batch *b) {
  struct system_ops system;
  struct store_file *file = NULL;
  if (b->newer.ranged) return NULL; /* what it deletes is known when all that comes before is in the store */
  if (system_ops_make(&system, b) == DW_OK)
    file = store->ops->make(store, b->bodies, b->bodies_n, system.ops, system.n, &b->end);
  system_ops_free(&system);
  return file;
}

/* The cursor must stand at the applied boundary again: after a failed store write its blocks were consumed. */
static int cursor_reset(dw_engine *e) {
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  return wal_cursor_open(e->wal, &e->applied, &e->apply_cursor);
}

/* What a step did; filled without mu by the apply leader. */
struct apply_result {
  int rc;
  bool again;      /* the store refused, or memory ran out: retried later */
  bool repairable; /* damage in an old segment, and peers to repair it from: waits for the scrub job */
                   /* neither: the log could not be read, fatal */
  struct apply_batch batch;
  struct few few;
};

/* Room for the batch's epochs, before the store has them. */
static int reserve_epochs(dw_engine *e, const struct apply_batch *b) {
  if (b->epochs_n == 0) return DW_OK;
  pthread_mutex_lock(&e->mu);
  int rc = epochs_reserve(&e->epochs, b->epochs_n);
  pthread_mutex_unlock(&e->mu);
  return rc;
}

static void apply_once(dw_engine *e, dw_lsn limit, const struct delay *delay, size_t max_bytes, uint64_t start,
                       struct apply_result *out) {
  out->rc = DW_OK;
  out->again = out->repairable = false;
  out->batch = (struct apply_batch){.few = &out->few,
                                    .blocks = out->few.blocks,
                                    .scratch = out->few.scratch,
                                    .cap = FEW_BLOCKS,
                                    .bodies = out->few.bodies,
                                    .bodies_cap = FEW_BODIES};
  if (!e->apply_cursor) out->rc = cursor_reset(e);
  if (out->rc == DW_OK)
    out->rc =
        batch_collect(e->wal, &e->apply_cursor, &out->batch, &e->applied, limit, delay, max_bytes, e->store->store);
  /* After a power cut the log has to have the rest of what the store has a part of. */
  if (out->rc == DW_OK && out->batch.part.lsn) out->rc = wal_sync(e->wal, NULL);
  if (out->rc == DW_OK) out->rc = reserve_epochs(e, &out->batch);
  if (out->rc == DW_OK && out->batch.n) {
    batch_time(&out->batch, e->time.stored);
    /* A follower's batches may be large, and nobody waits for them. */
    if (is_primary(e)) disk_begin_at(e, DISK_APPLY, start);
    if (out->batch.newer.users) atomic_fetch_add(&e->users_changes, 1);
    out->rc = batch_write(e->store->store, &out->batch);
    if (out->batch.newer.users) atomic_fetch_add(&e->users_changes, 1);
    disk_end(e, DISK_APPLY);
    out->again = out->rc != DW_OK;
    if (out->rc == DW_OK && delay_lags(delay)) delay_note_shown(e, &out->batch.end, &out->batch.part);
    if (out->rc == DW_OK && is_primary(e)) sweep_applied(e, out->batch.bodies, out->batch.bodies_n);
  }
  if (out->rc == DW_OK) return;
  if (out->rc == DW_NO_MEMORY) out->again = true;
  out->repairable = (out->rc == DW_CORRUPT || out->rc == DW_IO) && !out->again && e->source && e->source->count &&
                    e->threads && wal_met_damage_is_old(e->wal);
  /* Keep this thread's message: closing the cursor may overwrite it. */
  const struct dw_message why = dw_error_keep();
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  dw_fail_again(out->rc, &why);
}

/* Takes the result over into the engine's state. mu held. */
static void apply_took(dw_engine *e, const struct apply_batch *b) {
  if (b->newer.tag) format_shown(e); /* first: who sees the step applied and not done would make a second one */
  e->applied = b->end;
  delay_took(e, b->commit_time, b->part.lsn ? &b->part : NULL);
  applied_show(e);
  wal_applied(e->wal, b->end.lsn);
  e->unapplied_bytes -= b->stored_bytes < e->unapplied_bytes ? b->stored_bytes : e->unapplied_bytes;
  for (size_t i = 0; i < b->epochs_n; i++) epochs_add(&e->epochs, &b->epochs[i]);
  if (b->upto) e->time.stored = b->upto;
  if (b->newer.flushes) e->upkeep.key_count.next_ns = 0;
}

void format_shown(dw_engine *e) {
  const uint64_t tag = store_value_tag(e->store->store);
  atomic_store_explicit(&e->value_tag, tag, memory_order_relaxed);
  atomic_store_explicit(&e->format, tag ? 2 : 1, memory_order_release);
}

void apply_works(dw_engine *e) {
  if (e->trouble.store_error_rc) reopen_works(e);
  e->trouble.store_error_rc = DW_OK;
  if (!e->trouble.failed_rc) e->trouble.failed[0] = '\0';
}

void apply_refused(dw_engine *e, int rc) {
  bool first = !e->trouble.store_error_rc, passes = rc == DW_NO_SPACE || rc == DW_NO_MEMORY;
  e->trouble.store_error_rc = rc;
  if (!e->trouble.failed_rc) dw_error_copy(e->trouble.failed, sizeof e->trouble.failed);
  if (!first || rc == DW_CLOSED)
    return; /* closed: the process exits, and nobody has to know that this goes no further */
  reopen_refused(e);
  engine_log(e, DW_LOG_ERROR, "applying stopped before LSN %llu, will be tried again%s: %s",
             (unsigned long long)e->applied.lsn + 1, passes ? "" : ", with the store opened anew if need be",
             e->trouble.failed);
}

void apply_newer_release(dw_engine *e) {
  e->trouble.log_newer = true;
  dw_error_copy(e->trouble.failed, sizeof e->trouble.failed);
  engine_log(e, DW_LOG_ERROR,
             "applying waits before LSN %llu for a newer release of this program; nothing is lost, reads go on: %s",
             (unsigned long long)e->applied.lsn + 1, e->trouble.failed);
}

void apply_step(dw_engine *e, struct request_list *done) {
  assert(!e->writers.apply_busy);
  e->writers.apply_busy = true;
  e->trouble.store_retry = false;
  dw_lsn limit = e->gate.commit;
  uint64_t start = engine_now_ns(e);
  /* Far behind nobody waits; and after an error it should not cost so much to try again. */
  bool in_bulk = e->far_behind.behind && !is_primary(e) && !e->trouble.store_error_rc;
  size_t max_bytes = in_bulk ? REPLAY_MAX_BYTES : APPLY_MAX_BYTES;
  const struct delay delay = e->delay.machine;
  pthread_mutex_unlock(&e->mu);

  struct apply_result result;
  apply_once(e, limit, &delay, max_bytes, start, &result);
  if (result.again) (void)room_refused(e, result.rc, false);
  batch_drop_blocks(&result.batch);

  pthread_mutex_lock(&e->mu);
  e->writers.apply_busy = false;
  if (result.rc == DW_OK && result.batch.n) {
    apply_took(e, &result.batch);
    if (e->applied.lsn >= limit) e->behind_since_ns = start;
    e->meters.now_ns = engine_now_ns(e);
    if (e->meters.on) latency_add(&e->meters.applies, start, e->meters.now_ns, 1);
    acks_lately_note(&e->acks_lately, &result.batch.asked, e->meters.now_ns);
    apply_works(e);
    size_t before = done->count;
    pipeline_complete(e, done);
    gathering_seen(&e->writers.gathering, done->count - before, e->writers.queue.count + e->writers.pending.count);
    if (e->rops) e->rops->applied_moved(e->rctx);
  } else if (result.rc && result.again) {
    /* A full disk, no memory or a background error of the store: committed writes wait, new ones are refused before
     * they are logged, the health tick tries again. */
    apply_refused(e, result.rc);
  } else if (result.rc == DW_UNSUPPORTED && !is_primary(e)) {
    apply_newer_release(e);
  } else if (result.repairable) {
    dw_error_copy(e->trouble.failed, sizeof e->trouble.failed);
    engine_log(e, DW_LOG_ERROR, "the log is damaged at LSN %llu, applying waits for its repair: %s",
               (unsigned long long)e->applied.lsn + 1, e->trouble.failed);
    e->trouble.log_damaged = true;
    background_scrub(e);
  } else if (result.rc) {
    engine_stop(e, result.rc, done);
  }
  if (result.rc == DW_OK && result.batch.stopped) delay_stopped_at(&e->delay.machine, &result.batch.next);
  pipeline_moved(e); /* readers, and whoever waits for the role */
  free(result.batch.epochs);
}

void apply_role_take(dw_engine *e) {
  while (e->writers.apply_busy) pipeline_wait_moved(e, UINT64_MAX);
  e->writers.apply_busy = true;
}

void apply_role_release(dw_engine *e) {
  e->writers.apply_busy = false;
  pipeline_kick(e);
  pipeline_moved(e);
}

int apply_anew(dw_engine *e, struct store *to, struct wal_pos *at, const struct wal_pos *end) {
  struct wal_cursor *c;
  int rc = wal_cursor_open(e->wal, at, &c);
  if (rc) return rc;
  const struct delay_part *part = &e->delay.part; /* of the next block: it is shown, too */
  const struct delay up_to_part = {.delay_ns = part->lsn != 0, .hold = {DW_HOLD_LSN, true, part->lsn}};
  const dw_lsn limit = part->lsn ? part->end.lsn : end->lsn;
  while (rc == DW_OK && c && at->lsn < limit) {
    struct apply_batch b = {0};
    rc = batch_collect(e->wal, &c, &b, at, limit, &up_to_part, REPLAY_MAX_BYTES, to);
    if (rc == DW_OK && !b.n) break;
    b.upto = e->time.stored; /* of all that is applied */
    if (rc == DW_OK) rc = batch_write(to, &b);
    if (rc == DW_OK) *at = b.end;
    if (rc == DW_OK && atomic_load(&e->stop_asking))
      rc = dw_fail(DW_CLOSED, "given up for a checkpoint, or the engine closes");
    batch_free(&b);
  }
  if (rc == DW_OK && !hash128_eq(&at->chain, &end->chain))
    rc = dw_fail(DW_CORRUPT, "the log leads the store's files to LSN %llu, applied is LSN %llu",
                 (unsigned long long)at->lsn, (unsigned long long)end->lsn);
  const struct dw_message why = dw_error_keep();
  wal_cursor_close(c);
  return dw_fail_again(rc, &why);
}

/* ---- replay at open -------------------------------------------------------------------------- */

struct replay {
  dw_engine *e;
  dw_lsn limit;
  struct delay delay;
  uint64_t batches; /* to be read at most */
  pthread_mutex_t read_mu;
  struct wal_pos from; /* read_mu; what is read ends here */
  uint64_t read;       /* read_mu; batches */
  uint64_t upto;       /* read_mu; what the store will note of times by then */

  pthread_mutex_t mu;
  pthread_cond_t moved;
  uint64_t written; /* batches */
  int rc;           /* nothing is written any more */
  char why[400];    /* messages are a thread's own */
};

/* The next batch and its number; at the end it has no blocks. */
static int replay_read(struct replay *r, struct apply_batch *b, uint64_t *number) {
  *b = (struct apply_batch){0};
  pthread_mutex_lock(&r->read_mu);
  dw_engine *e = r->e;
  int rc = DW_OK;
  if (r->read < r->batches && e->apply_cursor)
    rc = batch_collect(e->wal, &e->apply_cursor, b, &r->from, r->limit, &r->delay, e->replay_bytes, e->store->store);
  if (b->n) r->from = b->end;
  batch_time(b, r->upto);
  if (b->upto) r->upto = b->upto;
  *number = r->read++;
  pthread_mutex_unlock(&r->read_mu);
  return rc;
}

static int replay_write(dw_engine *e, const struct apply_batch *b, struct store_file *file) {
  struct store *store = e->store->store;
  int rc = reserve_epochs(e, b);
  if (rc && file) store->ops->drop(file);
  if (rc) return rc;
  if (!file || store->ops->take(store, file, &b->end) != DW_OK) rc = batch_write(store, b);
  if (rc == DW_OK) apply_took(e, b);
  return rc;
}

/* False: nothing is written any more. */
static bool replay_await_turn(struct replay *r, uint64_t number) {
  pthread_mutex_lock(&r->mu);
  while (r->written < number && !r->rc) pthread_cond_wait(&r->moved, &r->mu);
  bool ours = !r->rc;
  pthread_mutex_unlock(&r->mu);
  return ours;
}

static void replay_end_turn(struct replay *r, int rc) {
  pthread_mutex_lock(&r->mu);
  r->written++;
  r->rc = rc;
  if (rc) dw_error_copy(r->why, sizeof r->why);
  pthread_cond_broadcast(&r->moved);
  pthread_mutex_unlock(&r->mu);
}

static void *replay_thread(void *arg) {
  struct replay *r = arg;
  for (bool more = true; more;) {
    struct apply_batch batch;
    uint64_t number;
    int rc = replay_read(r, &batch, &number);
    struct store_file *file = rc == DW_OK && batch.n ? batch_make(r->e->store->store, &batch) : NULL;
    more = rc == DW_OK && batch.n;
    if (replay_await_turn(r, number)) {
      if (more) rc = replay_write(r->e, &batch, file);
      if (more && rc == DW_OK) host_replayed(r->e, batch.end.lsn, r->limit);
      replay_end_turn(r, rc);
    } else {
      if (file) r->e->store->store->ops->drop(file);
      more = false;
    }
    batch_free(&batch);
  }
  return NULL;
}

int apply_until(dw_engine *e, dw_lsn limit, uint64_t batches) {
  int rc = e->apply_cursor ? DW_OK : cursor_reset(e);
  if (rc || e->applied.lsn >= limit) return rc;
  struct replay r = {.e = e,
                     .limit = limit,
                     .delay = e->delay.machine,
                     .batches = batches,
                     .from = e->applied,
                     .upto = e->time.stored};
  pthread_mutex_init(&r.read_mu, NULL);
  pthread_mutex_init(&r.mu, NULL);
  pthread_cond_init(&r.moved, NULL);
  host_replayed(e, e->applied.lsn, limit);
  pthread_t other;
  bool two = e->threads && thread_start(&other, replay_thread, &r, "dw-replay") == DW_OK;
  replay_thread(&r);
  if (two) pthread_join(other, NULL);
  pthread_mutex_destroy(&r.read_mu);
  pthread_mutex_destroy(&r.mu);
  pthread_cond_destroy(&r.moved);
  if (r.rc == DW_OK) return DW_OK;
  /* The cursor stands behind what was not written. */
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  return dw_fail(r.rc, "%s", r.why);
}
