/* Judges what counters, transfers and reservations have answered. Whatever was done has its place in the commit order,
 * its LSN, and has changed some numbers. Whoever goes through that order, from zeros on, must find that
 *
 *   each number that was answered stood there then       no update is lost, no token is applied twice
 *   a stock is never below zero                          no more is given out than there is
 *   what had returned before another was asked for is before it
 *   what is there in the end is what came of it all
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
