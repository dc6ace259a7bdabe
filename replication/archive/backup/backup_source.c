/* See backup_source.h. */
#include "replication/archive/backup/backup_source.h"

#include <stdlib.h>

#include "engine/clock/time_freeze.h"
#include "engine/read/store_checksum.h"
#include "replication/checkpoint/checkpoint_send.h"

struct base_copy {
  dw_engine *e;
  struct ckpt_out *files;
  struct base base;
  struct buf manifest;
  struct base_piece at; /* the chunk that was read last; chunks are usually requested in order */
  int (*go_on)(void *);
  void *arg;
};

int base_copy_where(dw_engine *e, struct hash128 *cluster, struct wal_pos *pos) {
  struct engine_identity id;
  struct engine_positions positions;
  const int rc = engine_refuse_read_only(e);
  if (rc) return rc;
  engine_identity(e, &id);
  if (!id.has_cluster)
    return dw_fail(DW_INVALID, "this node has nothing to back up, because it has not connected to its primary yet");
  engine_positions(e, &positions);
  *cluster = id.cluster_id;
  *pos = positions.applied;
  return DW_OK;
}

static int goes_on(void *arg) {
  const struct base_copy *c = arg;
  const int rc = engine_goes_on(c->e);
  return rc ? rc : c->go_on(c->arg);
}

int base_copy_read(struct base_copy *c, uint32_t piece, struct buf *out) {
  out->len = 0;
  if (piece >= c->base.pieces)
    return dw_fail(DW_INVALID, "chunk %u does not exist: the checkpoint has %u chunks", piece, c->base.pieces);
  if (piece < c->at.number) c->at = (struct base_piece){0};
  while (!c->at.bytes || c->at.number < piece) base_next_piece(&c->base, &c->at);
  int rc = buf_reserve(out, c->at.bytes);
  if (rc == DW_OK)
    rc = ckpt_out_read(c->files, c->base.copy.files[c->at.file].name, c->at.offset, out->data, c->at.bytes);
  if (rc == DW_OK) out->len = c->at.bytes;
  return rc;
}

static int hash_pieces(struct base_copy *c) {
  struct base *b = &c->base;
  struct buf piece = {0};
  uint64_t count = 0;
  for (uint32_t i = 0; i < b->copy.count; i++) count += base_pieces_of(b->copy.files[i].bytes);
  if (count > BASE_MAX_PIECES)
    return dw_fail(DW_UNSUPPORTED, "the checkpoint is too large: a base backup can hold at most 32 TiB");
  b->pieces = (uint32_t)count;
  if (!(b->hashes = calloc(count + 1, sizeof *b->hashes))) return dw_fail_nomem(count * sizeof *b->hashes);
  int rc = DW_OK;
  for (uint32_t i = 0; rc == DW_OK && i < b->pieces; i++) {
    rc = goes_on(c);
    if (rc == DW_OK) rc = base_copy_read(c, i, &piece);
    if (rc == DW_OK) b->hashes[i] = hash128(piece.data, piece.len);
  }
  buf_free(&piece);
  return rc;
}

static int describe(struct base_copy *c) {
  struct base *b = &c->base;
  struct engine_identity id;
  struct store_sum sum;
  b->time_ns = engine_time_bound(c->e);
  engine_identity(c->e, &id);
  b->set.node_id = id.node_id;
  int rc = ckpt_out_manifest(c->files, &b->copy);
  if (rc == DW_OK) rc = store_sum_of(engine_env(c->e), ckpt_out_path(c->files), goes_on, c, &sum);
  if (rc) return rc;
  /* The log of a delayed follower is far ahead of its store. */
  if (sum.time_ns && sum.time_ns < b->time_ns) b->time_ns = sum.time_ns;
  b->records = sum.records;
  b->checksum = sum.hash;
  rc = hash_pieces(c);
  return rc ? rc : base_encode(b, &c->manifest);
}

int base_copy_make(dw_engine *e, int (*go_on)(void *), void *arg, struct base_copy **out) {
  struct wal_pos pos;
  struct base_copy *c = calloc(1, sizeof *c);
  if (!c) return dw_fail_nomem(sizeof *c);
  *c = (struct base_copy){.e = e, .go_on = go_on, .arg = arg};
  int rc = base_copy_where(e, &c->base.cluster, &pos);
  if (rc == DW_OK) rc = ckpt_out_make(e, false, NULL, &c->files);
  if (rc == DW_OK) rc = describe(c);
  if (rc == DW_OK) {
    *out = c;
    return DW_OK;
  }
  const struct dw_message why = dw_error_keep();
  base_copy_drop(c);
  return dw_fail_again(rc, &why);
}

void base_copy_drop(struct base_copy *c) {
  if (!c) return;
  ckpt_out_drop(c->files);
  base_free(&c->base);
  buf_free(&c->manifest);
  free(c);
}

const struct buf *base_copy_manifest(const struct base_copy *c) {
  return &c->manifest;
}
