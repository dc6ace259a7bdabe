/* What a dw_status says of followers that lag on purpose, for all who show it or go by it. Pure. */
#ifndef DW_REPLICATION_DELAY_STATUS_H
#define DW_REPLICATION_DELAY_STATUS_H

#include <stdbool.h>

#include "dabbawal.h"

bool delay_status_has(const dw_status *, uint64_t node_id); /* that member is one */

/* Of this node, in one line: its delay, what it shows, its hold; "" if it does not lag. */
#define DELAY_STATUS_BYTES 400
void delay_status_say(const dw_status *, char out[DELAY_STATUS_BYTES]);

#endif
