/* All commands of the CLI (cli.h), in the order of the help. All returned pointers point to constants. */
#ifndef DW_CLI_COMMANDS_H
#define DW_CLI_COMMANDS_H

#include "replication/cli/cli.h"

/* Runs the command `name`, which must exist, and returns its exit code. argv[0] is ignored. Not thread-safe. */
int cli_run(const char *name, int argc, char **argv);

/* The exit codes: `name` is the code and `text` its meaning. */
extern const struct cli_flag cli_exit_codes[];

struct cli_title {
  char text[80];
};
struct cli_title cli_command_title(const struct cli_command *); /* "status", "wal dump" */

/* Returns the summary of a command with all of its subcommands, given its first row. */
const char *cli_command_summary(const struct cli_command *first);

/* Returns row i, counting across all groups, or NULL if i is past the end. */
const struct cli_command *cli_command_at(size_t i);

/* Returns the title of the group that begins with this row, or NULL if none does. */
const char *cli_group_title(const struct cli_command *);

/* Returns the first row with this name and, if `sub` is not NULL, this subcommand. Returns NULL if there is none. */
const struct cli_command *cli_command_find(const char *name, const char *sub);

#endif
