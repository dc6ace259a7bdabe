/* Archive maintenance: everything that a node does for an archive except uploading log. It runs in rounds.
 *
 * In each round, every node looks for gaps and deleted objects (loss_detect.h) and reports them to its engine. The
 * node that is
 * responsible for the archive also merges log objects (merge.h), and makes a base backup if the newest commits
 * cannot be
 * restored. That is the case in a new archive, after a gap or a lost object, and when a failover has abandoned the
 * timeline
 * of the last base backup.
 *
 * Not thread-safe. */
#ifndef DW_ARCHIVE_MAINTENANCE_H
#define DW_ARCHIVE_MAINTENANCE_H

#include "engine/maintenance/archive_hooks.h"
#include "replication/archive/backup/backup_list.h"
#include "replication/archive/backup/loss_detect.h"
#include "wal/base/service/backoff.h"

/* The state of the node's archiver at the start of a round. */
struct archiver_state {
  struct hash128 cluster;
  uint64_t epoch;           /* the epoch in which the archived log of this node's timeline ends; 0 if there is none */
  bool should_maintain;     /* this node merges objects and makes base backups */
  struct object_header tip; /* the result of archiver_tip */
};

/* Zero-initialize, then set `engine` and `bucket`. */
struct archive_maintenance {
  dw_engine *engine;     /* borrowed */
  struct bucket *bucket; /* borrowed */
  struct catalog recent;
  struct archiver_state turn;
  struct archive_gaps gaps;
  bool based;            /* a usable base backup exists on the newest timeline */
  uint64_t checked_hash; /* a hash of the archive's state when `based` was computed */
  dw_lsn base_from;      /* the lowest LSN at which a new base backup is useful */
  uint64_t next_base_ns;
  struct backoff base_backoff;
  struct base_info base; /* the backup that `based` refers to; its name is empty if there is none */
  struct loss_watch watch;
  char unrecorded[LOSS_TEXT_BYTES]; /* a loss that is not yet recorded in the archive */
  bool marker_missing;
  dw_lsn unread_lsn; /* as in struct bases */
  bool log_lost;     /* this round found that archived log was deleted */
  uint64_t rounds, next_marker_round, next_inventory_round;
  unsigned failures;    /* failed rounds in a row */
  char base_error[512]; /* the error of the last attempt to make a base backup, while one is still needed */
};

/* Runs one round. It may block for as long as a base backup takes; bucket_cancel interrupts it. Failures are logged
 * and retried in the next round. Returns true if it found that archived log was deleted. */
bool archive_maintenance_round(struct archive_maintenance *, const struct archiver_state *);
void archive_maintenance_free(struct archive_maintenance *);

#endif
