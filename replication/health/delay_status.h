/* Helpers for reading the delayed-follower fields of a dw_status. No I/O. */
#ifndef DW_HEALTH_DELAY_STATUS_H
#define DW_HEALTH_DELAY_STATUS_H

#include <stdbool.h>

#include "dabbawal.h"

bool delay_status_has(const dw_status *, uint64_t node_id); /* Returns true if the member is a delayed follower. */

/* Formats one line with this node's delay, applied position and stop point. Writes "" if the node is not delayed. */
#define DELAY_STATUS_BYTES 480
void delay_status_format(const dw_status *, char out[DELAY_STATUS_BYTES]);

#endif
