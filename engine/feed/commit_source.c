/* See commit_source.h. */
#include "engine/feed/commit_source.h"

#include "engine/log_readers/position.h"

int commit_source_next(struct commit_source *s) {
  if (!s->batch.count || s->at.lsn == s->batch.last) return DW_NOT_FOUND;
  do { /* the first block may begin with commits that the reader already has */
    if (s->offset == s->payload_bytes) {
      if (s->next_block == s->batch.count) return dw_fail(DW_CORRUPT, "a log block has fewer commits than it declares");
      const struct wal_block *b = s->batch.blocks[s->next_block++];
      const int rc = wal_block_raw(b, &s->scratch, &s->payload, &s->payload_bytes);
      if (rc) return rc;
      s->block = &b->h;
      s->next_lsn = b->h.first_lsn;
      s->offset = 0;
    }
    const int rc = payload_next_commit(s->payload, s->payload_bytes, &s->offset, &s->commit);
    if (rc) return rc;
  } while (s->next_lsn++ <= s->at.lsn);
  position_advance(&s->at, &s->batch.in_epoch);
  return DW_OK;
}

int commit_source_read(struct commit_source *s) {
  s->next_block = s->offset = s->payload_bytes = 0;
  if (s->scratch.cap > LOG_BATCH_BYTES) buf_free(&s->scratch);
  return log_reader_read(s->engine, &s->watch, &s->at, &s->batch, &s->dropped);
}

void commit_source_free(struct commit_source *s) {
  log_batch_clear(&s->batch);
  buf_free(&s->scratch);
}
