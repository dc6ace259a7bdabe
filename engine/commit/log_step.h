/* Group commit: turns queued requests into log blocks. `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_COMMIT_LOG_STEP_H
#define DW_ENGINE_COMMIT_LOG_STEP_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

#define GROUP_MAX_BYTES (4u << 20)
#define GROUP_MAX_COUNT 4096u

/* Logs one group. Requires mu and a free log role, and releases mu during I/O. `in_call` is true in a writer's own
 * call, which dw_close waits for. */
REQUIRES_MU void log_step(dw_engine *, bool in_call, struct request_list *done);

/* Gives a request of the current group another need. Returns the error that the request must get, if any. Requires the
 * log role; call it without mu. The caller then asks log_fits_woken whether the group has room. */
WITHOUT_MU int log_change_need(dw_engine *, struct write_request *, const struct block_need *);

/* Builds one block from `commits` consecutive requests. The caller fills in the acknowledgement policy later. Call it
 * without mu. */
WITHOUT_MU int log_build(dw_engine *, const struct write_request *first, uint32_t commits, struct wal_block **out);
/* Like log_build, from an encoded payload (wal/format.h) that is laid out in `memory` as wal_block_take requires. */
int log_block(dw_engine *, uint8_t *memory, size_t n, uint32_t commits, struct wal_block **out);

/* The maximum size of what precedes a commit's body, not counting the extension. */
#define COMMIT_HEAD_BYTES 14u
/* Encodes the head of a commit that has no extension. Returns its length. */
size_t commit_head(uint8_t out[COMMIT_HEAD_BYTES], uint32_t ops, uint32_t body_bytes);
uint8_t *log_put_commit(uint8_t *out, const struct write_request *); /* encodes the whole commit; returns its end */

#endif
