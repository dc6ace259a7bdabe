/* The end of a primary's lease. `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_ROLE_LEASE_END_H
#define DW_ENGINE_ROLE_LEASE_END_H

#include "engine/core/engine.h"

/* Returns true once writes must be acknowledged by followers or refused. Requires mu. */
REQUIRES_MU bool lease_writes_over(dw_engine *);
/* Checks that an idle primary's disk still responds. For the maintenance job, without mu. */
void lease_touch_disk(dw_engine *);
/* Returns when that check is due, or UINT64_MAX if it is not needed. For the maintenance job, with mu. */
uint64_t lease_next_touch(const dw_engine *);

#endif
