/* Internal engine state that tests wait for or check. The product does not use this header. */
#ifndef DW_ENGINE_CORE_TESTING_H
#define DW_ENGINE_CORE_TESTING_H

#include "engine/core/engine.h"

struct engine_test_state {
  unsigned moved_waiters;  /* threads that wait in pipeline_wait_moved */
  unsigned syncers;        /* threads that keep the log from being replaced */
  bool maint_busy;         /* the maintenance job is running */
  bool known_save_pending; /* DIR/KNOWN is out of date, and the engine has not tried to write it since it opened */
  dw_lsn pin_lsn;          /* the last value given to engine_pin_log */
};

/* Takes the engine's mutex, so do not call it from a replication hook. */
struct engine_test_state engine_test_state(dw_engine *);

#endif
