/* Deletes what a shard has of the slots in SLOT_GARBAGE, and the tokens of a failed attempt. The ordinary cleanup
 * deletes the elements of large collections afterwards. One thread at a time may use the struct. */
#ifndef DW_ENGINE_SHARD_MOVE_GARBAGE_H
#define DW_ENGINE_SHARD_MOVE_GARBAGE_H

#include "engine/commit/batch.h"
#include "engine/shard/shard.h"

/* It starts zeroed. */
struct garbage {
  struct slot_set slots;
  dw_lsn failed_attempt;
  uint64_t epoch;
  dw_batch deletes; /* of the last scan */
  uint64_t keys;    /* among them */
  bool is_done;     /* after these deletes, commit SHARD_CLEANED */
  /* The rest is private. */
  unsigned part;
  struct buf from;
};
void garbage_free(struct garbage *); /* leaves it zeroed */

/* Begins a pass for the applied map. Returns DW_CONFLICT until the primary has applied the log that it has found. */
int garbage_begin(struct garbage *, dw_engine *, const struct shard_map *, uint64_t epoch);
/* Finds the next deletes, in a bounded time. Commit them with conditional_write, the batch `deletes` and
 * garbage_decide. After any error, begin the pass again. */
int garbage_scan(struct garbage *, dw_engine *);
int garbage_decide(void *garbage, struct write_view *, dw_batch *out);

#endif
