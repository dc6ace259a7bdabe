/* Reads large values on a worker thread. Call these functions on the connection's loop. */
#ifndef DW_RESP_EXEC_LARGE_READ_H
#define DW_RESP_EXEC_LARGE_READ_H

#include "replication/server/resp/command.h"

struct reading;

/* True if any of the first `count` keys has a large value. The handler must then return large_read_run(). */
bool any_large(const struct conn *, const struct cmd *, size_t count);
enum handled large_read_run(struct conn *, const struct reading *);
void large_read_discard(struct conn *); /* frees a result that is no longer needed */

#endif
