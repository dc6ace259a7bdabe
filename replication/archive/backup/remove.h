/* Deletes one base backup, or all objects of a cluster, at an operator's request. See
 * docs/operations/backup/backups.md.
 *
 * Manifests are deleted first, so a backup that is still listed is still complete, and an interrupted call can be
 * repeated. Both calls block and return the bucket's errors. DW_INVALID means that a safety check failed and nothing
 * was deleted; the message names the flag that overrides the check. A dry run makes the same checks. */
#ifndef DW_ARCHIVE_BACKUP_REMOVE_H
#define DW_ARCHIVE_BACKUP_REMOVE_H

#include "replication/archive/backup/prune.h"

#define REMOVE_QUIET_DAYS 7u /* a cluster that wrote to the archive more recently counts as live */

struct archive_remove_options {
  bool dry_run;
  bool allow_intact; /* delete a backup that is not known to be broken */
  bool allow_last;   /* delete even if no intact backup takes its place */
  bool allow_live;   /* retire a cluster that may still be running */
  bases_say_fn *say; /* receives progress and findings; not NULL */
  void *arg;
};

/* `backup` is an LSN, or a manifest's LSN-ID or path. DW_NOT_FOUND: there is no such backup. DW_LOCKED: the bucket
 * has locked it, and nothing was deleted. */
int archive_remove_backup(struct bucket *, const struct hash128 *cluster, const char *backup,
                          const struct archive_remove_options *, struct prune_report *);

/* Locked objects stay, and are counted in the report. If a manifest is locked, all chunks and log stay too. */
int archive_remove_cluster(struct bucket *, const struct hash128 *cluster, uint64_t now_ns,
                           const struct archive_remove_options *, struct prune_report *);

#endif
