/* The table of CLI commands. main() dispatches through it, and --help, the man page, docs/reference/cli.md and the
 * shell completions are generated from it. tests/manual/manual_test.py checks each row against the options that the
 * command parses. The table is constant, and all returned pointers point into it. */
#ifndef DW_CLI_COMMANDS_H
#define DW_CLI_COMMANDS_H

#include <stddef.h>

struct cli_flag {
  const char *name; /* "--from"; NULL ends a list */
  const char *arg;  /* NULL for a switch. Shells complete "FILE", "DIR" and "a|list|of|words" */
  const char *text; /* a phrase without a final period; a default goes last, in [] */
};

enum {
  CLI_ACTS = 1, /* the output only confirms an action, so a failure to print it is not an error */
  CLI_DIALS = 2 /* may connect to a node, so cli_access_flags apply */
};

/* One command or subcommand. Rows with the same name must be adjacent and agree on `run` and CLI_ACTS. */
struct cli_command {
  const char *name, *sub;            /* sub is NULL if there is no subcommand */
  const char *usage;                 /* arguments and required options; '\n' separates forms */
  int (*run)(int argc, char **argv); /* argv[0] is `name`; returns the exit code */
  unsigned traits;
  const char *summary; /* at most 58 characters */
  const char *text;    /* full sentences; '\n' separates paragraphs */
  const struct cli_flag *flags;
};

struct cli_group {
  const char *title;                  /* NULL ends the list */
  const struct cli_command *commands; /* ends with a row whose name is NULL */
};
extern const struct cli_group cli_groups[];

/* The connection options that every command accepts (connect_options.h), and their introductory help text. */
extern const struct cli_flag cli_access_flags[];
extern const char cli_access_text[];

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

/* Returns the first row with this name and, if `sub` is not NULL, this subcommand. Returns NULL if there is none. */
const struct cli_command *cli_command_find(const char *name, const char *sub);

#endif
