/* Copies the keys with a given prefix from a data directory into a running cluster, as an ordinary client. */
#ifndef DW_CLI_BACKUP_RESTORE_KEYS_COPY_H
#define DW_CLI_BACKUP_RESTORE_KEYS_COPY_H

#include <stdbool.h>

struct keys_copy {
  const char *address; /* the primary's Redis port */
  const char *prefix;
  unsigned first_db, last_db;
  bool dry_run;
  bool only_missing; /* leave existing keys unchanged */
  bool delete_newer; /* delete keys that the directory does not have */
};

/* Both return an exit code and print any error. The first only checks that the address is that of a primary. */
int keys_copy_check_primary(const struct keys_copy *);
int keys_copy_run(const char *dir, const struct keys_copy *);

#endif
