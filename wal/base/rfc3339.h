/* Points in time as people write and read them: RFC 3339, in ns since 1970 as the log's blocks have them.
 *
 * A text is a moment if and only if it is
 *
 *   YYYY-MM-DD ('T' | 't' | ' ') hh:mm [:ss [('.' | ',') 1 to 9 digits]] [' '] ('Z' | 'z' | "UTC" | ('+' | '-') hh [[':'] mm])
 *
 * with a day that the calendar has, no leap second, a zone within 23:59, and it lies in the years 1970 to 2499 of UTC. What is
 * left out is 0: 14:05 is the first instant of that minute. The zone is never guessed: who is an hour off restores the mistake. */
#ifndef DW_BASE_MOMENT_H
#define DW_BASE_MOMENT_H

#include <stdint.h>

/* DW_INVALID, with a sentence for the user; for a time without a zone it has the choice, ready to be copied: UTC, and the zone
 * that this machine had then. Any thread. */
int moment_parse(const char *text, uint64_t *ns);

/* "2026-12-19T08:35:00Z", with 3, 6 or 9 more digits where it takes them: moment_parse gives `ns` back. */
struct moment {
  char text[40];
};
struct moment moment_text(uint64_t ns);

#endif
