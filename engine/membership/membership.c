/* Finds the newest membership record in the store and the log. See membership.h and membership_state.h. */
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/membership/membership_state.h"
#include "wal/base/status.h"

static const uint8_t record_key[] = {NS_MEMBERS, 'r', 'e', 'c', 'o', 'r', 'd'};
_Static_assert(sizeof record_key == sizeof MEMBERSHIP_RECORD_KEY, "the key must match MEMBERSHIP_RECORD_KEY");

static int decode_commit(const struct wal_commit *c, struct member_record *out) {
  struct wal_op op;
  size_t at = 0;
  while (body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK)
    if (op.type == OP_PUT && op.klen == sizeof record_key && memcmp(op.key, record_key, op.klen) == 0)
      return member_record_decode(op.val, op.vlen, out);
  return dw_fail(DW_CORRUPT, "a log block is marked as a membership change, but contains no membership record");
}

int membership_of_block(const struct wal_block *b, struct member_record *out) {
  struct buf scratch = {0};
  struct wal_commit commit;
  const uint8_t *raw = NULL;
  size_t n = 0, at = 0;
  if (b->h.commit_count != 1) return dw_fail(DW_CORRUPT, "a membership change must be the only commit in its block");
  int rc = wal_block_raw(b, &scratch, &raw, &n);
  if (rc == DW_OK) rc = payload_next_commit(raw, n, &at, &commit);
  if (rc == DW_OK) rc = decode_commit(&commit, out);
  buf_free(&scratch);
  return rc == DW_NOT_FOUND ? dw_fail(DW_CORRUPT, "the log block of a membership change is empty") : rc;
}

/* Moves `found` to *out, or frees it after an error or if it belongs to another cluster. Returns rc. */
static int keep(int rc, const struct hash128 *cluster_id, struct logged_record found, struct logged_record *out) {
  if (rc || !hash128_eq(&found.record->cluster_id, cluster_id)) {
    free(found.record);
    return rc;
  }
  free(out->record);
  *out = found;
  return DW_OK;
}

int membership_find_in(const struct hash128 *cluster_id, struct wal_block *const *blocks, size_t n,
                       struct logged_record *out) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    if (!block_has_membership(&blocks[i]->h)) continue;
    const struct logged_record found = {malloc(sizeof *found.record), blocks[i]->h.first_lsn};
    if (!found.record) return dw_fail_nomem(sizeof *found.record);
    rc = keep(membership_of_block(blocks[i], found.record), cluster_id, found, out);
  }
  return rc;
}

static int see_record(void *arg, const char *val, size_t n) {
  struct logged_record *found = arg;
  found->record = malloc(sizeof *found->record);
  return found->record ? member_record_decode(val, n, found->record) : dw_fail_nomem(sizeof *found->record);
}

static int find_in_log(const struct hash128 *cluster_id, struct wal *wal, const struct wal_pos *from, dw_lsn upto,
                       struct logged_record *out) {
  struct wal_cursor *cursor;
  struct wal_block *block;
  int rc = wal_cursor_open(wal, from, &cursor);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  while (rc == DW_OK && (rc = wal_cursor_next(cursor, upto, &block)) == DW_OK) {
    rc = membership_find_in(cluster_id, &block, 1, out);
    wal_block_unref(block);
  }
  wal_cursor_close(cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int membership_find(const struct hash128 *cluster_id, struct store *store, struct wal *wal, const struct wal_pos *from,
                    dw_lsn upto, struct logged_record *out) {
  struct logged_record stored = {0};
  int rc = store->ops->look(store, record_key, sizeof record_key, see_record, &stored);
  rc = keep(rc, cluster_id, stored, out);
  if (rc && rc != DW_NOT_FOUND) return rc;
  return wal ? find_in_log(cluster_id, wal, from, upto, out) : DW_OK;
}

static uint64_t priority_in(const dw_engine *e, const struct member_record *r) {
  const struct member_entry *self = member_record_find(r, e->node.node_id, &e->node.incarnation);
  if (!self || self->state != DW_MEMBER_VOTER) return 1;
  return self->priority_set ? self->priority + 1ull : 0;
}

void membership_swap(dw_engine *e, struct logged_record *other) {
  struct membership_state *m = &e->membership;
  const struct logged_record before = m->newest;
  const struct member_record *r = other->record;
  m->newest = *other;
  *other = before;
  if (!r && !before.record) return;
  atomic_store(&m->voters, r ? member_record_count(r, DW_MEMBER_VOTER) : 0);
  atomic_store(&m->acks, r ? r->acks : e->opt.acks);
  atomic_store(&m->priority, r ? priority_in(e, r) : 0);
  atomic_fetch_add(&m->changes, 1);
  if (e->rops && e->rops->membership_changed) e->rops->membership_changed(e->rctx);
}

int membership_open(dw_engine *e, bool in_log) {
  struct logged_record found = {0};
  const int rc =
      membership_find(&e->node.cluster_id, e->store->store, in_log ? e->wal : NULL, &e->applied, UINT64_MAX, &found);
  if (rc == DW_OK) membership_swap(e, &found);
  free(found.record);
  return rc;
}

void membership_free(dw_engine *e) {
  free(e->membership.newest.record);
  free(e->membership.proposed);
}

uint64_t engine_membership_changes(dw_engine *e) {
  return atomic_load(&e->membership.changes);
}

uint32_t engine_voters(const dw_engine *e) {
  return atomic_load(&e->membership.voters);
}

bool engine_clustered(const dw_engine *e) {
  return e->opt.peers || engine_voters(e);
}

uint32_t engine_default_acks(const dw_engine *e) {
  return atomic_load(&e->membership.acks);
}

uint32_t engine_priority(const dw_engine *e) {
  if (atomic_load(&e->membership.removed) || atomic_load(&e->encryption.locked_out)) return 0;
  const uint64_t priority = atomic_load(&e->membership.priority);
  return priority ? (uint32_t)(priority - 1) : e->tuned.priority;
}

bool engine_membership_get(dw_engine *e, struct member_record *out, dw_lsn *lsn) {
  pthread_mutex_lock(&e->mu);
  const struct logged_record newest = e->membership.newest;
  if (newest.record) *out = *newest.record;
  *lsn = newest.lsn;
  pthread_mutex_unlock(&e->mu);
  return newest.record != NULL;
}

bool engine_membership_committed(dw_engine *e, dw_lsn lsn) {
  pthread_mutex_lock(&e->mu);
  const bool committed = e->gate.commit >= lsn;
  pthread_mutex_unlock(&e->mu);
  return committed;
}
