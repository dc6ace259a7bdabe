/* Parses and formats numbers as Redis does, for commands of several types. Integers are in command.h. */
#ifndef DW_RESP_DATA_COMMANDS_NUMBERS_H
#define DW_RESP_DATA_COMMANDS_NUMBERS_H

#include "replication/server/resp/command.h"

#define LONG_DOUBLE_TEXT_BYTES 5120u /* the largest long double has 4,933 integer digits */
#define INCREMENT_OVERFLOWS "ERR increment or decrement would overflow"
#define INCREMENT_NOT_FINITE "ERR increment would produce NaN or Infinity"
#define INVALID_CURSOR "ERR invalid cursor"

/* Returns false unless the whole text is a number. Infinity is one, and NaN is not. */
bool parse_long_double(const uint8_t *text, size_t n, long double *v);
/* Writes a finite number with up to 17 decimal places and no trailing zeros. Returns its length. */
size_t format_long_double(long double v, char out[LONG_DOUBLE_TEXT_BYTES]);
/* Parses argument i as the cursor of a scan. Returns false if it is invalid. */
bool cmd_cursor(const struct cmd *, size_t i, uint64_t *cursor);

#endif
