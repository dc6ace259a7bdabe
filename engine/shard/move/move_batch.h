/* What the source of a move sends: log operations (wal/format.h) that are already in the target's form. Pure.
 *
 *   batch := stage features scanned_keys total_keys lag operation*        each number is a varint */
#ifndef DW_ENGINE_SHARD_MOVE_MOVE_BATCH_H
#define DW_ENGINE_SHARD_MOVE_MOVE_BATCH_H

#include "engine/collections/encoding.h"
#include "wal/format.h"

#define MOVE_BATCH_BYTES (256u << 10) /* a batch ends with the key or the commit that exceeds it */
/* The features that the records may need. */
#define MOVE_FEATURES                                                                                                  \
  (BLOCK_FEATURE_COLLECTIONS | BLOCK_FEATURE_STAGED_RESULTS | BLOCK_FEATURE_SPLIT_STRINGS |                            \
   BLOCK_FEATURE_REBUILT_COLLECTIONS | BLOCK_FEATURE_FIELD_TTLS)
/* A copied collection's id has a number from here on. Long writes use lower ones. */
#define MOVED_ID_NUMBERS (1ull << 33)
/* These replace the source's LSNs in counters and reservations, which compare them only with each other. */
enum { MOVED_EARLIER_LSN = 1, MOVED_LSN = 2 };

enum move_stage {
  MOVE_IN_SNAPSHOT,
  MOVE_BEHIND,
  MOVE_CAUGHT_UP, /* the batch has reached the end of the source's log */
  MOVE_COMPLETE   /* the slots are frozen, and this is the last batch */
};

struct move_batch {
  enum move_stage stage;
  uint32_t features;
  uint64_t scanned_keys, total_keys; /* of the snapshot, in all slots; the second is an estimate */
  uint64_t lag;                      /* in commits */
  struct slice operations;           /* borrowed, and not validated */
};

int move_batch_encode(const struct move_batch *, struct buf *out); /* appends; DW_NO_MEMORY */
int move_batch_decode(struct slice, struct move_batch *);          /* DW_CORRUPT */
int move_batch_damaged(void);                                      /* returns that error */

#endif
