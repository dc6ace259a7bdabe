/* What a state machine has to say to the log, until its driver takes it: the last eight lines. */
#ifndef DW_REPLICATION_LOG_RING_H
#define DW_REPLICATION_LOG_RING_H

#include <stdarg.h>
#include <stdbool.h>

#define LOG_RING_LINES 8u

struct log_ring {
  char text[LOG_RING_LINES][256];
  int level[LOG_RING_LINES];
  unsigned head, count;
};

/* "follower 10.0.0.1:7000: ...", with `what` and `peer` in front. Where there is no room the oldest line gives way. */
void log_ring_add(struct log_ring *, int level, const char *what, const char *peer, const char *fmt, va_list)
    __attribute__((format(printf, 5, 0)));
/* The oldest line; its text stays until the next one is added. False: there is none. */
bool log_ring_take(struct log_ring *, int *level, const char **text);

#endif
