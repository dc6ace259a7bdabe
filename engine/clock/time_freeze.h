/* The time of a restored cluster stands still, so that what had a deadline at the restored moment can be looked at, and
 * saved, before it is gone. Reads, commits and the search for what has ended all go by that moment.
 *
 * The store notes it, beside the time that none of its blocks is later than. Time stands if and only if the two are equal
 * and the log has no later block either. So it holds on every node that gets its data from there, over restarts and
 * failovers; and one commit with the present time (dw_go_on) ends it everywhere, for good.
 */
#ifndef DW_STANDING_H
#define DW_STANDING_H

#include "engine/store/store.h"

/* No block that the store has applied is later. 0: it does not say. */
int standing_store_time(struct store *, uint64_t *time_ns);
/* The time at which it stands, as far as the store can tell; 0: it goes on. Its value tag has been found. */
int standing_load(struct store *, uint64_t *time_ns);
/* For a restored store at `pos`, whose commits are no later than time_ns: makes that its time. *stands is in: it may, and
 * out: it does, for there are deadlines or reservations. */
int standing_set(struct store *, const struct wal_pos *pos, uint64_t time_ns, bool *stands);

/* No commit that this engine has applied is later; close to the time of the last one. */
uint64_t engine_time_bound(dw_engine *);

#endif
