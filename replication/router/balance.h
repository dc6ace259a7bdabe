/* Decides which follower serves a read, and keeps a circuit breaker for each node. Does no I/O: the caller passes the
 * time and the random state. */
#ifndef DW_ROUTER_BALANCE_H
#define DW_ROUTER_BALANCE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ROUTER_NODES 64u /* a set of nodes fits into a uint64_t */
#define NO_NODE (-1)
#define BREAKER_FAILURES 3u /* consecutive failures that open a breaker */
#define BREAKER_OPEN_MS 1000u
#define BREAKER_RECOVERY_MS 3000u

/* From the weakest to the strongest. */
enum read_kind { READ_EVENTUAL, READ_BOUNDED, READ_SESSION, READ_STRONG, READ_SETTLED };
struct read_level {
  enum read_kind kind;
  uint64_t value; /* READ_BOUNDED: milliseconds; READ_SESSION: an LSN; otherwise 0 */
};
#define LATEST_LSN UINT64_MAX /* the LSN of the default level, which stands for the read point (read_point.h) */

enum breaker_state { BREAKER_CLOSED, BREAKER_OPEN, BREAKER_RECOVERING };

/* What the choice knows about one node. It starts zeroed. */
struct candidate {
  bool serves; /* a follower of the current primary that answers probes and has no apply delay */
  bool local;  /* it is in the router's region */
  uint64_t staleness_ms, lag_ms, latency_us;
  unsigned load; /* clients that are waiting for it */
  unsigned failures, trips;
  uint64_t open_until_ms; /* 0: the breaker has never opened */
};

enum breaker_state breaker_state(const struct candidate *, uint64_t now_ms);
/* Records a failed read. At most half of the followers, rounded up, have an open breaker at one time. */
void breaker_failure(struct candidate *all, size_t count, size_t failed, uint64_t now_ms);
void breaker_success(struct candidate *, uint64_t now_ms);
void balance_sample(struct candidate *, uint64_t latency_us);

struct read_request {
  struct read_level level;
  uint64_t avoid;     /* a bit for each node that has already failed this read */
  bool primary_local; /* the primary is in the router's region, so it is better than a remote follower */
};
/* Returns a follower's index, or NO_NODE if the primary should serve the read. */
int balance_choose(const struct candidate *all, size_t count, const struct read_request *, uint64_t now_ms,
                   uint64_t *random);

#endif
