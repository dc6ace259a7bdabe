/* What the commands of the `dabbawal` tool share: how they are declared, their arguments, and errors on stderr.
 *
 * A command's file ends with a table that has one row for each subcommand. The parser, --help, the man page,
 * docs/reference/cli.md and the shell completions all read that table. commands.c lists the tables. */
#ifndef DW_CMD_CLI_H
#define DW_CMD_CLI_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

/* An option. The parser resets its variable, which is static, and then stores what the user gave. */
struct cli_flag {
  const char *name;   /* "--from"; NULL ends a list */
  const char *arg;    /* NULL for a switch. Shells complete "FILE", "DIR" and "a|list|of|words" */
  const char *text;   /* a phrase without a final period; a default goes last, in [] */
  bool *given;        /* of a switch */
  const char **value; /* the last value given, or else `preset` */
  const char *preset;
  size_t *count, most; /* for a repeated option: `value` is an array of the first `most` of *count values */
};
/* clang-format off */
#define SWITCH(name, variable, text) {name, NULL, text, .given = &(variable)}
#define OPTION(name, arg, variable, text) {name, arg, text, .value = &(variable)}
#define OPTION_OR(name, arg, variable, otherwise, text) {name, arg, text, .value = &(variable), .preset = (otherwise)}
#define REPEATED(name, arg, array, n, text) \
  {name, arg, text, .value = (array), .count = &(n), .most = sizeof(array) / sizeof *(array)}
#define FLAGS(...) .flags = (const struct cli_flag[]){__VA_ARGS__, {0}}
#define NO_FLAGS .flags = (const struct cli_flag[]){{0}}
/* clang-format on */

#define CLI_WORDS_MAX 160u

/* One run of a command. */
struct cli_call {
  const char *name; /* for messages: "status", "policy set" */
  const struct cli_command *command;
  const struct cli_family *family;     /* never NULL */
  const char *word[CLI_WORDS_MAX + 1]; /* the arguments that are not options; the unused ones are NULL */
  size_t count;
  bool valid;    /* false only with CLI_LISTS_MISTAKES */
  char *address; /* see cli_address in request.h */
};

/* What the subcommands of a command have in common. Every field is optional. */
struct cli_family {
  const char *summary;  /* by default, that of the first row */
  const char *expected; /* the error for an unknown subcommand; by default, a list of the rows */
  const char *feature;  /* what a node lacks if it does not know the request */
  bool short_name;      /* messages name the command without the subcommand */
  /* Options may precede the subcommand. It is then word[0], and the rows' limits, which must agree, count it. */
  bool shares_options;
  /* With shares_options: reports an unknown subcommand (`command` is NULL) or another one's option in its own words. */
  bool (*check)(const struct cli_call *);
};

enum {
  CLI_ACTS = 1,          /* the output only confirms an action, so a failure to print it is not an error */
  CLI_DIALS = 2,         /* may connect to a node, so cli_access_flags apply */
  CLI_LISTS_MISTAKES = 4 /* runs even if the parser has reported mistakes, to report the others too */
};

/* One command or subcommand. Rows with the same name must be adjacent and agree on CLI_ACTS. */
struct cli_command {
  const char *name, *sub;        /* sub is NULL if there is no subcommand */
  const char *usage;             /* arguments and required options; '\n' separates forms */
  size_t least, most;            /* arguments that are not options */
  int (*run)(struct cli_call *); /* returns an exit code of config.h */
  unsigned traits;
  const char *summary; /* at most 58 characters */
  const char *text;    /* full sentences; '\n' separates paragraphs */
  const struct cli_flag *flags;
  const void *data;                /* for a `run` that serves several rows */
  const struct cli_family *family; /* only in the first row; may be NULL */
};
typedef const struct cli_command cli_table[]; /* ends with a row whose name is NULL */

/* "dabbawal COMMAND: text" on stderr, on one line; returns code. */
int cli_fail(const char *command, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* Likewise; returns false. */
bool cli_wrong(const char *command, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* A line on stderr if the text is a bare number, milliseconds, and seconds are likely: as doubtful_duration. NULL: not given. */
void cli_doubt(const char *command, const char *option, const char *text, uint64_t most_ms);

/* Does what `dabbawal switchover` does, between two client addresses. A timeout of 0 selects the default. Prints the
 * new primary's answer to `out`, which may be NULL, and returns the exit code. */
int cli_hand_over(const char *from, const char *to, unsigned timeout_ms, FILE *out);

#endif
