/* How many followers must have a commit so that no unforced promotion can lose it, and a wait for them. */
#ifndef DW_ENGINE_COMMIT_FAILOVER_SAFETY_H
#define DW_ENGINE_COMMIT_FAILOVER_SAFETY_H

#include "engine/core/engine.h"

uint32_t failover_safe_copies(dw_engine *);
bool failover_lacks_followers(dw_engine *); /* fewer than that are connected, so a promotion may have happened */

struct awaited_commit {
  dw_lsn lsn;
  uint64_t epoch;  /* in which this node logged it */
  uint32_t copies; /* failover_safe_copies at that time */
};
/* Waits until that many followers have the commit on disk. Unlike write_view_require_failover_safety, this holds up no
 * other write, but readers see the commit before it is safe. A timeout of 0 means the default. Returns DW_TIMEOUT at
 * once if the followers are not connected, and otherwise has the errors of dw_wait. */
int failover_safety_await(dw_engine *, const struct awaited_commit *, uint32_t timeout_ms);

#endif
