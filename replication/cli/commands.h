/* The table of the tool's commands. main() finds them here, and --help, the man page, docs/reference/cli.md and the shells'
 * completion are made of it. tests/manual/manual_test.py compares each row with what its command parses. */
#ifndef DW_CLI_COMMANDS_H
#define DW_CLI_COMMANDS_H

#include <stddef.h>

struct cli_flag {
  const char *name; /* "--from"; NULL ends a list */
  const char *arg;  /* NULL: a switch. "FILE", "DIR" and "some|small|words" are completed as such */
  const char *text; /* no whole sentence; the default in [] at its end */
};

enum {
  CLI_ACTS = 1, /* what it prints only says what it did: that it can't be printed is no failure */
  CLI_DIALS = 2 /* it may talk to a node, so cli_access_flags matter */
};

/* The rows of one name stand together, and have the same `run` and CLI_ACTS. */
struct cli_command {
  const char *name, *sub;            /* sub NULL: none */
  const char *usage;                 /* arguments and the options that are required; '\n' between two forms */
  int (*run)(int argc, char **argv); /* argv[0] is `name`; returns the exit code */
  unsigned traits;
  const char *summary; /* at most 58 characters */
  const char *text;    /* sentences; '\n' between paragraphs */
  const struct cli_flag *flags;
};

struct cli_group {
  const char *title;                  /* NULL ends the list */
  const struct cli_command *commands; /* up to one without a name */
};
extern const struct cli_group cli_groups[];

/* What every command takes (connect_options.h), and what there is to say about it. */
extern const struct cli_flag cli_access_flags[];
extern const char cli_access_text[];

/* Code and meaning in `name` and `text`. */
extern const struct cli_flag cli_exit_codes[];

struct cli_title {
  char text[60];
};
struct cli_title cli_command_title(const struct cli_command *); /* "status", "wal dump" */
struct cli_title cli_command_subs(const struct cli_command *);  /* from that row on: "verify|dump|repair" */

/* Row i, counted through all groups; NULL behind the last. */
const struct cli_command *cli_command_at(size_t i);

/* The first row of that name and, unless it is NULL, of that sub; or NULL. */
const struct cli_command *cli_command_find(const char *name, const char *sub);

#endif
