/* Wraps ASCII text for a terminal or for comments in a configuration file. */
#ifndef DW_TEXT_TEXT_WRAP_H
#define DW_TEXT_TEXT_WRAP_H

#include <stdio.h>

#define TEXT_WRAP_COLUMNS 80

/* Writes `text`, wrapped, and a newline. `first` is the prefix of the first line and `others` that of the remaining
 * lines. A '\n' in the text starts a new paragraph after an empty line. */
void text_wrap(FILE *, const char *first, const char *others, const char *text);

/* Writes a list entry: "  name arg" (arg may be NULL), then `text` starting at `column`. If the name is too long,
 * the text starts on the next line. */
void text_wrap_entry(FILE *, const char *name, const char *arg, int column, const char *text);

#endif
