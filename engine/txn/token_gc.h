/* Removes old idempotency tokens. `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_TXN_TOKEN_GC_H
#define DW_ENGINE_TXN_TOKEN_GC_H

#include "engine/core/engine.h"

/* Allocates the module's state, which the engine releases with free. Returns DW_NO_MEMORY on failure. */
int token_table_create(dw_engine *);
/* Removes the tokens that are too old, if a check is due. Call it without mu. */
void token_table_step(dw_engine *);
/* Returns when the next check is due, or UINT64_MAX if nothing was written since the last one. Requires mu. */
uint64_t token_table_next(const dw_engine *);
void token_table_status(dw_engine *, dw_status *);

#endif
