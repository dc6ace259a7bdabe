/* dabbawal archive remove-backup and retire, and the report that they share with --keep. */
#ifndef DW_CLI_BACKUP_ARCHIVE_REMOVE_H
#define DW_CLI_BACKUP_ARCHIVE_REMOVE_H

#include "replication/archive/backup/prune.h"

/* Both return an exit code. argv[0] is the subcommand's name. */
int cli_archive_remove_backup(int argc, char **argv);
int cli_archive_retire(int argc, char **argv);

/* Prints to stdout what was removed through this handle, and what still takes up space. */
void print_removed(const struct bucket *, const struct prune_report *, bool dry_run);

#endif
