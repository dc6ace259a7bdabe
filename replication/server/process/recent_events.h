/* Keeps the most recent log lines above debug level in memory, for /events (docs/monitoring/status-page.md).
 * Consecutive identical lines are counted instead of stored, so that a repeated error does not evict its cause. Only
 * log lines are kept, and they contain no passwords, keys or values. */
#ifndef DW_PROCESS_RECENT_EVENTS_H
#define DW_PROCESS_RECENT_EVENTS_H

#include "engine/core/diagnostics/logger_queue.h"

#define EVENTS_KEPT 100u
#define EVENT_TEXT_BYTES 512u /* a longer line is truncated and ends in "..." */

struct events;

struct events *events_create(void); /* NULL if out of memory */
void events_free(struct events *);  /* accepts NULL */

/* Copies the line, whose text must not be NULL. Safe in any thread. */
void events_add(struct events *, const struct log_line *);

/* Returns the body of /events, which the caller frees, or NULL if out of memory. Both arguments may be NULL. Safe in
 * any thread. */
char *events_json(struct events *, const char *cluster_name);

#endif
