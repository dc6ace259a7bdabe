/* The CLI's help output, generated from the tables in commands.h. */
#ifndef DW_CLI_HELP_H
#define DW_CLI_HELP_H

#include <stdio.h>

#include "replication/cli/commands.h"

/* Prints a one-line summary of each command. */
void help_overview(FILE *);

/* Prints help to stdout and returns the exit code. `name` is a command, "access" or "all". If `sub` is a subcommand
 * of that command, only it is shown; otherwise `sub`, which may be NULL, is ignored. */
int help_about(const char *name, const char *sub);

/* Reports an unknown command on stderr and suggests similar ones, or the program to use. Returns the exit code. */
int help_unknown(const char *name);

/* Prints one line for each form of the command, such as "dabbawal wal dump DIR [options]". `first` is the prefix of
 * the first line and `others` that of the remaining lines. */
void help_usage(FILE *, const struct cli_command *, const char *first, const char *others);

#endif
