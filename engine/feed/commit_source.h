/* Takes the applied commits after a position, one at a time, from batches of blocks (log_readers.h). */
#ifndef DW_ENGINE_FEED_COMMIT_SOURCE_H
#define DW_ENGINE_FEED_COMMIT_SOURCE_H

#include "engine/log_readers/log_readers.h"

/* Zero-initialize the struct, and set the first two fields. */
struct commit_source {
  dw_engine *engine;
  dw_position at;     /* after the commit that was taken last */
  dw_dropped dropped; /* set with DW_DIVERGED */
  struct log_reader watch;
  struct log_batch batch;
  /* The commit that was taken last, and its block. They are valid until the next call. */
  struct wal_commit commit;
  const struct block_header *block;
  /* The rest is private. */
  size_t next_block, offset, payload_bytes;
  const uint8_t *payload;
  dw_lsn next_lsn; /* of the commit at `offset` */
  struct buf scratch;
};

/* Takes the next commit of the batch. Returns DW_NOT_FOUND at its end. */
int commit_source_next(struct commit_source *);
/* Reads the next batch. Returns the results of feeds_read. */
int commit_source_read(struct commit_source *);
void commit_source_free(struct commit_source *); /* does not use the engine */

#endif
