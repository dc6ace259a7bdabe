/* A verdict and its findings for people: in colour on a terminal, and else plain. */
#ifndef DW_CLI_VERDICT_H
#define DW_CLI_VERDICT_H

#include <stdio.h>

#include "replication/server/status/findings.h"

#define COLOUR_OFF "\033[0m"
#define COLOUR_BOLD "\033[1m"

struct style {
  bool colour;
  unsigned columns; /* where sentences are broken; 0: nowhere, as for programs that look for them */
};

bool terminal_takes_codes(FILE *); /* it is a terminal, and TERM is set and not "dumb" */
struct style style_of(FILE *);     /* no colour if NO_COLOR is set and not empty */

const char *level_colour(enum finding_level);     /* green, yellow, red. Static */
const char *level_word(enum finding_level);       /* "OK", "WARNING", "CRITICAL". Static */
const char *finding_word(const struct finding *); /* "NOTE" in place of "OK" */

/* The text and a line's end. The line has `at` columns already; further ones are indented. */
void print_wrapped(FILE *, const struct style *, unsigned at, unsigned indent, const char *text);
void print_commands(FILE *, const struct style *, unsigned indent, const struct commands *); /* never broken */
void print_verdict(FILE *, const struct style *, const struct verdict *);                    /* "OK: ...", one line */
void print_findings(FILE *, const struct style *, const struct findings *);

#endif
