/* Finds the erasures that an archive has and its cluster has lost, by a failover or a start from an old copy. */
#ifndef DW_ARCHIVE_LOG_LOST_ERASURES_H
#define DW_ARCHIVE_LOG_LOST_ERASURES_H

#include "dabbawal_erasure.h"
#include "replication/archive/log/archive_erasures.h"
#include "wal/base/status.h"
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

/* Replaces the content of `missing` with the erasures that this node lacks, for lost_erasures_at_start. `names` comes
 * from archive_erasures_list. If it cannot decode one, it sets *unreadable to the reason and goes on. Blocks. Errors:
 * those of the bucket. */
int missing_erasures_read(dw_engine *, struct bucket *, const struct buf *names, struct buf *missing,
                          struct dw_message *unreadable);

/* What a node knows about its own start. */
struct node_start {
  uint64_t opened_epoch; /* the one in which it was opened as the primary, or 0 */
  uint64_t first_epoch;  /* the first one in which it has been the primary since it was opened, or 0 */
  bool is_follower;
  bool is_copy;          /* judge this follower as if its applied data were now promoted with a copy's gap */
  bool may_lack_erasure; /* as withhold_may_lack_erasure says */
  bool is_cold; /* it had had no primary since its start when its promotion began, which may still be running */
  /* It has served its keys before a search. A record that is dated after its start may then be a new one of another
   * copy, and need not mean that this node's clock was slow. */
  bool has_served;
  const struct erasure_set *disputed; /* those that wait for the operator's decision, sorted by id */
};

/* Zero-initialize it, and free `repair`. */
struct lost_at_start {
  struct erasure_repair repair;
  dw_lsn last_lsn;   /* the highest LSN at which one was recorded */
  size_t beyond_log; /* counts others from linked clusters, which are left to the links because the log lacks their
                        start */
  bool by_copy;      /* a copy has lost one. The others belong to linked clusters, which send them again */
  bool is_disputed;  /* one in `repair` may belong to another copy */
  /* The id of one that another running copy of the cluster may have stored, because this node does not know that it was
   * started from a copy; or "". It is not in `repair`. */
  char doubtful[DW_ERASURE_ID_BYTES];
  char by_successor[DW_ERASURE_ID_BYTES]; /* the id of one that a later primary has recorded, or "" */
  char by_failover[DW_ERASURE_ID_BYTES];  /* the id of one that the last failover has lost, or "" */
  /* The id of one that a rollback may have lost although the history does not show that, or "". */
  char suspicious[DW_ERASURE_ID_BYTES];
};
/* Finds those that are still missing, and that a start has lost and not a failover. The promotion of a copy counts as a
 * start. A later start of a copy shows that the failover may have hidden a rollback, so such erasures are disputed.
 * Reads the store and the log, and has their errors. */
int lost_erasures_at_start(dw_engine *, const struct buf *missing, struct node_start, struct lost_at_start *);

#endif
