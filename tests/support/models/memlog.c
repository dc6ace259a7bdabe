#include "tests/support/models/memlog.h"

#include <assert.h>
#include <stdlib.h>

#include "dabbawal.h"
#include "tests/support/faults/fault_pause.h"

const struct block_need sim_async = {.mode = DW_ASYNC, .ack = DW_ACK_DURABLE, .durability = DW_DURABILITY_OS};
const struct block_need sim_durable = {
    .mode = DW_SYNC, .ack = DW_ACK_DURABLE, .durability = DW_DURABILITY_DISK, .acks = 1};
const struct block_need sim_received = {
    .mode = DW_SYNC, .ack = DW_ACK_RECEIVED, .durability = DW_DURABILITY_DISK, .acks = 1};
const struct block_need sim_applied = {
    .mode = DW_SYNC, .ack = DW_ACK_APPLIED, .durability = DW_DURABILITY_DISK, .acks = 1};

const struct block_need sim_regional = {
    .mode = DW_SYNC, .ack = DW_ACK_DURABLE, .durability = DW_DURABILITY_DISK, .acks = 1, .regions = 1};

struct hash128 sim_id(uint64_t n) {
  struct hash128 h = {{0}};
  put_u64(h.b, n);
  h.b[15] = 0xab;
  return h;
}

void memlog_init(struct memlog *l, const struct hash128 *cluster, const struct wal_pos *base) {
  *l = (struct memlog){.cluster = *cluster};
  l->base = base ? *base : wal_genesis(cluster);
  l->end = l->base;
}

void memlog_free(struct memlog *l) {
  for (size_t i = l->first; i < l->n; i++) wal_block_unref(l->blocks[i]);
  free(l->blocks);
  free(l->bounds);
  *l = (struct memlog){0};
}

void memlog_add(struct memlog *l, struct wal_block *b) {
  if (l->n == l->cap) {
    own_begin();
    l->cap = l->cap ? 2 * l->cap : 64;
    l->blocks = realloc(l->blocks, l->cap * sizeof *l->blocks);
    l->bounds = realloc(l->bounds, l->cap * sizeof *l->bounds);
    own_end();
    assert(l->blocks && l->bounds);
  }
  l->bounds[l->n] = l->end;
  l->blocks[l->n++] = b;
  l->end = (struct wal_pos){block_last_lsn(&b->h), b->h.epoch, b->h.chain};
}

void memlog_write(struct memlog *l, uint64_t epoch, uint32_t commits, size_t bytes, struct block_need need,
                  uint64_t salt, dw_lsn commit_lsn) {
  own_begin();
  uint8_t *raw = malloc(bytes + 16);
  salt *= 0xbf58476d1ce4e5b9ull; /* near salts, far payloads */
  for (size_t i = 0; i < bytes + 16; i++) raw[i] = (uint8_t)((salt += 0x9e3779b97f4a7c15ull) >> 40);
  struct block_header like = {.version = need.regions ? 2 : WAL_BLOCK_PLAIN,
                              .kind = commits ? BLOCK_COMMITS : BLOCK_EPOCH,
                              .need = need,
                              .commit_count = commits,
                              .origin_id = 1};
  struct wal_block *b;
  int rc = wal_block_create(&like, raw, bytes + 16, 0, &b);
  assert(rc == DW_OK);
  (void)rc;
  free(raw);
  b->h.epoch = epoch;
  b->h.first_lsn = l->end.lsn + 1;
  b->h.commit_lsn = commit_lsn;
  block_header_seal(&b->h, &l->end.chain, b->bytes);
  memlog_add(l, b);
  own_end();
}

struct wal_pos memlog_bound(const struct memlog *l, size_t i) {
  return i < l->n ? l->bounds[i] : l->end;
}

int memlog_index(const struct memlog *l, const struct wal_pos *p, size_t *at) {
  for (size_t i = l->first; i <= l->n; i++) {
    struct wal_pos b = memlog_bound(l, i);
    if (b.lsn == p->lsn && hash128_eq(&b.chain, &p->chain)) {
      *at = i;
      return DW_OK;
    }
  }
  struct wal_pos oldest = memlog_bound(l, l->first);
  return wal_pos_before(p, &oldest) ? DW_NOT_FOUND : DW_DIVERGED;
}

int memlog_find(void *ctx, const struct wal_pos *p) {
  size_t i;
  return memlog_index(ctx, p, &i);
}

int memlog_at_most(void *ctx, uint64_t epoch, dw_lsn lsn, struct wal_pos *out) {
  const struct memlog *l = ctx;
  for (size_t i = l->n + 1; i-- > l->first;) {
    *out = memlog_bound(l, i);
    if (out->epoch <= epoch && out->lsn <= lsn) return DW_OK;
  }
  return DW_NOT_FOUND;
}

void memlog_truncate(struct memlog *l, size_t i) {
  l->end = memlog_bound(l, i);
  while (l->n > i) wal_block_unref(l->blocks[--l->n]);
}

void memlog_trim(struct memlog *l, size_t first) {
  for (; l->first < first; l->first++) wal_block_unref(l->blocks[l->first]);
}
