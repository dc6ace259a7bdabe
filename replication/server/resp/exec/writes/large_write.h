/* Builds the batch of a large write on a worker thread. Call these functions on the connection's loop. */
#ifndef DW_RESP_EXEC_LARGE_WRITE_H
#define DW_RESP_EXEC_LARGE_WRITE_H

#include "dabbawal.h"
#include "replication/server/resp/command.h"

#define LARGE_COMMAND ((size_t)256 << 10) /* bytes of arguments from which a command counts as large */

/* For a command that writes `pairs` keys and values, starting at its first argument. True: a worker has started to
 * build the batch, or the batch waits for the store, and the handler must return HANDLE_LATER. */
bool large_write_later(struct conn *, const struct cmd *, size_t pairs);
/* Returns the worker's batch, or builds one now. The connection or the loop owns it. NULL: *rc is the error. */
dw_batch *large_write_batch(struct conn *, const struct cmd *, size_t pairs, int *rc);
void large_write_discard(struct conn *); /* call when the command has ended */

#endif
