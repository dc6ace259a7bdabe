/* A migration makes the cluster a replica of another system, such as Redis. Only the migration's own writes can change
 * keys, and nothing is expired or evicted, because the source sends its own deletes. Readers do not see expired keys.
 *
 * The cluster stores the migration's state: up to MIGRATION_STATE_BYTES that only the loader interprets. Each commit of
 * the migration replaces the state, on the condition that it still has the expected value. So a loader that starts
 * again, or that finds a new primary, knows exactly which of its writes the cluster has. Any thread may call these
 * functions. */
#ifndef DW_ENGINE_MIGRATION_MIGRATION_H
#define DW_ENGINE_MIGRATION_MIGRATION_H

#include "engine/collections/collection.h"

#define MIGRATION_STATE_BYTES 512u

/* These two block until no failover can lose their commit or, in async mode, until the connected followers have it.
 * They have the errors of dw_write. Both return DW_CONFLICT if
 * the stored state is not `expected`, which is empty before the first migration. migration_begin returns DW_INVALID if
 * the cluster has keys, prepared transactions or merge rules, and DW_UNSUPPORTED until all nodes support it. */
int migration_begin(dw_engine *, const dw_write_options *, struct slice expected, struct slice state);
int migration_end(dw_engine *, const dw_write_options *, struct slice expected, struct slice state);

/* For a decide function, before it reads any key. Makes the write part of the migration, so that it sees expired keys
 * and may change keys. Returns DW_CONFLICT if there is no migration, or if its state is not `expected`. */
int migration_step(struct write_view *, dw_batch *out, struct slice expected, struct slice state);

/* Appends the applied state, which remains after the migration has ended. Has the errors of dw_get, except for
 * DW_NOT_FOUND. */
int migration_read_state(dw_engine *, struct buf *state);
bool migration_is_running(dw_engine *); /* according to this node's log; does not block */

#endif
