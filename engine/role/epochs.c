/* Epochs: each opening of a primary and each promotion starts one, durably, before its first commit.
 *
 * The number: high half the term (one more with each promotion), low half what tells the epochs of a term apart; see
 * docs/internals/decisions/0007-epochs-promises-promotion.md. Both are drawn, so that a directory and an older copy of
 * it do not begin the same epoch; should they, their records differ, by which replication and engine_install tell them
 * apart.
 *
 * The epoch's first record is a BLOCK_EPOCH in the log (no commits, no LSN of its own). Applying it writes the record
 * into the store's system namespace, so the history of epochs outlives trimmed segments, travels with checkpoints
 * and is in memory here on every node (there also what the log has beyond the store). Within one epoch there is one
 * writer and no LSN is used twice, so (epoch, LSN) names a commit for good; that is what lets a primary place a
 * follower whose part of the log it has trimmed.
 */
#include "engine/role/epochs.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/core/internal.h"
#include "engine/maintenance/disk_reserve.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

static const char key_prefix[] = "epoch/"; /* in NS_SYSTEM, then 16 hex digits: sorts by epoch */

int epoch_system_op(const struct epoch_record *rec, uint8_t key[32], uint8_t val[WAL_EPOCH_RECORD_BYTES],
                    struct wal_op *op) {
  key[0] = NS_SYSTEM;
  int n = snprintf((char *)key + 1, 31, "%s%016llx", key_prefix, (unsigned long long)rec->epoch);
  epoch_record_encode(rec, val);
  *op = (struct wal_op){OP_PUT, key, (uint32_t)n + 1, val, WAL_EPOCH_RECORD_BYTES};
  return DW_OK;
}

int epochs_reserve(struct epoch_list *l, size_t more) {
  size_t cap = l->cap ? l->cap : 16, need = l->count + more;
  if (need > EPOCHS_MAX) need = EPOCHS_MAX;
  if (need <= l->cap) return DW_OK;
  while (cap < need) cap *= 2;
  struct epoch_record *grown = realloc(l->records, cap * sizeof *grown);
  if (!grown) return dw_fail_nomem(cap * sizeof *grown);
  l->records = grown;
  l->cap = cap;
  return DW_OK;
}

static void set_last_gap(struct epoch_list *l, struct epoch_record gap) {
  l->last_gap = gap;
  l->gap_epoch = gap.epoch;
}

void epochs_add(struct epoch_list *l, const struct epoch_record *rec) {
  size_t at = l->count;
  if (rec->gap && rec->epoch >= l->last_gap.epoch) set_last_gap(l, *rec);
  while (at && l->records[at - 1].epoch > rec->epoch) at--;
  if (at && l->records[at - 1].epoch == rec->epoch) {
    l->records[at - 1] = *rec;
    return;
  }
  if (l->count == EPOCHS_MAX) { /* the oldest is forgotten; the store keeps it */
    if (at == 0) return;
    memmove(l->records, l->records + 1, (EPOCHS_MAX - 1) * sizeof *rec);
    l->count--;
    at--;
  }
  assert(l->count < l->cap);
  memmove(l->records + at + 1, l->records + at, (l->count - at) * sizeof *rec);
  l->records[at] = *rec;
  l->count++;
}

void epochs_cut(struct epoch_list *l, uint64_t above) {
  while (l->count && l->records[l->count - 1].epoch > above) l->count--;
  if (l->last_gap.epoch <= above) return;
  struct epoch_record gap = {0};
  for (size_t i = 0; i < l->count; i++)
    if (l->records[i].gap) gap = l->records[i];
  set_last_gap(l, gap);
}

void epochs_replace(struct epoch_list *l, const struct epoch_list *with) {
  l->records = with->records;
  l->count = with->count;
  l->cap = with->cap;
  set_last_gap(l, with->last_gap);
}

uint64_t epoch_next_opening(uint64_t last, uint32_t draw) {
  const uint64_t room = UINT32_MAX - (last & UINT32_MAX), range = room * room >> 40;
  if (room == 0) return 0;
  return last + 1 + (range ? draw % range : 0);
}

bool epochs_of_block(const struct wal_block *b, struct epoch_record *rec) {
  return b->h.kind == BLOCK_EPOCH &&
         epoch_record_decode(b->bytes + WAL_BLOCK_HEADER_BYTES, b->h.stored_bytes, rec) == DW_OK;
}

