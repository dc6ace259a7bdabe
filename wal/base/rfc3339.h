/* Converts between RFC 3339 timestamps and nanoseconds since 1970, the unit that WAL blocks use.
 *
 * A timestamp is valid if and only if it has the form
 *
 *   YYYY-MM-DD ('T' | 't' | ' ') hh:mm [:ss [('.' | ',') 1 to 9 digits]] [' ']
 *   ('Z' | 'z' | "UTC" | ('+' | '-') hh [[':'] mm])
 *
 * and the date exists, the time is not a leap second, the offset is at most 23:59, and the UTC year is 1970 to 2499.
 * Omitted fields are 0, so 14:05 is the start of that minute. The time zone is never guessed: a restore that is an
 * hour off could bring back the very mistake that it should undo. */
#ifndef DW_WAL_BASE_RFC3339_H
#define DW_WAL_BASE_RFC3339_H

#include <stdint.h>

/* Parses `text` into *ns. Returns DW_INVALID with a message for the user. If the time zone is missing, the message
 * suggests the timestamp in UTC and in this machine's zone at that time. Thread-safe. */
int rfc3339_parse(const char *text, uint64_t *ns);

/* A formatted timestamp such as "2026-12-19T08:35:00Z". It has 3, 6 or 9 fractional digits if they are needed for
 * rfc3339_parse to return exactly `ns`. */
struct rfc3339_text {
  char text[40];
};
struct rfc3339_text rfc3339_format(uint64_t ns);

#endif
