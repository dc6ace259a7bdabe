/* A batch is the part of the log that goes into one store write. Its blocks are read through a cursor, decompressed
 * and validated. Their bodies are written to the store together with the applied position. apply.c decides when.
 *
 * An epoch record is applied with the first commit after it. A node that begins an epoch may die before any write in
 * that epoch. An unapplied record can then be truncated like any other tail, while an applied one would force a node
 * that lacks no data to replace its whole store.
 *
 * On a delayed follower a batch ends before the first block that must wait (delay.h). If the hold is inside a block,
 * the batch ends with a part of that block, and the applied position stays before the block (delay_file.h). */
#ifndef DW_ENGINE_APPLY_APPLY_BATCH_H
#define DW_ENGINE_APPLY_APPLY_BATCH_H

#include "engine/apply/apply_v2.h"
#include "engine/apply/delay.h"
#include "engine/apply/delay_file.h"
#include "engine/core/engine.h"

/* Stack storage for a batch's arrays. Most batches have only one or two blocks. */
#define STACK_BLOCKS 8u
#define STACK_BODIES 64u
struct apply_batch_storage {
  struct wal_block *blocks[STACK_BLOCKS];
  struct buf scratch[STACK_BLOCKS];
  struct store_body bodies[STACK_BODIES];
};

struct apply_batch {
  const struct apply_batch_storage
      *apply_batch_storage; /* the arrays' initial storage; NULL if they start on the heap */
  struct wal_block **blocks;
  struct buf *scratch; /* per block: a buffer for its payload, if that had to be decompressed */
  size_t n, cap;
  struct buf many; /* one buffer for all payloads of a large batch; see decompress_last */
  struct store_body *bodies;
  size_t bodies_n, bodies_cap;
  struct epoch_record *epochs;
  size_t epochs_n, epochs_cap;
  size_t raw_bytes, stored_bytes;
  struct acks_required asked;
  struct v2_summary newer;
  struct wal_pos end;
  uint64_t time;        /* the highest block time, in ns */
  uint64_t upto;        /* new upper bound on block times for the store to record; 0 if the old one still holds */
  uint64_t commit_time; /* the highest time of a block that has commits */
  bool stopped;         /* the delay stopped the batch at `next` */
  struct delay_block next;
  struct delay_part part; /* the part of `next` that is in the batch */
};

/* Frees what only the store write needed. The epochs and the counts remain, and the caller then frees `epochs`. */
void apply_batch_drop_blocks(struct apply_batch *b);
void apply_batch_free(struct apply_batch *b);
/* Collects about `max` bytes of log after `from`, up to LSN `limit`. The cursor must be at `from`. If the batch sets
 * the cluster's value tag, `to` gets the tag at once, before any later data is written or prepared. Returns
 * DW_UNSUPPORTED if the next block needs a newer release. */
int apply_batch_collect(struct wal *w, struct wal_cursor **c, struct apply_batch *b, const struct wal_pos *from,
                        dw_lsn limit, const struct delay *delay, size_t max, struct store *to);
/* Sets b->upto if the batch is later than `upto`, the time bound that the store has recorded. */
void apply_batch_time(struct apply_batch *b, uint64_t upto);
/* Writes the batch atomically. The store's applied position must be the start of the batch. */
int apply_batch_write(struct store *store, const struct apply_batch *b);
/* Builds a table file from the batch. Returns NULL if the batch must be written with apply_batch_write instead. */
struct store_file *apply_batch_make(struct store *store, const struct apply_batch *b);

#endif
