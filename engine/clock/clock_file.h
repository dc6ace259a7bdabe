/* Saves this node's estimate of the primary's clock, so that a follower that restarts without a primary does not show
 * expired keys again.
 *
 * The record pairs the estimate with this machine's monotonic and wall clocks. Both keep running while the process is
 * down, so the record needs rewriting only when the estimate jumps. After a reboot, only the saved time itself is used.
 * The record is stored in DIR/LOCK and is not synced. If it is missing, damaged or old, the follower continues from an
 * earlier time. All times are in ns. */
#ifndef DW_ENGINE_CLOCK_CLOCK_FILE_H
#define DW_ENGINE_CLOCK_CLOCK_FILE_H

#include <stdbool.h>

#include "dabbawal.h"

struct saved_clock {
  uint64_t time, mono, wall; /* `time` is 0 if nothing was saved */
};

/* Returns the earliest time that the primary's clock can show now. Valid only during the boot in which the record
 * was saved. Adds the smaller of the two local intervals, so that neither a wall clock that jumped ahead nor a
 * container's shifted monotonic clock makes a key expire early. */
uint64_t clock_file_time(const struct saved_clock *, uint64_t mono, uint64_t wall);

/* Loads the saved time. Call it while the engine opens, once the node's role is known. */
void clock_file_load(dw_engine *);
/* Saves the estimate if it has jumped, or if `closing` is true. Call it from the maintenance job, or with `closing`
 * after that job has stopped. The next call retries a failed write. */
void clock_file_save(dw_engine *, bool closing);

#endif
