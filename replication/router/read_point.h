/* Lets a follower serve a read that must see every acknowledged write, whichever router made it. Does no I/O.
 *
 * The router asks the primary for its read point, an LSN that covers all acknowledged writes, and the follower waits
 * until it has applied that LSN. A read may use only the answer to a request that was sent after the read arrived. One
 * request is in flight at a time, so all reads that arrive meanwhile share the next one. */
#ifndef DW_ROUTER_READ_POINT_H
#define DW_ROUTER_READ_POINT_H

#include <stdbool.h>
#include <stdint.h>

/* How long reads wait for a primary that is reachable but gives no read point. This covers a switchover. */
#define READ_POINT_WAIT_MS 500u

/* The level of a read for which neither a policy nor DW.READ sets one. */
enum default_read {
  DEFAULT_READ_AUTO,   /* strong while a nearby primary answers, and otherwise session */
  DEFAULT_READ_STRONG, /* sees every acknowledged write */
  DEFAULT_READ_SESSION /* sees the writes that this router has acknowledged */
};

/* It starts zeroed, except for `level` and `wait_ms`. */
struct read_point {
  enum default_read level;
  uint64_t wait_ms;          /* at most READ_POINT_WAIT_MS */
  bool available;            /* the primary is reachable, reports read points, and may be asked at this level */
  bool wanted, in_flight;    /* a request must be sent; a request has no answer yet */
  uint64_t asked, answered;  /* the numbers of the last request, and of the last one that gave an LSN */
  uint64_t lsn;              /* that LSN; 0 after a change of the primary */
  uint64_t waiting_since_ms; /* since when reads have had no answer; 0: none has waited since the last one */
};

enum point_verdict { POINT_FOLLOWER, POINT_WAIT, POINT_PRIMARY };

/* Returns the number of the first request whose answer a read that arrives now may use. */
static inline uint64_t read_point_ticket(const struct read_point *p) {
  return p->asked + 1;
}

/* True if reads at the default level now see every acknowledged write. */
bool read_point_is_strong(const struct read_point *, uint64_t now_ms);
/* Decides who may serve the read. POINT_WAIT sets `wanted`. */
enum point_verdict read_point_decide(struct read_point *, uint64_t ticket, uint64_t now_ms);
uint64_t read_point_lsn(const struct read_point *, uint64_t now_ms); /* that a follower must have applied */
bool read_point_ask(struct read_point *);                            /* true if the caller must send a request */
void read_point_answered(struct read_point *, uint64_t lsn);
void read_point_failed(struct read_point *);
void read_point_primary_found(struct read_point *, bool same_epoch); /* voids the request in flight */

#endif
