/* The daemons' log: one line per event, "2026-11-23T14:05:01.123Z INFO  text", to stderr or a file.
 *
 * Nobody waits for it: lines go through a queue (engine/core/diagnostics/logger_queue.h), which the engine shares.
 */
#ifndef DW_CMD_LOG_H
#define DW_CMD_LOG_H

#include <stdbool.h>

#include "dabbawal.h"

struct events;
struct logger;

/* path NULL: stderr. DW_IO if the file can't be opened, DW_NO_MEMORY. */
int logger_open(const char *path, dw_log_level least, struct logger **);
/* The same, but the lines go to a function, without the time and the level. */
int logger_open_function(dw_log_fn, void *arg, dw_log_level least, struct logger **);
/* Writes what is left, but waits only some seconds for a reader or a disk that hangs. */
void logger_close(struct logger *);
/* The same, and the log goes on. */
void logger_flush(struct logger *, uint32_t timeout_ms);
/* Opens the file anew (it was renamed away). Keeps the old one and says why if that fails. */
void logger_reopen(struct logger *);
void logger_level(struct logger *, dw_log_level least); /* any thread */
bool logger_to_file(const struct logger *);
/* Its last lines (recent_events.h); they are the logger's, until logger_close. */
struct events *logger_events(const struct logger *);

/* Any thread. A line is one write, so lines never mix; line breaks in the text become '?'. */
void logger_line(struct logger *, dw_log_level, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
/* As dw_log_fn; arg is the logger. */
void logger_engine(void *arg, dw_log_level, const char *line);
/* Has an engine that is opened with these options write to it. */
void logger_options(struct logger *, dw_options *);

#endif
