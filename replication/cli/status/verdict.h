/* Prints the overall health and the health issues, in colour on a terminal and as plain text otherwise. */
#ifndef DW_CLI_STATUS_VERDICT_H
#define DW_CLI_STATUS_VERDICT_H

#include <stdio.h>

#include "replication/server/status/findings/findings.h"

#define COLOUR_OFF "\033[0m"
#define COLOUR_BOLD "\033[1m"

struct style {
  bool colour;
  unsigned columns; /* the width at which text wraps; 0 disables wrapping, so that scripts can search it */
};

bool terminal_supports_escapes(FILE *); /* true for a terminal whose TERM is set and is not "dumb" */
struct style style_of(FILE *);          /* no colour if NO_COLOR is set and not empty */

const char *level_colour(enum finding_level);     /* a static escape sequence: green, yellow or red */
const char *level_word(enum finding_level);       /* "OK", "WARNING" or "CRITICAL" */
const char *finding_word(const struct finding *); /* like level_word, but "NOTE" instead of "OK" */

/* Prints wrapped text and a newline. The cursor starts in column `at`, and continuation lines are indented by
 * `indent`. */
void print_wrapped(FILE *, const struct style *, unsigned at, unsigned indent, const char *text);
void print_commands(FILE *, const struct style *, unsigned indent, const struct commands *); /* never wraps */
void print_verdict(FILE *, const struct style *, const struct verdict *);                    /* one line: "OK: ..." */
void print_findings(FILE *, const struct style *, const struct findings *);

#endif