int epochs_read(struct wal *wal, const struct wal_pos *from, struct epoch_list *l) {
  struct wal_cursor *c;
  struct wal_block *b;
  struct wal_stat st;
  wal_stat(wal, &st);
  if (st.end.epoch == from->epoch || (l->count && l->records[l->count - 1].epoch == st.end.epoch)) return DW_OK;
  int rc = wal_cursor_open(wal, from, &c);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  while (rc == DW_OK && (rc = wal_cursor_next(c, UINT64_MAX, &b)) == DW_OK) {
    struct epoch_record rec;
    bool begins = epochs_of_block(b, &rec);
    wal_block_unref(b);
    if (begins && (rc = epochs_reserve(l, 1)) == DW_OK) epochs_add(l, &rec);
  }
  wal_cursor_close(c);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

bool epochs_contradict(const struct epoch_list *a, const struct epoch_list *b, uint64_t upto) {
  for (size_t i = 0, k = 0; i < a->count && k < b->count && a->records[i].epoch <= upto;) {
    const struct epoch_record *x = &a->records[i], *y = &b->records[k];
    if (x->epoch == y->epoch && epoch_record_hash(x) != epoch_record_hash(y)) return true;
    i += x->epoch <= y->epoch;
    k += y->epoch <= x->epoch;
  }
  return false;
}

int epochs_load(dw_engine *e, struct store *store, struct epoch_list *l) {
  struct store_iter *it;
  int rc = store->ops->iter_create(store, NS_SYSTEM, &it);
  if (rc) return rc;
  l->count = 0;
  set_last_gap(l, (struct epoch_record){0});
  for (store->ops->iter_seek(it, key_prefix, strlen(key_prefix)); rc == DW_OK && store->ops->iter_valid(it);
       store->ops->iter_next(it)) {
    size_t klen, vlen;
    const char *key = store->ops->iter_key(it, &klen);
    if (klen < strlen(key_prefix) || memcmp(key, key_prefix, strlen(key_prefix)) != 0) break;
    const char *val = store->ops->iter_value(it, &vlen);
    struct epoch_record rec;
    rc = epoch_record_decode((const uint8_t *)val, vlen, &rec);
    if (rc == DW_OK) rc = epochs_reserve(l, 1);
    if (rc == DW_OK) epochs_add(l, &rec);
  }
  if (rc == DW_OK) rc = store->ops->iter_status(it);
  store->ops->iter_destroy(it);
  return rc ? dw_fail_prefix(rc, "%s: cannot load the epoch history", e ? e->dir : "the store") : DW_OK;
}

uint64_t epochs_last(const dw_engine *e) {
  struct wal_stat st;
  wal_stat(e->wal, &st);
  uint64_t last = st.end.epoch;
  const struct epoch_list *known = &e->epochs;
  if (known->count && known->records[known->count - 1].epoch > last) last = known->records[known->count - 1].epoch;
  return last;
}

uint64_t epochs_last_taken(const dw_engine *e) {
  uint64_t last = epochs_last(e);
  return e->node.own_epoch > last ? e->node.own_epoch : last;
}

/* The time of a gap or a promotion must not be earlier than any commit before it, whatever this node's clock shows. */
static uint64_t epoch_time_ns(dw_engine *e, uint32_t reason, dw_history_gap gap) {
  if (gap) return cluster_time_estimate(e);
  return greatest(e->env->ops->wall_ns(e->env), reason == EPOCH_PROMOTED ? cluster_time_estimate(e) : 0);
}

int epoch_start(dw_engine *e, uint64_t epoch, uint32_t reason, dw_history_gap gap, dw_lsn commit_lsn) {
  struct wal_stat st;
  wal_stat(e->wal, &st);
  struct epoch_record rec = {.epoch = epoch,
                             .node_id = e->node.node_id,
                             .wall_ns = epoch_time_ns(e, reason, gap),
                             .reason = reason,
                             .start = st.end,
                             .gap = (uint16_t)gap};
  uint8_t raw[WAL_EPOCH_RECORD_BYTES];
  epoch_record_encode(&rec, raw);
  struct block_header like = {.kind = BLOCK_EPOCH,
                              .need = {.mode = DW_ASYNC, .ack = DW_ACK_DURABLE, .durability = DW_DURABILITY_DISK},
                              .wall_ns = cluster_time_last(e), /* nobody may have said yet whether the clock is right */
                              .origin_id = e->node.node_id};
  struct wal_block *block = NULL;
  pthread_mutex_lock(&e->mu); /* a promotion has onlookers */
  int rc = epochs_reserve(&e->epochs, 1);
  pthread_mutex_unlock(&e->mu);
  if (rc == DW_OK) rc = wal_block_create(&like, raw, sizeof raw, 0, &block);
  disk_begin(e, DISK_SYNC);
  if (rc == DW_OK) rc = wal_append(e->wal, &block, 1, rec.epoch, commit_lsn);
  if (rc == DW_NO_SPACE && reserve_borrow(e, &block, 1)) rc = wal_append(e->wal, &block, 1, rec.epoch, commit_lsn);
  if (rc == DW_OK) rc = wal_sync(e->wal, NULL);
  disk_end(e, DISK_SYNC);
  if (rc == DW_OK) {
    pthread_mutex_lock(&e->mu);
    epochs_add(&e->epochs, &rec);
    assert(rec.epoch > e->tenure.epoch);
    e->tenure.epoch = rec.epoch;
    pthread_mutex_unlock(&e->mu);
    history_epoch_begun(e, gap);
  }
  wal_block_unref(block);
  return rc ? dw_fail_prefix(rc, "cannot start epoch %llu", (unsigned long long)rec.epoch) : DW_OK;
}

uint64_t engine_epoch_hash(dw_engine *e, uint64_t epoch) {
  uint64_t hash = 0;
  pthread_mutex_lock(&e->mu);
  for (size_t i = e->epochs.count; i-- > 0 && e->epochs.records[i].epoch >= epoch;)
    if (e->epochs.records[i].epoch == epoch) hash = epoch_record_hash(&e->epochs.records[i]);
  pthread_mutex_unlock(&e->mu);
  return hash;
}

size_t engine_last_epochs(dw_engine *e, struct epoch_record *out, size_t cap) {
  pthread_mutex_lock(&e->mu);
  size_t n = e->epochs.count < cap ? e->epochs.count : cap;
  for (size_t i = 0; i < n; i++) out[i] = e->epochs.records[e->epochs.count - 1 - i];
  pthread_mutex_unlock(&e->mu);
  return n;
}

size_t engine_epochs(dw_engine *e, struct epoch_record *out, size_t cap) {
  pthread_mutex_lock(&e->mu);
  size_t n = e->epochs.count;
  if (n && cap) memcpy(out, e->epochs.records, (n < cap ? n : cap) * sizeof *out);
  pthread_mutex_unlock(&e->mu);
  return n;
}
