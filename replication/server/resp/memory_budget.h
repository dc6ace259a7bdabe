/* The limit on the memory that all of a server's connections hold together in partly received commands, queued
 * transactions and unsent replies. This module only counts bytes: it uses no sockets or clock and allocates nothing.
 * Any thread may call it.
 *
 *   budget_ask     reserves memory before a large allocation
 *   budget_update  records what a connection holds now, whether or not it asked first
 *
 * A connection that holds at most BUDGET_FREE bytes is not counted and never refused, so small commands still work
 * when the budget is used up. The real total is therefore at most `limit`, plus BUDGET_FREE and one small reply for
 * each connection. */
#ifndef DW_RESP_MEMORY_BUDGET_H
#define DW_RESP_MEMORY_BUDGET_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define BUDGET_FREE ((size_t)128 << 10)
#define BUDGET_DEFAULT_MIN                                                                                             \
  ((size_t)192 << 20) /* the smallest default limit; the largest command (RESP_MAX_COMMAND) fits */

struct budget {
  atomic_size_t limit; /* may be lowered below `used`, in which case requests for more are denied */
  atomic_size_t used;
};

#define BUDGET_KEEP_ALL SIZE_MAX

/* *held is what the budget counts for one connection; the caller stores it, starting with 0. Returns true if *held is
 * now at least `wanted`. Otherwise *held drops to at most `keep`, and the caller must free the rest at once. Asking and
 * releasing are one atomic step: if two connections block each other and give up at the same time, the second gets what
 * the first released. */
bool budget_ask(struct budget *, size_t *held, size_t wanted, size_t keep);
void budget_update(struct budget *, size_t *held, size_t really); /* may exceed the limit */
bool budget_is_used_up(const struct budget *);

/* Returns the default limit: a quarter of `memory`, the bytes that the process may use, and at least
 * BUDGET_DEFAULT_MIN. */
size_t budget_default(uint64_t memory);

#endif
