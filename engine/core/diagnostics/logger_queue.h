/* A bounded queue between threads that log messages and a log destination (the sink) that may be slow or hang.
 *
 * Logging only copies the line into the queue, so the caller may hold any lock. A thread, which exists only while there
 * are lines, passes them to the sink one at a time, in order, with no lock held. A line is dropped if the queue is full
 * or the sink fails. Dropped lines are counted, and a notice takes their place when the sink works again.
 *
 * Each engine has its own queue, unless its log function is logger_queue_add. It then shares the queue in log_arg. */
#ifndef DW_ENGINE_CORE_DIAGNOSTICS_LOGGER_QUEUE_H
#define DW_ENGINE_CORE_DIAGNOSTICS_LOGGER_QUEUE_H

#include <stdbool.h>
#include <stdint.h>

#include "dabbawal.h"
#include "wal/base/env.h"

#define LOG_LINE_BYTES 2048u /* longer lines are truncated */
#define LOGGER_QUEUE_BYTES (256u << 10)
#define LOG_CLOSE_MS 2000u /* how long closing waits for a sink that hangs */

struct logger_queue;

struct log_line {
  dw_log_level level;
  uint64_t wall_ns; /* when the line was queued */
  const char *text; /* NULL if the call was requested by logger_queue_nudge */
};
struct log_sink {
  bool (*line)(void *arg, const struct log_line *); /* Returns false if the line could not be written. */
  void (*done)(void *arg);                          /* Called last, to free `arg`. May be NULL. */
  void *arg;
};

/* Creates a queue that ignores lines below the level `least`. On DW_NO_MEMORY the caller still owns the sink's
 * `arg`. */
int logger_queue_create(struct env *, dw_log_level least, const struct log_sink *, struct logger_queue **);
void logger_queue_set_level(struct logger_queue *, dw_log_level least); /* Changes that level. Any thread. */

/* Queues a line. This is a dw_log_fn whose argument is the queue. Any thread may call it, with any lock held. It
 * never waits for the sink. */
void logger_queue_add(void *queue, dw_log_level, const char *line);
/* Requests a call of the sink without text. Does nothing if the queue is full. */
void logger_queue_nudge(struct logger_queue *);
uint64_t logger_queue_lost(struct logger_queue *); /* Returns the number of lines dropped so far. */

/* Waits until all queued lines have been passed to the sink. Returns false on timeout. */
bool logger_queue_flush(struct logger_queue *, uint32_t timeout_ms);

/* Passes the remaining lines to the sink and frees the queue. Accepts NULL. Returns false on timeout; the sink's
 * `done` is then called when the hung call returns. */
bool logger_queue_close(struct logger_queue *, uint32_t timeout_ms);

#endif
