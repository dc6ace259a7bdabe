/* Prepares a large write in the writer's own thread, so that the log leader does not have to. */
#ifndef DW_ENGINE_COMMIT_SUBMIT_LARGE_WRITE_H
#define DW_ENGINE_COMMIT_SUBMIT_LARGE_WRITE_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

#define LARGE_WRITE_BYTES ((size_t)256 << 10)

/* Call this without the engine's mutex, before queueing a request whose body has at least LARGE_WRITE_BYTES. */
void large_write_prepare(dw_engine *, struct write_request *);

#endif
