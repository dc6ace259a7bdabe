/* What `--keep 7d,4w,12m,7y` keeps. Pure; prune.h removes the rest.
 *
 *   36h, 7d   every moment of that time
 *   4w        the beginning of this week and of the 4 before: Monday 00:00 UTC
 *   12m, 7y   likewise of months and of years
 *
 * A moment takes the latest base before it, and the log from there to the first commit behind it, which shows that none is
 * missing. In place of a moment that can't be had the last one before it is kept that can. The newest state is kept always,
 * with all log behind its base.
 */
#ifndef DW_ARCHIVE_KEEP_H
#define DW_ARCHIVE_KEEP_H

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/log/catalog.h"

#define KEEP_MAX 100000u /* of each unit */

struct keep_rule {
  uint32_t hours, weeks, months, years; /* 0: none of these */
};
/* Valid if and only if it is numbers up to KEEP_MAX, each followed by h, d, w, m or y, with commas between; no unit twice,
 * nor h with d. DW_INVALID. */
int keep_parse(const char *text, struct keep_rule *);

struct keep_plan {
  bool *bases;                  /* owned; for each in the list: it stays */
  struct catalogue_range *drop; /* owned; rising: no kept moment needs these commits, of whatever epoch */
  size_t drop_count;
};

/* Time is counted back from now_ns, or from the newest that the archive holds if that is earlier: neither a clock that is
 * wrong nor an archiver that has stopped makes everything old. DW_NO_MEMORY. Free the plan whatever is returned. */
int keep_plan_make(const struct keep_rule *, uint64_t now_ns, const struct catalogue *, const struct bases *,
                   struct keep_plan *);
void keep_plan_free(struct keep_plan *);

#endif
