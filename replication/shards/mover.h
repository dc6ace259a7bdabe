/* The thread that carries out the planned moves to this shard while this node is the primary, and that deletes the
 * copies which this shard no longer needs. engine/shard/move/move_machine.h makes its decisions. */
#ifndef DW_SHARDS_MOVER_H
#define DW_SHARDS_MOVER_H

#include "engine/shard/shard_map.h"

/* The first registers the service, which has no thread until the cluster is a shard. Errors: DW_NO_MEMORY. */
int shard_mover_create(dw_engine *);
void shard_mover_stop(dw_engine *);    /* waits for the thread */
void shard_mover_destroy(dw_engine *); /* after that; both also after an error */

/* The counters begin at 0 when the node starts. */
struct move_progress {
  const char *stage;          /* static: "idle", "snapshot", "catching-up", "hand-over" or "cleaning" */
  uint64_t keys, bytes;       /* that the current attempt has copied */
  uint64_t source_keys;       /* that its snapshot has looked at, in all slots */
  uint64_t source_keys_total; /* the source's estimate of its keys; 0: unknown */
  uint64_t lag;               /* commits of the source that the attempt has not read yet */
  uint64_t moves, failed_attempts, total_keys, total_bytes, deleted_keys;
  uint64_t last_hold_us;           /* the duration of the last hand-over, for which the source has held writes */
  char error[DW_LINK_ERROR_BYTES]; /* why the plan makes no progress, or empty */
};
void shard_mover_progress(dw_engine *, struct move_progress *); /* any thread */

#endif
