/* Cluster time: the timestamps of log blocks, and the clock that TTLs use. Any thread may call these functions.
 * Times are in ns since the Unix epoch unless the name says otherwise. */
#ifndef DW_ENGINE_CLOCK_CLUSTER_TIME_H
#define DW_ENGINE_CLOCK_CLUSTER_TIME_H

#include "engine/core/engine.h"

/* Allocates the clock's state. Returns DW_NO_MEMORY on failure. cluster_time_destroy is safe after a failure. */
int cluster_time_create(dw_engine *);
void cluster_time_destroy(dw_engine *);

/* Call this when the node opens as primary or is promoted, before it writes its first block. */
void cluster_time_begin(dw_engine *);
/* Resumes a primary's frozen clock (time_freeze.h). Returns the time at which it was frozen, or 0 if it was not. */
uint64_t cluster_time_resume(dw_engine *);
bool cluster_time_is_frozen(dw_engine *);
/* Returns true if a promotion begins later than all writes of the former primary, by that node's clock. That requires a
 * report of its time since this engine opened. */
bool cluster_time_is_continued(dw_engine *);
/* Call this before a promotion in which the former primary takes no part. Unless a lease stops that node, it may go on
 * writing at later times, so cluster_time_is_continued becomes false. */
void cluster_time_note_takeover(dw_engine *);
/* Reports that the log contains a block with this timestamp. */
void cluster_time_seen(dw_engine *, uint64_t wall_ns);
/* Reports the store's time bound: no block in the store is later than `upto`. */
void cluster_time_set_bound(dw_engine *, uint64_t upto);

/* Implements dw_now_ms. */
uint64_t cluster_time_now_ms(dw_engine *);
/* Like cluster_time_now_ms, but returns 0 in format 1, which has no TTLs. */
uint64_t cluster_time_expiry_ms(dw_engine *);
/* Returns the timestamp of the last block, or 0 if there is none. */
uint64_t cluster_time_last(dw_engine *);
/* Estimates the timestamp of the next block without advancing the clock. */
uint64_t cluster_time_estimate(dw_engine *);
/* Returns how much of a primary's time rests on wall clocks alone: the gap before it began, and later jumps. */
uint64_t cluster_time_skipped_ms(dw_engine *, uint64_t now_ms);
/* Returns a primary's time for a new token or transaction id. It does not advance the clock, so a wrong wall clock that
 * is corrected before the next write leaves no trace. If the clock is frozen, the result varies by up to a minute,
 * because ids with the same time could repeat. */
uint64_t cluster_time_for_id_ms(dw_engine *);
/* Returns a follower's estimate of the primary's clock at the given monotonic time. */
uint64_t cluster_time_of_primary(dw_engine *, uint64_t mono_ns);
/* Returns the timestamp for a block that is written now. */
uint64_t cluster_time_stamp(dw_engine *, uint64_t mono_ns);
/* Describes why a primary's timestamps do not follow its own clock. Writes "" if they do. */
void cluster_time_describe_problem(dw_engine *, char *why, size_t cap);

/* The store keeps an upper bound of its blocks' timestamps, for when the log has no block: after a checkpoint or a
 * power cut. The bound runs this far ahead, so that few writes need to update it. */
#define STORE_TIME_AHEAD_NS 10000000000ull
/* Builds the operation that stores the bound. The operation points into `val`. */
void cluster_time_bound_op(uint64_t upto, uint8_t val[8], struct wal_op *);
/* Reads the bound from the store. Sets *upto to 0 if the store has none. */
int cluster_time_load(dw_engine *, struct store *, uint64_t *upto);

#endif
