/* Decides whether a read may be answered at the consistency level that it asks for. */
#ifndef DW_ENGINE_READ_CONSISTENCY_H
#define DW_ENGINE_READ_CONSISTENCY_H

#include "engine/core/engine.h"

/* Waits until the level is met. After DW_OK, the store is at least as fresh as the options require. */
int read_consistent(dw_engine *, const dw_read_options *);

/* Returns true if the level is known to be met without waiting. */
bool read_holds_now(dw_engine *, const dw_read_options *);
static inline bool read_holds(dw_engine *e, const dw_read_options *ro) {
  return !ro || (ro->consistency == DW_EVENTUAL && !ro->min_lsn && !ro->max_staleness_ms) || read_holds_now(e, ro);
}

#endif
