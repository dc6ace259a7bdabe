/* Starts and stops the engine's logger. engine_log (engine.h) writes to it. */
#ifndef DW_ENGINE_CORE_DIAGNOSTICS_LOGGER_H
#define DW_ENGINE_CORE_DIAGNOSTICS_LOGGER_H

#include "dabbawal.h"

struct env;
struct logger_queue;

/* Creates a queue that passes lines to the program's log function, or warnings to stderr if `fn` is NULL. */
int logger_queue_for(struct env *, dw_log_fn fn, void *arg, struct logger_queue **);

int engine_logger_open(dw_engine *);
void engine_logger_close(dw_engine *);

#endif
