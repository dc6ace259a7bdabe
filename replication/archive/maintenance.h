/* What is done for an archive besides putting log into it, in rounds: every node looks for gaps and losses (loss_detect.h) and tells its engine, and
 * the one whose turn it is merges (merge.h) and makes a base where the newest commits could not be restored: in a new
 * archive, behind a gap or an object that is lost, or because the last base was left behind by a failover. For one thread. */
#ifndef DW_ARCHIVE_KEEPER_H
#define DW_ARCHIVE_KEEPER_H

#include "engine/maintenance/archive_hooks.h"
#include "replication/archive/backup/backup_list.h"
#include "replication/archive/backup/loss_detect.h"

/* What the node's archiver knows. */
struct keeper_turn {
  struct hash128 cluster;
  uint64_t epoch; /* in which the archive ends on this node's history; 0: it has nothing of it */
  bool tends;     /* archiver_tends */
  struct object_header tip; /* archiver_tip */
};

/* Zero-initialise but for the first two. */
struct keeper {
  dw_engine *engine;     /* borrowed */
  struct bucket *bucket; /* borrowed */
  struct catalogue recent;
  struct keeper_turn turn;
  struct archive_gaps gaps;
  bool based;         /* a base stands on the newest history, ... */
  uint64_t judged_as; /* ... as was found when the archive looked like this */
  dw_lsn base_from;   /* else one has to stand here or behind */
  uint64_t next_base_ns, base_back_off_ns;
  struct base_info base; /* the one that `based` relies on; without a name: none */
  struct loss_watch watch;
  char unrecorded[LOSS_TEXT_BYTES]; /* a loss that is not yet recorded in the archive */
  bool marker_missing;
  dw_lsn unread_lsn;                /* as in struct bases */
  bool log_lost;                    /* found in this round */
  uint64_t rounds, next_marker_round, next_inventory_round;
  unsigned failures;     /* rounds in a row */
  char base_error[512];  /* of the last attempt to make a base backup that is still needed */
};

/* Blocks, for as long as a base takes; bucket_cancel ends that. What fails is logged, and tried again in the next round.
 * Returns true if it has found that archived log was deleted. */
bool keeper_round(struct keeper *, const struct keeper_turn *);
void keeper_free(struct keeper *);

#endif
