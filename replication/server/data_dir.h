/* What the daemon knows of --data that the engine does not: which files in it were put there by its own options. */
#ifndef DW_CMD_DATA_DIR_H
#define DW_CMD_DATA_DIR_H

#include <stdbool.h>

#include "replication/server/process/log.h"

#define DATA_DIR_OWN 2 /* --log-file, --pid-file */

struct data_dir_own {
  char name[DATA_DIR_OWN][256];
  const char *list[DATA_DIR_OWN + 1]; /* ended by NULL */
};

/* The entries of `data` that the paths lead to or through; a path may be NULL. */
void data_dir_own(const char *data, const char *const paths[DATA_DIR_OWN], struct data_dir_own *);

/* logger_open, where the file may be in a data directory that is still to be made. */
int data_dir_open_log(const char *data, const char *path, dw_log_level, struct logger **);

/* Asked once the engine could not open it, for the exit code: is it the path or its permissions, and no restart will help? */
bool data_dir_is_wrong(const char *data);

#endif
