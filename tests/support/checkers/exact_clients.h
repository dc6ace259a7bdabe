/* RESP clients that update counters, transfer and reserve. A client retries an unanswered operation with the same
 * token, on whichever node its caller connects it to, until it knows the outcome. exact_check.h checks the operations
 * that the clients have recorded. */
#ifndef DW_TEST_EXACT_CLIENTS_H
#define DW_TEST_EXACT_CLIENTS_H

#include <stdatomic.h>

#include "tests/support/checkers/exact_check.h"
#include "tests/support/resp_wire.h"

enum exact_doing {
  EXACT_NOTHING,
  EXACT_ADD,      /* INCRBY, with DW.ONCE or DW.TOKEN */
  EXACT_TRANSFER, /* WATCH, MGET, MULTI, EXEC; what is in doubt is asked with DW.OUTCOME */
  EXACT_RESERVE,
  EXACT_CONFIRM,
  EXACT_CANCEL
};

/* One connection, one thread. */
struct exact_client {
  uint64_t rnd;
  struct wire wire; /* opened by the caller */
  int node;         /* the caller's */
  bool reads;       /* accounts alone */
  bool long_writes; /* some increments are scripts that also copy a large hash, and append to a long string */
  struct exact_event *events;
  size_t cap;
  atomic_size_t count, looks; /* the operations and the reads that it has completed */
  atomic_bool has_ended;
  unsigned long asked_again, given_up, conflicts, expired;
  char wrong[400]; /* an answer that nothing allows */

  /* What it is about. */
  enum exact_doing doing;
  char token[40];
  struct exact_event now;
  uint64_t hold_ms, wait_ns; /* of a reservation: for how long; until when it does nothing */
  bool noted;                /* it is done, and asks once more */
  bool doubt;                /* it was sent, and perhaps done */
  bool asking;               /* for its outcome, without an answer: the question alone may have given the token up */
  bool hopeless;             /* it must be refused from now on */
};

void exact_init(struct exact_client *, uint64_t rnd, bool reads);
/* Goes on until it is over and it knows what came of all it has asked. Who reads looks at all accounts at one point, of
 * any node: transfers leave their sum alone. `connect` opens the wire, or does not; it is asked again each time that
 * the last connection was of no use. */
void exact_run(struct exact_client *, const atomic_bool *over, bool (*connect)(struct exact_client *), int pause_ms);
/* Waits until the running clients have done enough for exact_judge. The cluster must take writes. */
void exact_await_enough(const struct exact_client *, int n);
/* After exact_run. The last of the n reads. `primary` is connected. Prints what was done; frees the events. */
bool exact_judge(struct exact_client *, int n, struct wire *primary, char *why, size_t cap);

#endif
