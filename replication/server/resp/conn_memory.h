/* How a connection uses the server's memory budget (memory_budget.h). All sizes are in bytes. Call these functions on
 * the connection's event loop. */
#ifndef DW_RESP_CONN_MEMORY_H
#define DW_RESP_CONN_MEMORY_H

#include <stdbool.h>

#include "wal/base/bytes.h"

struct conn;

/* Call before appending much data to a reply or a transaction. Returns DW_NO_MEMORY if `into` may not grow by n bytes;
 * memory_later then tells whether waiting can help. */
int memory_reserve(struct conn *, struct buf *into, size_t n);
/* The same for a reply or a batch that a worker builds. It counts until the caller sets memory.for_worker to 0. */
int memory_reserve_for_worker(struct conn *, size_t n);
/* True if memory was refused but may become available. The handler must then return HANDLE_LATER without a reply. */
bool memory_later(struct conn *, int rc);
/* For BLOCK_MEMORY: true if the wait is over, because the memory was granted or the time ran out. */
bool memory_wait_over(struct conn *, uint64_t now_ns);
int memory_refuses(struct conn *); /* DW_NO_MEMORY if the current command has waited too long */
void memory_update(struct conn *); /* updates the budget after buffers have changed */
/* Returns how much may accumulate: `usual`, or less if the budget is used up or the client has not authenticated. */
size_t soft_limit(const struct conn *, size_t usual);

/* Like memory_reserve, for the argument that is arriving. Call before reading more of a command. */
int memory_for_input(struct conn *);
/* The last attempt after memory_for_input has failed. False: the input's share of the budget has been released, and the
 * caller must refuse the command. */
bool memory_for_input_or_yield(struct conn *);
int input_grow(struct conn *); /* makes space in the input buffer; DW_NO_MEMORY if the allocation fails */

/* Returns the pages of an unneeded part of a large allocation to the OS, because releasing them all in free() would
 * take milliseconds. Returns the amount released. */
size_t memory_give_back(const void *, size_t n);
void memory_sent(const struct buf *, size_t from, size_t to); /* the same for the part of a reply that has been sent */
void memory_shrink(struct buf *);                             /* frees the unused capacity, if it is large */

#endif
