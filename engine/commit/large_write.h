/* Prepares a large write in the writer's own thread, so that the log leader does not have to. */
#ifndef DW_COMMIT_LARGE_WRITE_H
#define DW_COMMIT_LARGE_WRITE_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

#define WRITE_AHEAD_BYTES ((size_t)256 << 10)

/* Call this without the engine's mutex, before queueing a request whose body has at least WRITE_AHEAD_BYTES. */
void write_ahead(dw_engine *, struct write_request *);

#endif
