/* Starts and stops the engine's logger. engine_log (engine.h) writes to it. */
#ifndef DW_CORE_LOGGER_H
#define DW_CORE_LOGGER_H

#include "dabbawal.h"

int log_open(dw_engine *);
void log_close(dw_engine *);

#endif
