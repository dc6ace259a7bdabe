/* The option --all-shards, for commands that change a setting which each shard keeps for itself. */
#ifndef DW_CLI_SHARDS_ALL_SHARDS_H
#define DW_CLI_SHARDS_ALL_SHARDS_H

#include "replication/cli/cli.h"

extern bool all_shards_flag;
#define ALL_SHARDS                                                                                                     \
  SWITCH("--all-shards", all_shards_flag, "do it on the primary of every shard, and report each result")

/* Calls `run` for each shard, with its primary as the first argument, and goes on after a failure. `run` must print a
 * line if it succeeds. A cluster that is not a shard gets one ordinary call. Returns an exit code. */
int all_shards_run(struct cli_call *, int (*run)(struct cli_call *));
/* Calls `run` once, unless --all-shards was given. */
int all_shards_if_asked(struct cli_call *, int (*run)(struct cli_call *));
/* True if the node belongs to one of several shards, and one of them has no login to the others. */
bool all_shards_lack_login(const char *node);

#endif
