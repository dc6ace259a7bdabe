/* What the tool says about itself, from the table of commands.h. */
#ifndef DW_CLI_HELP_H
#define DW_CLI_HELP_H

#include <stdio.h>

#include "replication/cli/commands.h"

/* A line for each command. */
void help_overview(FILE *);

/* On stdout: the command, or only its `sub` if it has such a one (else any word, or NULL); "access"; or "all". Returns
 * the exit code. */
int help_about(const char *name, const char *sub);

/* Says on stderr that there is no such command, and which may be meant. Returns the exit code. */
int help_unknown(const char *name);

/* The ways to call it, each in a line: "dabbawal wal dump DIR [options]". `first` and `others` as in text_wrap.h. */
void help_usage(FILE *, const struct cli_command *, const char *first, const char *others);

#endif
