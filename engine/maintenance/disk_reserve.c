/* See disk_reserve.h. */
#include "engine/maintenance/disk_reserve.h"

#include <stdlib.h>

#include "engine/collections/peek.h"
#include "engine/conditional/key_locks.h"
#include "engine/core/access.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/lifecycle/store_reopen.h"
#include "engine/maintenance/disk_space_internal.h"
#include "wal/base/files/reserve_file.h"
#include "wal/base/status.h"

static uint64_t free_bytes(dw_engine *e) {
  struct env_space disk = {.free_bytes = UINT64_MAX};
  if (e->env->ops->disk_space) (void)e->env->ops->disk_space(e->env, e->dir, &disk);
  return disk.free_bytes;
}

void reserve_open(dw_engine *e) {
  if (!e->sops->reclaim) return;
  const uint64_t held = reserve_file_size(e->env, e->dir);
  if (!held || free_bytes(e) >= held + e->opt.memtable_bytes) {
    e->space->reserve.held = held;
    return;
  }
  (void)reserve_file_release(e->env, e->dir, held);
  e->space->reserve.pause_compactions = true; /* a compaction at open would take the space that replay needs */
}

/* Returns the size that the file has afterwards. */
static uint64_t resize(dw_engine *e, uint64_t held, uint64_t size) {
  if (size == held) return held;
  if (size < held)
    (void)reserve_file_release(e->env, e->dir, held - size);
  else
    reserve_file_grow(e->env, e->dir, size);
  return reserve_file_size(e->env, e->dir);
}

void reserve_create_early(dw_engine *e) {
  struct reserve *r = &e->space->reserve;
  if (!e->sops->reclaim || r->held || r->pause_compactions) return;
  r->held = resize(e, 0, reserve_plan_size_at_open(free_bytes(e)));
}

void reserve_step(dw_engine *e, struct store *store, const struct store_health *health, uint64_t log_end_bytes,
                  struct space_in *disk) {
  struct reserve *r = &e->space->reserve;
  if (!store->ops->reclaim || disk->free == UINT64_MAX) return;
  struct reserve_in in = {.now_ns = engine_now_ns(e),
                          .held = reserve_file_size(e->env, e->dir), /* other threads shrink it, too */
                          .log_end_bytes = log_end_bytes,
                          .daemon = e->host != NULL,
                          .disk = disk,
                          .store = health};
  struct reserve_out out;
  engine_lock(e);
  in.reopening = r->reopen;
  reserve_plan_step(&r->plan, &in, &out);
  const bool blocked = r->plan.blocked;
  r->writes_refused = reserve_deletes_only(&r->plan) || disk->log_refused || disk->store_refused;
  engine_unlock(e);

  const uint64_t held = resize(e, in.held, out.size);
  if (out.reclaim) {
    r->pause_compactions = false;
    store->ops->reclaim(store, out.how);
  }
  engine_lock(e);
  r->held = held;
  if (out.reopen) {
    r->pause_compactions = true;
    r->reopen = true;
    reopen_skip_pause(e);
    background_apply(e);
  }
  engine_unlock(e);
  if (held != in.held) disk->free = free_bytes(e);
  disk->reserve_bytes = held;
  disk->reserve_owed = out.owed;
  disk->store_refused |= blocked;
  disk->compaction_lacks = blocked && health->compactions_held ? health->rewrite_lacks_bytes : 0;
}

/* Removing elements from a collection also puts its metadata, and may move other elements. */
static bool op_adds_data(uint64_t tag, const struct wal_op *op) {
  struct value_head head;
  struct collection_summary c;
  if (op->type != OP_PUT || !ns_is_database(op->key[0])) return false;
  const size_t skip = value_head_get(tag, op->val, op->vlen, &head);
  return !collection_peek(&head, op->val + skip, op->vlen - skip, &c) || !c.shrinks;
}

/* In rising order of the need for free space. */
enum growth { ADDS_NOTHING, ADDS_PROMISED_DATA, ADDS_DATA };

/* Puts into the engine's own namespaces do not count: they are small, and deletes need some of them, such as an
 * idempotency token or the upgrade to format 2. Puts of elements are judged by the put of their collection's key, which
 * is in the same commit unless they are staged. A write that takes locks counts, because it promises that its commit
 * will be accepted. */
static enum growth growth_of_commit(dw_engine *e, const struct wal_commit *c) {
  enum growth growth = ADDS_NOTHING;
  bool puts_owner = false, has_key = false;
  struct wal_op op;
  for (size_t at = 0; body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;) {
    if (engine_key_locks(e)->owner->holds_writes(&op))
      return op.type == OP_PUT ? ADDS_DATA : growth ? ADDS_PROMISED_DATA : ADDS_NOTHING;
    if (!growth && op_adds_data(engine_value_tag(e), &op)) growth = ADDS_DATA;
    puts_owner |= op.type == OP_PUT && op.key[0] == NS_OWNERS;
    has_key |= ns_is_database(op.key[0]);
  }
  return puts_owner && !has_key ? ADDS_DATA : growth;
}

/* A block that cannot be read counts as data. */
static enum growth growth_of_block(dw_engine *e, const struct wal_block *b, struct buf *scratch) {
  enum growth most = ADDS_NOTHING;
  const uint8_t *raw;
  size_t raw_n;
  struct wal_commit c;
  if (b->h.kind != BLOCK_COMMITS) return ADDS_NOTHING;
  if (wal_block_raw(b, scratch, &raw, &raw_n)) return ADDS_DATA;
  for (size_t at = 0; most != ADDS_DATA && payload_next_commit(raw, raw_n, &at, &c) == DW_OK;) {
    const enum growth one = growth_of_commit(e, &c);
    if (one > most) most = one;
  }
  return most;
}

static enum growth growth_of(dw_engine *e, struct wal_block **blocks, size_t n) {
  struct buf scratch = {0};
  enum growth most = ADDS_NOTHING;
  for (size_t i = 0; i < n && most != ADDS_DATA; i++) {
    const enum growth one = growth_of_block(e, blocks[i], &scratch);
    if (one > most) most = one;
  }
  buf_free(&scratch);
  return most;
}

bool reserve_borrow(dw_engine *e, struct wal_block **blocks, size_t n) {
  struct reserve *r = &e->space->reserve;
  if (!e->sops->reclaim) return false;
  const struct dw_message why = dw_error_keep();
  const enum growth growth = growth_of(e, blocks, n);
  uint64_t bytes = 0;
  for (size_t i = 0; i < n; i++) bytes += block_total_bytes(&blocks[i]->h);
  if (bytes < WAL_SMALL_SEGMENT_BYTES) bytes = WAL_SMALL_SEGMENT_BYTES;
  engine_lock(e);
  const bool promised = !is_primary(e) || growth == ADDS_PROMISED_DATA;
  const bool lent = reserve_plan_lend(&r->plan, r->held, bytes, growth != ADDS_NOTHING, promised);
  engine_unlock(e);
  if (lent) {
    const uint64_t needed = bytes + RESERVE_FILE_SLACK_BYTES, free = free_bytes(e);
    if (free < needed) (void)reserve_file_release(e->env, e->dir, needed - free);
    wal_force_next_append(e->wal);
  }
  (void)dw_fail_again(DW_NO_SPACE, &why);
  return lent;
}

int reserve_refuse(dw_engine *e) {
  return dw_fail(DW_NO_SPACE, "No space left for %.40s: only deletes are accepted", e->name);
}

int reserve_admit(dw_engine *e, struct wal_block **blocks, size_t n) {
  return growth_of(e, blocks, n) == ADDS_DATA ? reserve_refuse(e) : DW_OK;
}
