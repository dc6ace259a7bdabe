/* Replaces a store that no longer accepts writes. The functions require the engine's mutex, except at open and close.
 */
#ifndef DW_ENGINE_LIFECYCLE_STORE_REOPEN_H
#define DW_ENGINE_LIFECYCLE_STORE_REOPEN_H

#include "engine/core/engine.h"

/* Allocates the module's state, which the engine releases with free. Returns DW_NO_MEMORY on failure. */
int reopen_create(dw_engine *);
/* At close, after the store is closed: gives a reopened store's directory its usual name. */
void reopen_close(dw_engine *);

/* Reports the store's first refusal after a successful write. */
void reopen_refused(dw_engine *);
/* Reports that the store accepts writes again. */
void reopen_works(dw_engine *);
/* Reports that a bootstrap has replaced the store. */
void reopen_reset(dw_engine *);
/* Ends the pause before the next attempt. */
void reopen_skip_pause(dw_engine *);
/* Reopens a store that works, which drops its caches and old metadata. A request (`begin`) stands until a reopen has
 * succeeded, and each call makes at most one attempt. Returns true while it stands. Call it without the mutex. */
bool reopen_on_request(dw_engine *, bool begin);
/* Returns the position beyond which the log must not be trimmed, or NULL if a reopen does not need the log. */
const struct wal_pos *reopen_keeps_log(const dw_engine *);

bool reopen_due(dw_engine *);
/* Makes one attempt, after reopen_due has returned true. Releases the mutex and blocks for as long as replay takes. */
REQUIRES_MU void reopen_step(dw_engine *);

#endif
