/* Applies committed blocks to the store. One thread at a time does so: the thread that holds the apply role.
 * `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_APPLY_APPLY_H
#define DW_ENGINE_APPLY_APPLY_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

/* The limit for one store write. Its writers are answered together, and one memtable of the write buffer
 * (engine/store/write_buffer/front.c) holds several such writes. */
#define APPLY_MAX_BYTES (4u << 20)
/* When no writer waits (at open, and on a follower that is far behind), the limit is memory_plan.replay, which is at
 * most this. See engine/store/rocksdb/bulk.h. */
#define REPLAY_MAX_BYTES (64u << 20)

/* Applies one batch. Requires mu and a free apply role. Releases mu during the store write. */
REQUIRES_MU void apply_step(dw_engine *, struct request_list *done);
/* Waits for the apply role and takes it. Nothing is applied until apply_role_release. Both require mu. */
void apply_role_take(dw_engine *);
void apply_role_release(dw_engine *);

/* Clears the store's error state. Requires mu. */
REQUIRES_MU void apply_works(dw_engine *);
/* Records that the store refused a write, with this thread's error message. Requires mu. */
REQUIRES_MU void apply_refused(dw_engine *, int rc);
/* Records that a follower's log continues with data that this release cannot apply, as this thread's error message
 * describes. Reads continue. Requires mu, except at open. */
void apply_newer_release(dw_engine *);
/* Updates the engine's format and value tag after the store was replaced or upgraded to format 2. */
void format_shown(dw_engine *);

/* Replays the log at open, before other threads use the engine. Stops at `limit`, or after `batches` batches of
 * memory_plan.replay bytes. */
int apply_until(dw_engine *, dw_lsn limit, uint64_t batches);
/* Applies the log from *at to `end` to a store that has no readers yet, and advances *at. Requires the apply role, and
 * mu must not be held. Returns DW_CLOSED if the engine closes or its log is about to be replaced. */
int apply_to_new_store(dw_engine *, struct store *, struct wal_pos *at, const struct wal_pos *end);

#endif
