/* Freezes the clock of a restored cluster, so that keys with a TTL can be inspected and saved before they expire.
 * Reads, commits and the expiry sweep all use the time of the restore target.
 *
 * The store records the frozen time next to its upper bound for block timestamps. The clock is frozen if and only if
 * the two are equal and the log has no later block. The freeze therefore applies to every node that is seeded from this
 * store, and survives restarts and failovers. One commit with the current time (dw_go_on) ends it permanently on all
 * nodes. */
#ifndef DW_ENGINE_CLOCK_TIME_FREEZE_H
#define DW_ENGINE_CLOCK_TIME_FREEZE_H

#include "engine/store/store.h"

/* Reads the store's time bound: no applied block is later. Sets *time_ns to 0 if the store has none. */
int time_freeze_read_bound(struct store *, uint64_t *time_ns);
/* Reads the frozen time from the store, or 0 if the clock is not frozen. The store's value tag must already be
 * loaded. */
int time_freeze_load(struct store *, uint64_t *time_ns);
/* Sets the time bound of a restored store at `pos`, whose commits are no later than time_ns. On input, *frozen says
 * whether the clock may be frozen. On output it says whether it is, which requires that the store has TTLs or
 * reservations. */
int time_freeze_set(struct store *, const struct wal_pos *pos, uint64_t time_ns, bool *frozen);

/* Returns a time that is close to the last applied commit, and not earlier than any applied commit. */
uint64_t engine_time_bound(dw_engine *);

#endif
