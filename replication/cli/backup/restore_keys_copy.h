/* Puts the keys that a data directory has under a prefix into a running cluster, as an ordinary client. */
#ifndef DW_CMD_KEYS_BACK_H
#define DW_CMD_KEYS_BACK_H

#include <stdbool.h>

struct keys_back {
  const char *address; /* of the primary's Redis port */
  const char *prefix;
  unsigned first_db, last_db;
  bool dry_run;
  bool only_missing; /* keys that are there stay as they are */
  bool delete_newer; /* keys that the directory does not have go */
};

/* Both return exit codes, and have said what is wrong. The first: is a primary there? */
int keys_back_may(const struct keys_back *);
int keys_back_run(const char *dir, const struct keys_back *);

#endif
