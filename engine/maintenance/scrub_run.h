/* The scrub job, which checks old log segments and repairs them from peers. `mu` is the engine's mutex
 * (core/internal.h). */
#ifndef DW_ENGINE_MAINTENANCE_SCRUB_RUN_H
#define DW_ENGINE_MAINTENANCE_SCRUB_RUN_H

#include "engine/core/engine.h"

/* Allocates the job's state, which the engine releases with free after scrub_drop. Returns DW_NO_MEMORY on failure. */
int scrub_create(dw_engine *);
/* Sets the job's pace from the live options. */
void scrub_init(dw_engine *);

/* The thread pool's job. */
void scrub_run(void *engine);
/* Does one small step of checking or repairing. Call it without mu. */
WITHOUT_MU void scrub_step(dw_engine *);
/* Forgets the log before it is replaced or closed. Requires mu, except at close. No step may be running. */
void scrub_drop(dw_engine *);

/* Fills in the scrub fields of the status. Requires mu. */
REQUIRES_MU void scrub_status(const dw_engine *, dw_status *);
/* Returns the result of scrub_given_up (scrub.h) for the current damage. Requires mu. */
REQUIRES_MU dw_lsn scrub_lost_lsn(const dw_engine *);

/* These count and log damage and repairs, also those at open. Call them without mu. */
void scrub_count(dw_engine *, uint64_t found, uint64_t repaired, uint64_t blocks);
void scrub_log_damage(dw_engine *, const struct wal_damage *);
void scrub_log_repair(dw_engine *, const struct wal_damage *, const struct repair_result *);

#endif
