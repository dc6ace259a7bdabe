/* See backup_source.h. */
#include "replication/archive/backup/backup_source.h"

#include <stdlib.h>

#include "engine/clock/time_freeze.h"
#include "engine/read/store_checksum.h"
#include "replication/checkpoint/checkpoint_send.h"

struct backup_checkpoint {
  dw_engine *e;
  struct ckpt_out *files;
  struct base base;
  struct buf manifest;
  struct base_chunk at; /* the chunk that was read last; chunks are usually requested in order */
  int (*go_on)(void *);
  void *arg;
};

int backup_checkpoint_where(dw_engine *e, struct hash128 *cluster, struct wal_pos *pos) {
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
  const struct backup_checkpoint *c = arg;
  const int rc = engine_goes_on(c->e);
  return rc ? rc : c->go_on(c->arg);
}

int backup_checkpoint_read(struct backup_checkpoint *c, uint32_t chunk, struct buf *out) {
  out->len = 0;
  if (chunk >= c->base.chunks)
    return dw_fail(DW_INVALID, "the backup requested chunk %u, but the checkpoint has only %u chunks", chunk,
                   c->base.chunks);
  if (chunk < c->at.number) c->at = (struct base_chunk){0};
  while (!c->at.bytes || c->at.number < chunk) base_next_chunk(&c->base, &c->at);
  int rc = buf_reserve(out, c->at.bytes);
  if (rc == DW_OK)
    rc = ckpt_out_read(c->files, c->base.copy.files[c->at.file].name, c->at.offset, out->data, c->at.bytes);
  if (rc == DW_OK) out->len = c->at.bytes;
  return rc;
}

static int hash_chunks(struct backup_checkpoint *c) {
  struct base *b = &c->base;
  struct buf chunk = {0};
  uint64_t count = 0;
  for (uint32_t i = 0; i < b->copy.count; i++) count += base_chunks_of(b->copy.files[i].bytes);
  if (count > BASE_MAX_CHUNKS)
    return dw_fail(DW_UNSUPPORTED, "the checkpoint is too large: a base backup can hold at most 32 TiB");
  b->chunks = (uint32_t)count;
  if (!(b->hashes = calloc(count + 1, sizeof *b->hashes))) return dw_fail_nomem(count * sizeof *b->hashes);
  int rc = DW_OK;
  for (uint32_t i = 0; rc == DW_OK && i < b->chunks; i++) {
    rc = goes_on(c);
    if (rc == DW_OK) rc = backup_checkpoint_read(c, i, &chunk);
    if (rc == DW_OK) b->hashes[i] = hash128(chunk.data, chunk.len);
  }
  buf_free(&chunk);
  return rc;
}

static int describe(struct backup_checkpoint *c) {
  struct base *b = &c->base;
  struct engine_identity id;
  struct store_checksum sum;
  b->time_ns = engine_time_bound(c->e);
  engine_identity(c->e, &id);
  b->set.node_id = id.node_id;
  int rc = ckpt_out_manifest(c->files, &b->copy);
  if (rc == DW_OK) rc = store_checksum_of(engine_env(c->e), ckpt_out_path(c->files), goes_on, c, &sum);
  if (rc) return rc;
  /* The log of a delayed follower is far ahead of its store. */
  if (sum.time_ns && sum.time_ns < b->time_ns) b->time_ns = sum.time_ns;
  b->records = sum.records;
  b->checksum = sum.hash;
  rc = hash_chunks(c);
  return rc ? rc : base_encode(b, &c->manifest);
}

int backup_checkpoint_make(dw_engine *e, int (*go_on)(void *), void *arg, struct backup_checkpoint **out) {
  struct wal_pos pos;
  struct backup_checkpoint *c = calloc(1, sizeof *c);
  if (!c) return dw_fail_nomem(sizeof *c);
  *c = (struct backup_checkpoint){.e = e, .go_on = go_on, .arg = arg};
  int rc = backup_checkpoint_where(e, &c->base.cluster, &pos);
  if (rc == DW_OK) rc = ckpt_out_make(e, false, NULL, &c->files);
  if (rc == DW_OK) rc = describe(c);
  if (rc == DW_OK) {
    *out = c;
    return DW_OK;
  }
  const struct dw_message why = dw_error_keep();
  backup_checkpoint_drop(c);
  return dw_fail_again(rc, &why);
}

void backup_checkpoint_drop(struct backup_checkpoint *c) {
  if (!c) return;
  ckpt_out_drop(c->files);
  base_free(&c->base);
  buf_free(&c->manifest);
  free(c);
}

const struct buf *backup_checkpoint_manifest(const struct backup_checkpoint *c) {
  return &c->manifest;
}
