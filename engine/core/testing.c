/* See testing.h. */
#include "engine/core/testing.h"

#include "engine/core/internal.h"
#include "engine/maintenance/disk_space_internal.h"
#include "engine/role/known_nodes_run.h"

struct engine_test_state engine_test_state(dw_engine *e) {
  engine_lock(e);
  const struct engine_test_state state = {.moved_waiters = e->moved_waiters,
                                          .syncers = e->log_users.syncers,
                                          .maint_busy = e->log_users.maint_busy,
                                          .known_save_pending = known_first_save_pending(e),
                                          .pin_lsn = e->space->pin_lsn};
  engine_unlock(e);
  return state;
}
