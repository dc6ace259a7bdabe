/* Computes what a retention policy such as `--keep 7d,4w,12m,7y` keeps. No I/O; prune.h deletes the rest.
 *
 *   36h, 7d   every point in time in that period
 *   4w        the start of this week and of the 4 weeks before it (Monday 00:00 UTC)
 *   12m, 7y   likewise for months and years
 *
 * A point in time needs the latest base backup before it, and the log from there to the first commit after it, which
 * proves
 * that no commit is missing. If a selected point cannot be restored, the latest restorable point before it is kept
 * instead.
 * The newest state is always kept, with all log after its base backup. */
#ifndef DW_ARCHIVE_BACKUP_RETENTION_POLICY_H
#define DW_ARCHIVE_BACKUP_RETENTION_POLICY_H

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/log/catalog.h"

#define RETENTION_MAX 100000u /* the maximum for each unit */

struct retention_policy {
  uint32_t hours, weeks, months, years; /* 0 if the policy does not use that unit */
};
/* Parses a policy. It is valid if and only if it is a comma-separated list of numbers up to RETENTION_MAX, each
 * followed by h, d, w, m or y, with no unit twice and not both h and d. Otherwise returns DW_INVALID. */
int retention_parse(const char *text, struct retention_policy *);

struct retention_plan {
  bool *bases;                /* owned; for each listed base backup, whether it is kept */
  struct catalog_range *drop; /* owned; ascending LSN ranges that no kept point needs, in any epoch */
  size_t drop_count;
};

/* Counts back from now_ns, or from the newest time in the archive if that is earlier, so that neither a wrong clock
 * nor a stopped archiver makes everything look old. May return DW_NO_MEMORY. The caller frees the plan even after an
 * error. */
int retention_plan_make(const struct retention_policy *, uint64_t now_ns, const struct catalog *, const struct bases *,
                        struct retention_plan *);
void retention_plan_free(struct retention_plan *);

/* Returns the time until which the policy keeps any point in time between from_ns and to_ns. Periods count for at most
 * 200 years. */
uint64_t retention_keeps_until(const struct retention_policy *, uint64_t from_ns, uint64_t to_ns);

#endif
