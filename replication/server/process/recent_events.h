/* The log's last notable lines, kept in memory for /events (docs/monitoring/status-page.md): all but those of level debug. A line that repeats the one
 * before it is counted there, so that one complaint does not push out what led to it. Nothing is kept that the log does not have,
 * and the log has no passwords, keys or values. */
#ifndef DW_SERVER_EVENTS_H
#define DW_SERVER_EVENTS_H

#include "engine/core/logger_queue.h"

#define EVENTS_KEPT 100u
#define EVENT_TEXT_BYTES 512u /* a longer line is cut, and ends in "..." */

struct events;

struct events *events_create(void); /* NULL: no memory */
void events_free(struct events *);  /* NULL is fine */

/* Any thread. The line has a text, which is copied. */
void events_add(struct events *, const struct log_line *);

/* Any thread. The answer of /events, for free(); NULL: no memory. events NULL: there are none. cluster_name may be NULL. */
char *events_json(struct events *, const char *cluster_name);

#endif
