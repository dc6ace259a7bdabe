/* Checks the replies to counter updates, transfers and reservations. Every completed operation has an LSN and has
 * changed some counters. A replay in LSN order, starting from zero, must show that:
 *
 *   each reply has the counter's value at that point   (no update is lost, and no token is applied twice)
 *   a stock is never below zero
 *   an operation that returned before another one started has the lower LSN
 *   the final values equal the result of the replay
 */
#ifndef DW_TEST_EXACT_CHECK_H
#define DW_TEST_EXACT_CHECK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct logged_op {
  int key;
  int64_t by;
  bool told;   /* the client knows what came of it */
  int64_t now; /* namely this */
};

struct exact_event {
  uint64_t invoked, returned; /* one clock; of all attempts together */
  uint64_t lsn;
  bool expired; /* perhaps: what goes back by itself goes together, in one commit */
  int changes;
  struct logged_op change[2];
};

struct exact_number {
  bool stock;
  int64_t end; /* what the store has when all is quiet */
};

/* False: a violation, told in `why`. The events are sorted. */
bool judge_exact(struct exact_event *, size_t n, const struct exact_number *, int keys, char *why, size_t cap);

#endif
