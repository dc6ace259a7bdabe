/* Helpers for the daemon's data directory. They tell the engine which files in it the daemon's own options created. */
#ifndef DW_DATA_DIR_H
#define DW_DATA_DIR_H

#include <stdbool.h>

#include "replication/server/process/log.h"

#define DATA_DIR_OWN 2 /* --log-file, --pid-file */

struct data_dir_own {
  char name[DATA_DIR_OWN][256];
  const char *list[DATA_DIR_OWN + 1]; /* NULL-terminated; points into `name` */
};

/* Lists the entries of the directory `data` that are, or contain, one of `paths`. A path may be NULL. */
void data_dir_own(const char *data, const char *const paths[DATA_DIR_OWN], struct data_dir_own *);

/* Like logger_open, but creates the data directory if that is needed to open the log file. */
int data_dir_open_log(const char *data, const char *path, dw_log_level, struct logger **);

/* Returns true if `data` is not an accessible directory, in which case a restart will not help. Used to choose the
 * exit code after the engine has failed to open. */
bool data_dir_is_wrong(const char *data);

#endif
