/* One store write's worth of the log: blocks are read through a cursor, unpacked and checked, and their bodies go to the
 * store with the marker. For apply.c, which says when.
 *
 * An epoch record is applied with the first commit behind it. Who begins an epoch may die before anybody writes in it;
 * a record that stands alone can be cut like any other unapplied tail, where an applied one would make a node that
 * lacks nothing part with its whole store.
 *
 * A delayed follower's batch ends before the first block that has to wait (delay.h), or with a part of the block in
 * which it is held: then the marker stays before that block (delay_file.h).
 */
#ifndef DW_APPLY_BATCH_H
#define DW_APPLY_BATCH_H

#include "engine/apply/apply_v2.h"
#include "engine/apply/delay.h"
#include "engine/apply/delay_file.h"
#include "engine/core/engine.h"

/* Most batches are a block or two: their lists stand on the stack. */
#define FEW_BLOCKS 8u
#define FEW_BODIES 64u
struct few {
  struct wal_block *blocks[FEW_BLOCKS];
  struct buf scratch[FEW_BLOCKS];
  struct store_body bodies[FEW_BODIES];
};

struct apply_batch {
  const struct few *few; /* where its lists began; NULL: on the heap */
  struct wal_block **blocks;
  struct buf *scratch; /* per block: its decompressed payload, if it was not at hand */
  size_t n, cap;
  struct buf many; /* the same for the blocks of a large batch, one behind the other: see unpack */
  struct store_body *bodies;
  size_t bodies_n, bodies_cap;
  struct epoch_record *epochs;
  size_t epochs_n, epochs_cap;
  size_t raw_bytes, stored_bytes;
  struct acks_asked asked;
  struct newer newer;
  struct wal_pos end;
  uint64_t time;        /* the blocks' highest */
  uint64_t upto;        /* the store is to note that no block's is higher; 0: it knows */
  uint64_t commit_time; /* the highest of those that have commits */
  bool stopped;         /* by the delay, at this block: */
  struct delay_block next;
  struct delay_part part; /* what it has of that one */
};

/* What only the store write needed; the epochs and the counts stay. */
void apply_batch_drop_blocks(struct apply_batch *b);
void apply_batch_free(struct apply_batch *b);
/* Up to about `max` bytes of what follows on `from`, where the cursor stands, in the log; for `to`, which then knows
 * the cluster's value tag: before anything of what comes behind it is written, or made ready. DW_UNSUPPORTED: a newer
 * release has written what comes next. */
int apply_batch_collect(struct wal *w, struct wal_cursor **c, struct apply_batch *b, const struct wal_pos *from,
                        dw_lsn limit, const struct delay *delay, size_t max, struct store *to);
/* upto: what the store notes already. */
void apply_batch_time(struct apply_batch *b, uint64_t upto);
/* The store stands where the batch begins. */
int apply_batch_write(struct store *store, const struct apply_batch *b);
/* NULL: it has to be written the ordinary way. */
struct store_file *apply_batch_make(struct store *store, const struct apply_batch *b);

#endif
