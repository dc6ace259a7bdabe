/* `dabbawal diverged replay`: see replay.c. Prints to stdout; DW_OK, or an error with its message. */
#ifndef DW_CMD_CLI_DIVERGED_H
#define DW_CMD_CLI_DIVERGED_H

#include <stdbool.h>

struct replay_options {
  const char *to;
  const char *resume; /* the id of an interrupted run, or NULL */
  bool dry_run, only_missing, overwrite_counters;
};
int cli_replay(const char *file, const struct replay_options *);

#endif
