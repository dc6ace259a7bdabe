/* Deletes from an archive what a retention policy does not keep (retention_policy.h).
 *
 *   list -> check the backups that stay -> delete manifests -> delete unreferenced chunks -> delete log
 *
 * With this order every listed backup is restorable at all times, so a run can be killed and repeated.
 *
 * Backups and archivers may run concurrently. Chunks are listed before the "unfinished" markers, and the markers
 * before the
 * manifests, so a backup that finishes during the listings is seen in one of them. Log after the newest base backup
 * is never
 * deleted. */
#ifndef DW_ARCHIVE_BACKUP_PRUNE_H
#define DW_ARCHIVE_BACKUP_PRUNE_H

#include "replication/archive/backup/retention_policy.h"

#define PRUNE_UNFINISHED_NS (14 * ARCHIVE_DAY_NS) /* an unfinished backup of this age is treated as abandoned */

struct prune_report {
  uint64_t bases, base_bytes; /* removed; the bytes include the chunks of abandoned backups */
  uint64_t log_objects, log_bytes;
  uint64_t locked; /* objects that the bucket refused to delete; not counted above */
};

/* Applies the policy. A dry run only counts. `say` is passed to bases_list. Blocks, and returns the bucket's errors.
 * Removes nothing and returns DW_CORRUPT if a manifest cannot be read or a backup that must stay lacks a chunk, and
 * DW_UNSUPPORTED if a log object is foreign. */
int prune_run(struct bucket *, const struct hash128 *cluster, const struct retention_policy *, uint64_t now_ns,
              bool dry_run, bases_say_fn *say, void *arg, struct prune_report *);

#endif
