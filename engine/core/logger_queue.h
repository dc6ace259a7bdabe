/* Lines on their way to a log whose reader may be slow, or hang.
 *
 * Whoever has something to say copies it into a bounded queue, which takes no longer than that, whatever locks it holds. A thread,
 * which is there while there are lines, hands the lines over, one at a time and in order, outside all locks. What finds no room,
 * or is refused by the log, is lost: counted, and said in its place once the log takes lines again.
 *
 * An engine has a queue of its own, unless its log function is log_queue_line: then it shares the one that is log_arg.
 */
#ifndef DW_ENGINE_LOG_QUEUE_H
#define DW_ENGINE_LOG_QUEUE_H

#include <stdbool.h>
#include <stdint.h>

#include "dabbawal.h"
#include "wal/base/env.h"

#define LOG_LINE_BYTES 2048u      /* what is longer is cut */
#define LOG_QUEUE_BYTES (256u << 10)
#define LOG_CLOSE_MS 2000u        /* how long the end waits for a reader that hangs */

struct log_queue;

struct log_line {
  dw_log_level level;
  uint64_t wall_ns; /* when it was said */
  const char *text; /* NULL: there is none, log_queue_nudge asked for a call */
};
struct log_sink {
  bool (*line)(void *arg, const struct log_line *); /* false: it could not be written */
  void (*done)(void *arg);                          /* no call will follow: frees it. NULL: nothing to do */
  void *arg;
};

/* Lines below `least` are left out. DW_NO_MEMORY: the sink's arg is the caller's. */
int log_queue_create(struct env *, dw_log_level least, const struct log_sink *, struct log_queue **);
void log_queue_level(struct log_queue *, dw_log_level least); /* any thread */

/* A dw_log_fn; arg: the queue. Any thread, any lock held; never waits for the log. */
void log_queue_line(void *queue, dw_log_level, const char *line);
void log_queue_nudge(struct log_queue *);
uint64_t log_queue_lost(struct log_queue *); /* lines, so far */

/* Waits until the log has taken everything, but no longer than that. False: it has not. */
bool log_queue_flush(struct log_queue *, uint32_t timeout_ms);

/* Hands over what is left and frees the queue. NULL is fine. False: the log has not taken it in time. Then the sink is done when
 * the call that hangs comes back. */
bool log_queue_close(struct log_queue *, uint32_t timeout_ms);

#endif
