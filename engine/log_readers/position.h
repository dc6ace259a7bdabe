/* The positions of the change feed, and how they relate to a node's history. Pure.
 *
 * An epoch has one writer and uses no LSN twice, so an epoch and an LSN name a commit and all commits before it. A
 * position holds the epoch of the newest commit that its reader has seen, and enough about that epoch to find the
 * divergence point on a node that has never heard of it.
 *
 * The newest commit that the reader has seen is the position's horizon. It is after the position's LSN only if the
 * reader was given elements from a later commit (DW_CHANGE_AHEAD), or was not given values that a later commit erases.
 */
#ifndef DW_ENGINE_LOG_READERS_POSITION_H
#define DW_ENGINE_LOG_READERS_POSITION_H

#include "dabbawal_feed.h"
#include "wal/format.h"

/* The words of dw_position.history. */
enum {
  POSITION_EPOCH_START, /* the last LSN before the epoch */
  POSITION_AHEAD,       /* the distance from the position's LSN to its horizon */
  POSITION_HASHES,      /* 32 bits each of the hashes of the cluster id and of the epoch record */
  POSITION_PARENT       /* the hash of the epoch record of the commit at POSITION_EPOCH_START, or 0 */
};

static inline dw_lsn position_horizon(const dw_position *p) {
  return p->lsn + p->history[POSITION_AHEAD];
}

/* Marks the position of a snapshot that lacks data, so that no feed continues from it. No log reaches this horizon, so
 * older releases deliver nothing from it either. */
static inline void position_mark_incomplete(dw_position *p) {
  p->history[POSITION_AHEAD] = UINT64_MAX - p->lsn;
}

struct log_history {
  struct hash128 cluster;
  const struct epoch_record *epochs; /* oldest first; the oldest ones may be missing */
  size_t count;
  dw_lsn end;   /* of the log */
  bool primary; /* no other node has more of this node's term */
  bool alone;   /* a primary that no other node can replace */
};

/* Makes the position after the commit at `lsn`, which must be in the history. *epoch_end, unless it is NULL, gets the
 * last LSN of that commit's epoch, or UINT64_MAX for the newest epoch. Returns DW_STALE if the epoch is missing. */
int position_at(const struct log_history *, dw_lsn lsn, dw_position *, dw_lsn *epoch_end);

/* Returns:
 *   DW_OK        the log has the position's commits
 *   DW_TIMEOUT   it may get them later
 *   DW_DIVERGED  some were dropped; sets *dropped
 *   DW_STALE     the position is older than the oldest epoch, or is marked as incomplete
 *   DW_INVALID   it is not a position of this cluster */
int position_check(const struct log_history *, const dw_position *, dw_dropped *dropped);

/* Finds the first epoch after *epoch that may have dropped commits, and sets *kept to the last LSN before it, or to
 * 0 if the reader may have seen another history. If such an epoch began without votes, *kept is at most `common`
 * (common_history.h). Returns false if there is none. In both cases, it advances *epoch to the newest one. */
bool history_find_failover(const struct log_history *, uint64_t *epoch, dw_lsn common, dw_lsn *kept);

bool position_is_in_cluster(const dw_position *, const struct hash128 *cluster_id); /* not for the position 0 */
/* Moves past the next commit. `in_epoch` is any position from position_at in that commit's epoch. */
void position_advance(dw_position *, const dw_position *in_epoch);
/* Records that the reader has seen data up to `horizon`, a result of position_at in the same history. */
void position_extend(dw_position *, const dw_position *horizon);

#endif
