/* The range calculation that GETRANGE shares with its fast path. */
#ifndef DW_RESP_DATA_COMMANDS_READ_H
#define DW_RESP_DATA_COMMANDS_READ_H

#include <stddef.h>

/* Narrows a value to the bytes from `start` to `end`, inclusive. Negative offsets count from the end of the value. */
void value_range(long long start, long long end, const char **val, size_t *n);

#endif
