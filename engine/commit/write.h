/* Admission and timeouts of writes. `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_COMMIT_WRITE_H
#define DW_ENGINE_COMMIT_WRITE_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

/* Returns DW_NOT_ENOUGH_FOLLOWERS with its message. Requires mu. */
REQUIRES_MU int write_refuse_few(const dw_engine *, const struct block_need *);
/* Checks a write after the lease has expired. Returns DW_OK if the write waits for enough followers, because followers
 * acknowledge only one primary. Otherwise returns DW_FENCED. Requires mu. */
REQUIRES_MU int write_refuse_past_lease(const dw_engine *, const struct block_need *);
/* Gives an asynchronous request that bypasses the queue its requirements and its deadline. It must then be answered,
 * with the returned error if there is one. Requires mu. */
REQUIRES_MU int write_accept(dw_engine *, const dw_write_options *, struct write_request *);
/* Replaces the need of a taken request, and repeats the checks that it passed before the queue. Requires mu. */
REQUIRES_MU int write_change_need(dw_engine *, struct write_request *, const struct block_need *);
/* Answers the asynchronous requests that have timed out. Requires mu. */
REQUIRES_MU void write_time_outs(dw_engine *, uint64_t now_ns, struct request_list *done);
/* Returns the user id to record with a write that this thread submits now (write_user.h). */
uint32_t write_user(dw_engine *);

/* Works like dw_wait, but also after dw_stop. Only for the thread that closes the engine. */
int write_wait_at_close(dw_engine *, dw_lsn, const dw_write_options *);

/* For callers that must not block and therefore pace their writers themselves. Valid until the engine is closed. */
struct pacing *engine_pacing(dw_engine *);

#endif
