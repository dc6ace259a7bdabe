/* What all connections of a server may hold together, in commands that have come in part, transactions that are queued and replies
 * that are not sent. Numbers alone: no sockets, no clock, no allocation; any thread.
 *
 *   budget_ask     before a connection takes more memory for something large: is there room for it?
 *   budget_settle  what it holds now, however it came to that
 *
 * A connection with little costs nothing and is refused nothing, so that small commands go on when the budget is used up. So all
 * hold `limit` at the most, BUDGET_FREE for each connection, and one small reply more each. */
#ifndef DW_RESP_BUDGET_H
#define DW_RESP_BUDGET_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define BUDGET_FREE ((size_t)128 << 10)
#define BUDGET_LEAST ((size_t)192 << 20) /* of a default: the largest command (RESP_MAX_COMMAND) fits */

struct budget {
  atomic_size_t limit; /* may fall below what is used: then nobody gets more */
  atomic_size_t used;
};

#define BUDGET_KEEP_ALL SIZE_MAX

/* *held is what the budget counts for one connection; the caller stores it, starting with 0. Returns true if *held is
 * now at least `wanted`. Otherwise *held drops to at most `keep`, and the caller must free the rest at once. Asking and
 * releasing are one atomic step: if two connections block each other and give up at the same time, the second gets what
 * the first released. */
bool budget_ask(struct budget *, size_t *held, size_t wanted, size_t keep);
void budget_settle(struct budget *, size_t *held, size_t really);        /* may go beyond the limit */
bool budget_is_used_up(const struct budget *);

/* The limit where none is set: a quarter of the memory that the process may use, which holds much else. */
size_t budget_default(uint64_t memory);

#endif
