/* What a delayed follower keeps over restarts. Byte tables: docs/operations/backup/delayed-follower.md.
 *
 * DIR/DELAY is there while the directory is a delayed follower's, and has its hold. The store has a record, written
 * together with the first commits of a block that is applied in part: its marker still stands before that block, which
 * may be applied over them once more, for all that a log holds are writes that look at nothing. */
#ifndef DW_DELAY_NOTE_H
#define DW_DELAY_NOTE_H

#include "engine/store/store.h"
#include "wal/base/env.h"

#define DELAY_NOTE_NAME "DELAY"
#define DELAY_NOTE_BYTES 40u

struct delay_note {
  uint64_t delay_ms;
  dw_hold hold;
};
void delay_note_encode(const struct delay_note *, uint8_t out[DELAY_NOTE_BYTES]);
int delay_note_decode(const uint8_t *in, size_t n, struct delay_note *); /* DW_CORRUPT, DW_UNSUPPORTED */
int delay_note_load(struct env *, const char *dir, struct delay_note *); /* DW_NOT_FOUND: there is none */
int delay_note_save(struct env *, const char *dir, const struct delay_note *); /* durably; NULL removes it */

#define DELAY_PART_BYTES (16u + WAL_POS_BYTES)
struct delay_part {
  dw_lsn lsn; /* the last commit of it that the store has; 0: no block is applied in part */
  uint64_t time;
  struct wal_pos end; /* of the block */
};
void delay_part_op(const struct delay_part *, uint8_t val[DELAY_PART_BYTES], struct wal_op *);
/* Of a store, or a snapshot, whose marker is at that LSN. */
int delay_part_load(struct store *, dw_lsn marker, struct delay_part *);
int delay_part_of_snapshot(struct store_snap *, dw_lsn marker, struct delay_part *);

#endif
