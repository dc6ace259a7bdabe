/* dabbawal archive remove-backup and retire, and the report that they share with --keep. */
#ifndef DW_CLI_BACKUP_ARCHIVE_REMOVE_H
#define DW_CLI_BACKUP_ARCHIVE_REMOVE_H

#include "replication/archive/backup/prune.h"

/* Prints to stdout what was removed through this handle, and what still takes up space. */
void print_removed(const struct bucket *, const struct prune_report *, bool dry_run);

#endif
