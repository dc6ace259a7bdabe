/* Copies the keys with a given prefix from a data directory into a running cluster, as an ordinary client. */
#ifndef DW_CMD_KEYS_BACK_H
#define DW_CMD_KEYS_BACK_H

#include <stdbool.h>

struct keys_back {
  const char *address; /* the primary's Redis port */
  const char *prefix;
  unsigned first_db, last_db;
  bool dry_run;
  bool only_missing; /* leave existing keys unchanged */
  bool delete_newer; /* delete keys that the directory does not have */
};

/* Both return an exit code and print any error. The first only checks that the address is that of a primary. */
int keys_back_may(const struct keys_back *);
int keys_back_run(const char *dir, const struct keys_back *);

#endif
