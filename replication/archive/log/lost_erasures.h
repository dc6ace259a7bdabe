/* Finds the erasures that an archive has and its cluster has lost, by a failover or a start from an old copy. */
#ifndef DW_ARCHIVE_LOG_LOST_ERASURES_H
#define DW_ARCHIVE_LOG_LOST_ERASURES_H

#include "dabbawal_erasure.h"
#include "replication/archive/log/archive_erasures.h"
#include "wal/format.h"

#define LOST_ERASURES_MAX 1000u

struct lost_erasure {
  struct hash128 id;
  uint64_t requested_ms; /* 0 if the record cannot be read */
  bool maybe_repeated;   /* a later erasure may have the same name, but their hashes cannot be compared */
};

/* Adds a struct lost_erasure for each one that was not repeated, up to LOST_ERASURES_MAX. Blocks. Errors: those of the
 * bucket and of a strong read, and DW_TIMEOUT after `deadline_ns`. */
int lost_erasures_find(dw_engine *, struct bucket *, const struct hash128 *cluster, uint64_t deadline_ns,
                       struct buf *lost);

/* Zero-initialize it, and free set.bytes. */
struct lost_at_start {
  struct erasure_set set;
  struct epoch_record start; /* the earliest one that has lost an erasure of the set */
  dw_lsn last_lsn;           /* the highest LSN at which one was recorded */
  bool any_own;              /* one was requested in this cluster */
  bool by_successor;         /* one was recorded by a later primary */
  /* The id of one that another running copy of the cluster may have stored, because this node does not know that it was
   * started from a copy; or "". It is not in `set`. */
  char doubtful[DW_ERASURE_ID_BYTES];
};
/* For a primary. Finds those that a start has lost, and not a failover. Blocks. Errors: those of the bucket. */
int lost_erasures_at_start(dw_engine *, struct bucket *, const struct hash128 *cluster, struct lost_at_start *);

#endif
