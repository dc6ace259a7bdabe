/* The state that a delayed follower keeps across restarts. The byte layouts are in engine/FILES.md.
 *
 * DIR/DELAY exists while the directory belongs to a delayed follower, and stores its hold.
 *
 * When a block is applied in part, a record is written to the store together with the block's first commits. The
 * store's applied position stays before that block. Applying the whole block again later is safe, because logged
 * writes never depend on existing values. */
#ifndef DW_ENGINE_APPLY_DELAY_FILE_H
#define DW_ENGINE_APPLY_DELAY_FILE_H

#include "engine/store/store.h"
#include "wal/base/env.h"

#define DELAY_FILE_NAME "DELAY"
#define DELAY_FILE_BYTES 40u

struct delay_file {
  uint64_t delay_ms;
  dw_hold hold;
};
void delay_file_encode(const struct delay_file *, uint8_t out[DELAY_FILE_BYTES]);
int delay_file_decode(const uint8_t *in, size_t n, struct delay_file *);       /* DW_CORRUPT, DW_UNSUPPORTED */
int delay_file_load(struct env *, const char *dir, struct delay_file *);       /* DW_NOT_FOUND if the file is missing */
int delay_file_save(struct env *, const char *dir, const struct delay_file *); /* durable; NULL removes the file */

#define DELAY_PART_BYTES (16u + WAL_POS_BYTES)
struct delay_part {
  dw_lsn lsn; /* the block's last commit that is in the store; 0 if no block is partly applied */
  uint64_t time;
  struct wal_pos end; /* the end of the block */
};
void delay_part_op(const struct delay_part *, uint8_t val[DELAY_PART_BYTES], struct wal_op *);
/* Read the record from a store or a snapshot whose applied position is at LSN `marker`. */
int delay_part_load(struct store *, dw_lsn marker, struct delay_part *);
int delay_part_of_snapshot(struct store_snap *, dw_lsn marker, struct delay_part *);

#endif
