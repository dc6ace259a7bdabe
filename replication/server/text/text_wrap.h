/* Running text for a terminal or a comment, broken into lines. ASCII. */
#ifndef DW_SERVER_PROSE_H
#define DW_SERVER_PROSE_H

#include <stdio.h>

#define PROSE_COLUMNS 80

/* Writes `text` and a line feed. `first` stands before the first line, `others` before each other one; a '\n' in the
 * text is an empty line. */
void prose_wrap(FILE *, const char *first, const char *others, const char *text);

/* An entry of a list: "  name arg" (arg may be NULL), and `text` from `column` on, below it if there is no room. */
void prose_entry(FILE *, const char *name, const char *arg, int column, const char *text);

#endif
