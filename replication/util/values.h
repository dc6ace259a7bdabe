/* Parsers for numbers, sizes, durations and addresses that users type. No I/O; safe in any thread. */
#ifndef DW_UTIL_VALUES_H
#define DW_UTIL_VALUES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

bool parse_number(const char *text, uint64_t min, uint64_t max,
                  uint64_t *out); /* the whole text must be decimal digits */
/* Units take any letter case. With a unit, the number may have up to six decimals and be followed by blanks; the result
 * is rounded, and is refused if it rounds down to 0. All size units are powers of 1024. */
bool parse_size(const char *text, uint64_t *out);        /* 4096, 64k, 64kB, 64KiB, 1.5 GB */
bool parse_duration_ms(const char *text, uint64_t *out); /* 1500, 2000us, 1500ms, 10s, 5m, 5 min, 1.5h, 7d */
/* A number without a unit means milliseconds, but users often intend seconds. Returns true if `text` is such a
 * number and would not exceed most_ms as seconds. Then `out` receives a warning that says what to write. */
bool doubtful_duration(const char *text, uint64_t most_ms, char *out, size_t cap);
/* Normalizes an address. "PORT" and ":PORT" become "127.0.0.1:PORT", and "*:PORT" means every interface. A leading
 * http:// or redis:// and its trailing slash are removed. The caller frees the result. Returns NULL and sets
 * dw_last_error on failure. */
char *parse_address(const char *text);
/* The same for a comma-separated list of addresses to connect to. */
char *parse_addresses(const char *text);
/* Returns true if `text` is likely a misspelling of `candidate`. */
bool close_spelling(const char *text, const char *candidate);

#endif
