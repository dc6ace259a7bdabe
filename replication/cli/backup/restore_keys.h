/* dabbawal restore --keys PREFIX --into HOST:PORT: restores the old values of some keys into a running cluster. See
 * docs/operations/backup/restoring-keys.md. */
#ifndef DW_CLI_BACKUP_RESTORE_KEYS_H
#define DW_CLI_BACKUP_RESTORE_KEYS_H

#include "replication/cli/backup/archive_common.h"

/* The command-line options. NULL or false means that the option was not given. */
struct restore_keys {
  const char *prefix, *into, *database, *temporary;
  bool only_missing, delete_newer;
};
bool restore_keys_asked(const struct restore_keys *); /* whether any of them was given */

/* `source` is a data directory, or an archive URL that is first restored with `opt` into a temporary directory.
 * `use` is the argument of the callbacks in `opt`; this function opens and closes it. Returns the exit code. */
int restore_keys_run(const char *source, const struct restore_keys *, const char *cluster,
                     const struct restore_options *opt, struct archive_cli *use);

/* For restore_keys_copy.c, which copies the keys with a given prefix from a data directory into a running cluster, as
 * an ordinary client. */
struct keys_copy {
  const char *address; /* the primary's Redis port, or that of any node of a shard */
  const char *prefix;
  unsigned first_db, last_db;
  uint64_t source_ms; /* the time of the directory's last commit, or 0 if it is unknown */
  bool dry_run;
  bool only_missing; /* leave existing keys unchanged */
  bool delete_newer; /* delete keys that the directory does not have */
};

/* Both return an exit code and print any error. The first only checks that the address is that of a primary,
 * or that all shards have one. */
int keys_copy_check_primary(const struct keys_copy *);
int keys_copy_run(const char *dir, const struct keys_copy *);

#endif
