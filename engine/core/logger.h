/* Starts and stops the engine's logger. engine_log (engine.h) writes to it. */
#ifndef DW_ENGINE_CORE_LOGGER_H
#define DW_ENGINE_CORE_LOGGER_H

#include "dabbawal.h"

int engine_logger_open(dw_engine *);
void engine_logger_close(dw_engine *);

#endif
