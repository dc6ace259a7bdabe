/* Which base, and which log behind it, give the moment that is asked for?
 *
 * The history is found first (timeline.h), then the latest base that stands on it. A base may also lie where no log is: in
 * a gap, or behind the log's end. It is restored alone then, and only if it is that very moment or the archive has nothing
 * later. Nothing earlier is ever given in place of what was asked for.
 */
#ifndef DW_ARCHIVE_RESTORE_PLAN_H
#define DW_ARCHIVE_RESTORE_PLAN_H

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/log/timeline.h"

struct restore_plan {
  const struct base_info *base; /* in the list; NULL: the log begins with the cluster, and so does the restore */
  struct wal_pos from;          /* where that stands */
  struct history history;       /* owned. Its spans are read if the stop is behind `from`; `left` and `choices` as there */
  dw_lsn stop_lsn;              /* the last commit, its epoch, and its time (of a base: a little later perhaps) */
  uint64_t stop_epoch, stop_ns;
  bool open_end; /* the archive has nothing behind it */
  uint64_t log_objects, log_bytes;
};

/* The time of a base backup is an upper bound, and under load it is later than the commits that follow. Where the archived
 * log begins right after a base backup, this moves its time to just before that log, so that the time selects the backup. */
void restore_tighten_base_times(const struct catalogue *, struct bases *);

/* Free the plan whatever is returned. DW_NOT_FOUND: the archive can't give that; restore_nearest.h finds what it can.
 * DW_CONFLICT: several histories fit, see history.choices. DW_CORRUPT: names an object that it takes. The bucket's. */
int restore_plan_make(struct catalogue *, const struct bases *, const struct history_target *, struct restore_plan *);
void restore_plan_free(struct restore_plan *);

#endif
