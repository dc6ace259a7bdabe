/* Lets an event loop submit a burst of asynchronous writes with one wake-up of the engine.
 *
 * Normally the first queued write wakes the log job at once. If CPUs are scarce, that job preempts the submitting
 * thread and logs a group of one or two writes, so nearly every write pays for its own append and thread switches. */
#ifndef DW_ENGINE_COMMIT_SUBMIT_WRITE_BURST_H
#define DW_ENGINE_COMMIT_SUBMIT_WRITE_BURST_H

#include "engine/core/engine.h"

struct write_request;

/* A queue of this size wakes the log job without waiting for the end of the burst, so that logging overlaps with
 * submitting the rest. */
#define BURST_MAX_COUNT 64u
#define BURST_MAX_BYTES 65536u

/* Turns deferred wake-ups on or off for the calling thread. While they are on, the thread must write to one engine
 * only, and must call write_burst_end before it sleeps. Otherwise its writes wait for the engine's next tick. The
 * thread must also limit its own writes in flight, because they are queued even if the queue is full. */
void write_burst_enable(bool);
bool write_burst_enabled(void);
/* Wakes the engine if the calling thread has queued writes since its last call. Call it without the engine's mutex. */
WITHOUT_MU void write_burst_end(dw_engine *);

/* For write.c, after it has queued an asynchronous write: wakes the log job, or defers that. Requires the engine's
 * mutex. */
REQUIRES_MU void write_burst_queued(dw_engine *, const struct write_request *);

#endif
