/* The engine's background jobs. `mu` is the engine's mutex (internal.h). */
#ifndef DW_ENGINE_CORE_BACKGROUND_H
#define DW_ENGINE_CORE_BACKGROUND_H

#include "engine/core/engine.h"

int background_start(dw_engine *);
void background_stop(dw_engine *);

/* Samples the commit path for commit_watchdog.h. Requires mu. */
REQUIRES_MU struct commit_stall background_check_stall(dw_engine *);

/* Wakes the log job, for queued requests that no writer thread will log. Requires mu. */
REQUIRES_MU void background_log(dw_engine *);
/* Chooses the job that will log the queued asynchronous requests. Returns a condition variable to signal, or NULL, as
 * background_apply_soon does. Requires mu. */
REQUIRES_MU pthread_cond_t *background_log_soon(dw_engine *);
/* Wakes the apply job, to apply commits, run callbacks or reopen the store. Requires mu. */
REQUIRES_MU void background_apply(dw_engine *);
/* Like background_apply, but if the job's thread is waiting, returns its condition variable. The caller signals it
 * after releasing mu, so that the thread does not block on mu at once. Returns NULL if there is nothing to signal. */
pthread_cond_t *background_apply_soon(dw_engine *);
/* Wakes the scrub job, because the log is damaged or was replaced. Any thread may call it. */
void background_scrub(dw_engine *);

/* Runs one round of maintenance: syncs, prepares and trims the log, and flushes the store. Call it without mu.
 * `has_log` tells whether the engine had a log when the caller last held mu. */
WITHOUT_MU void background_maintain(dw_engine *, bool has_log);

#endif
