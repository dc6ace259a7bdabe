/* Moves write requests from the queue to their answers, and wakes the threads that have work to do.
 *
 * All functions require the engine's mutex `mu` (core/internal.h) unless their comment says otherwise. A `done` list
 * collects answered requests. The caller passes it to pipeline_wake after releasing mu. */
#ifndef DW_ENGINE_COMMIT_PIPELINE_H
#define DW_ENGINE_COMMIT_PIPELINE_H

#include "engine/commit/request.h"
#include "engine/core/engine.h"

#define UNAPPLIED_MAX_BYTES (256u << 20) /* of log on disk; memory_plan.h has the limits on memory */

/* Returns the memory of the writes that are queued, logged but not answered, or waiting for a callback. Requires mu. */
REQUIRES_MU size_t pipeline_memory(const dw_engine *);

/* Set up and release the request lists and the commit gate, while no other thread uses the engine. */
void pipeline_init(dw_engine *);
void pipeline_destroy(dw_engine *);

/* Answers one request. */
REQUIRES_MU void pipeline_finish(dw_engine *, struct write_request *, int rc, struct request_list *done);
/* Answers all requests that are applied and have their acknowledgements. */
REQUIRES_MU void pipeline_complete(dw_engine *, struct request_list *done);
/* Like pipeline_complete, after a store write. Also updates the group size estimate (group_hold.h). */
REQUIRES_MU void pipeline_applied(dw_engine *, struct request_list *done);
/* Answers a conditional write that logs nothing. */
REQUIRES_MU void pipeline_decided(dw_engine *, struct write_request *, struct request_list *done);
REQUIRES_MU void pipeline_fail_all(dw_engine *, int rc, const char *why, struct request_list *done);
/* Stops the engine after the log or the store has failed. Uses this thread's error message. */
REQUIRES_MU void engine_stop(dw_engine *, int rc, struct request_list *done);

/* Advances the commit gate, logs its events and calls the replication hooks. */
REQUIRES_MU void pipeline_advance(dw_engine *);
/* Records which acknowledgements a newly logged block waits for. */
REQUIRES_MU void pipeline_await(dw_engine *, const struct block_header *);

/* Returns true if dw_write_async has to wait for space in the queue. */
REQUIRES_MU bool pipeline_full(const dw_engine *);
/* Wakes the threads that wait for space in the queue. */
REQUIRES_MU void pipeline_wake_queuers(dw_engine *);
/* Pauses or resumes logging. Eviction uses this when it cannot keep up with writes. */
REQUIRES_MU void pipeline_throttle(dw_engine *, bool paused);

REQUIRES_MU bool pipeline_can_log(const dw_engine *);
REQUIRES_MU bool pipeline_can_apply(const dw_engine *);
/* Wakes a thread for each free role that has work. */
REQUIRES_MU void pipeline_kick(dw_engine *);
/* Like pipeline_kick, but returns the thread that should apply. Pass it to engine_wake after releasing mu. */
REQUIRES_MU struct sleeper pipeline_call(dw_engine *);
/* Waits for the log role and takes it ahead of all writers. Nothing is logged until log_role_release. */
REQUIRES_MU void log_role_take(dw_engine *);
REQUIRES_MU void log_role_release(dw_engine *);

/* Wakes readers, dw_wait and all other callers of pipeline_wait_moved. */
REQUIRES_MU void pipeline_moved(dw_engine *);
/* Waits for pipeline_moved. Returns false at the monotonic time until_ns; UINT64_MAX means no limit. */
REQUIRES_MU bool pipeline_wait_moved(dw_engine *, uint64_t until_ns);
/* Wakes the writers of answered requests. Call it without mu. */
WITHOUT_MU void pipeline_wake(struct request_list *done);

/* Runs the callbacks of answered asynchronous requests, and releases mu meanwhile. For background threads. */
REQUIRES_MU void pipeline_deliver(dw_engine *);
/* Like pipeline_deliver, but only for the requests that are already answered. For a thread that has other work. */
REQUIRES_MU void pipeline_deliver_once(dw_engine *);
/* Returns true if this thread is running a callback. Does not need mu. */
bool pipeline_in_callback(void);

#endif
