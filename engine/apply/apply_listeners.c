/* See apply_listeners.h. */
#include "engine/apply/apply_listeners.h"

#include "engine/apply/apply_batch.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"

void apply_listener_add(dw_engine *e, struct apply_listener *listener) {
  struct apply_listeners *all = apply_listeners_of(e);
  pthread_mutex_lock(&all->mu);
  LIST_INSERT_HEAD(&all->list, listener, link);
  pthread_mutex_unlock(&all->mu);
}

void apply_listener_remove(dw_engine *e, struct apply_listener *listener) {
  struct apply_listeners *all = apply_listeners_of(e);
  pthread_mutex_lock(&all->mu);
  LIST_REMOVE(listener, link);
  pthread_mutex_unlock(&all->mu);
}

void apply_listeners_demand(dw_engine *e, int change) {
  atomic_fetch_add(&apply_listeners_of(e)->demand, change);
}

void apply_listeners_missed(dw_engine *e) {
  struct apply_listeners *all = apply_listeners_of(e);
  pthread_mutex_lock(&all->mu);
  for (struct apply_listener *l = LIST_FIRST(&all->list); l; l = LIST_NEXT(l, link)) l->missed(l->arg);
  pthread_mutex_unlock(&all->mu);
}

/* Reports the block's commits after LSN `after` and up to `last`. */
static int tell_block(dw_engine *e, const struct wal_block *block, dw_lsn after, dw_lsn last, struct buf *scratch) {
  struct apply_listeners *all = apply_listeners_of(e);
  struct applied_commit c = {
      .lsn = block->h.first_lsn, .epoch = block->h.epoch, .tag = store_value_tag(e->store->store)};
  c.originates_here = is_primary(e) ? c.lsn > e->tenure.recovered_lsn : block->h.epoch == all->led_epoch;
  const uint8_t *raw;
  size_t n, at = 0;
  const int rc = wal_block_raw(block, scratch, &raw, &n);
  if (rc) return rc;
  pthread_mutex_lock(&all->mu);
  for (; c.lsn <= last && payload_next_commit(raw, n, &at, &c.commit) == DW_OK; c.lsn++)
    for (struct apply_listener *l = LIST_FIRST(&all->list); l && c.lsn > after; l = LIST_NEXT(l, link))
      l->applied(l->arg, &c);
  pthread_mutex_unlock(&all->mu);
  return DW_OK;
}

/* A delayed follower may apply a part of a block, and later the whole block. */
void apply_listeners_tell(dw_engine *e, const struct apply_batch *b) {
  /* A plain load could be ordered before the store write, and then both sides could miss each other. */
  if (!atomic_fetch_add(&apply_listeners_of(e)->demand, 0)) return;
  const dw_lsn after = applied_point(e).lsn, last = b->part.lsn ? b->part.lsn : b->end.lsn;
  struct buf scratch = {0};
  for (size_t i = 0; i < b->n; i++)
    if (b->blocks[i]->h.kind == BLOCK_COMMITS && tell_block(e, b->blocks[i], after, last, &scratch))
      apply_listeners_missed(e);
  buf_free(&scratch);
}
