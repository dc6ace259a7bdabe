/* Chooses the base backup and the log that restore a recovery target.
 *
 * The timeline is found first (timeline.h), then the latest base backup on it. A base backup may also lie in a gap
 * or after the
 * end of the log. Such a backup is restored without log, and only if it is exactly the target or the archive has
 * nothing later.
 * An earlier state is never substituted for the target. */
#ifndef DW_ARCHIVE_BACKUP_RESTORE_PLAN_H
#define DW_ARCHIVE_BACKUP_RESTORE_PLAN_H

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/log/reading/timeline.h"

struct restore_plan {
  const struct base_info *base; /* points into the list; NULL if the log is replayed from the cluster's first commit */
  struct wal_pos from;          /* the position at which replay starts */
  struct timeline timeline;     /* owned; its spans are replayed if the stop is after `from` */
  dw_lsn stop_lsn; /* the last commit, its epoch and its time (an upper bound if it comes from a base backup) */
  uint64_t stop_epoch, stop_ns;
  bool open_end; /* the archive has no later commit */
  uint64_t log_objects, log_bytes;
};

/* The time of a base backup is an upper bound, and under load it is later than the commits that follow. Where the
 * archived log begins right after a base backup, this moves its time to just before that log, so that the time selects
 * the backup. */
void restore_tighten_base_times(const struct catalog *, struct bases *);

/* Makes a plan, which the caller frees even after an error. Returns the bucket's errors, or:
 *   DW_NOT_FOUND  the target cannot be restored; restore_nearest.h finds the points that can
 *   DW_CONFLICT   several timelines match; see timeline.choices
 *   DW_CORRUPT    a required object is unusable; the message names it */
int restore_plan_make(struct catalog *, const struct bases *, const struct timeline_target *, struct restore_plan *);
void restore_plan_free(struct restore_plan *);

#endif
