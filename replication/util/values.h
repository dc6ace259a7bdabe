/* Values as people write them: numbers, sizes, durations, addresses. Pure. */
#ifndef DW_VALUES_H
#define DW_VALUES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

bool parse_number(const char *text, uint64_t min, uint64_t max, uint64_t *out); /* decimal, the whole text */
/* Units take any letter case. With a unit, the number may have up to six decimals and be followed by blanks; the result is rounded,
 * and is refused if it rounds down to 0. All size units are powers of 1024. */
bool parse_size(const char *text, uint64_t *out);        /* 4096, 64k, 64kB, 64KiB, 1.5 GB */
bool parse_duration_ms(const char *text, uint64_t *out); /* 1500, 2000us, 1500ms, 10s, 5m, 5 min, 1.5h, 7d */
/* A bare number is milliseconds, where many mean seconds. True if that is likely, as seconds are no more than most_ms: then `out` has
 * the value in words and what to write. */
bool doubtful_duration(const char *text, uint64_t most_ms, char *out, size_t cap);
/* "PORT" and ":PORT" become "127.0.0.1:PORT"; "*:PORT" is every interface; http:// and redis:// before and / behind it are left out.
 * malloc'd; NULL with dw_last_error. */
char *parse_address(const char *text);
/* Several of them to connect to, with commas between; likewise. */
char *parse_addresses(const char *text);
/* The candidate closest to the text if it is close enough to be a slip of the pen, else NULL. */
bool close_spelling(const char *text, const char *candidate);

#endif
