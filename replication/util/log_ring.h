/* Holds the last eight log lines of a state machine until its driver collects them. No I/O and no locking. */
#ifndef DW_UTIL_LOG_RING_H
#define DW_UTIL_LOG_RING_H

#include <stdarg.h>
#include <stdbool.h>

#define LOG_RING_LINES 8u

struct log_ring {
  char text[LOG_RING_LINES][256];
  int level[LOG_RING_LINES];
  unsigned head, count;
};

/* Adds a line prefixed with `what` and `peer`, as in "follower 10.0.0.1:7000: ...". A full ring drops its oldest
 * line. */
void log_ring_add(struct log_ring *, int level, const char *what, const char *peer, const char *fmt, va_list)
    __attribute__((format(printf, 5, 0)));
/* Removes the oldest line, or returns false if the ring is empty. *text is valid until the next log_ring_add. */
bool log_ring_take(struct log_ring *, int *level, const char **text);

#endif
