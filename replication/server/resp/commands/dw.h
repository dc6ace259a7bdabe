/* The part of WAIT and WAITAOF that the event loop's timer runs while a connection is blocked. */
#ifndef DW_RESP_COMMANDS_DW_H
#define DW_RESP_COMMANDS_DW_H

#include <stdbool.h>

#include "dabbawal.h"

struct conn;

bool wait_check(struct conn *, const dw_status *, uint64_t now_ns); /* Returns true if it has replied. */

#endif
