/* Repairs the end of a file that an earlier run of `dabbawal feed` left in the middle of a line. */
#ifndef DW_CLI_FEED_CUT_LINE_H
#define DW_CLI_FEED_CUT_LINE_H

#include <stdbool.h>

/* A shell opens the output only for writing. Returns a new descriptor that reads the same file, or -1. */
int output_open_reader(int fd);

/* If `fd` writes at the end of a regular file, removes an incomplete line of the feed from there. Returns false if the
 * caller must begin with a newline, because the file ends in other text, or cannot be read or shortened. */
bool cut_line_remove(int fd);

#endif
