/* Makes a blocking command behave as if it had been sent once.
 *
 * A repeat must have the same arguments as the attempt that used its token, so the router cannot shorten its timeout.
 * It interrupts the command instead, by shutting down the sending side of the link. The node then answers at once, with
 * the result if there is one, and otherwise as after a timeout. A pop that got nil has certainly taken nothing.
 *
 * A blocking command is alone on its link, so a client has at most one in progress, and it can always be interrupted.
 */
#ifndef DW_ROUTER_BLOCKING_H
#define DW_ROUTER_BLOCKING_H

#include "wal/base/bytes.h"

struct blocking {
  size_t request;      /* its index in the client's queue, plus one */
  uint64_t began_ms;   /* when all earlier requests had been answered; 0: not yet */
  uint64_t timeout_ms; /* 0: no limit */
  bool waits;          /* false for XREAD without BLOCK, for example */
  bool delayed;        /* the node's timer started later than `began_ms` */
  bool renews;         /* it was interrupted in order to get a new token */
  bool revokes;        /* DW.OUTCOME precedes this attempt, which gets the stored reply or CONFLICT at once */
  bool after_outage;   /* the pipeline that the client is sending has had to wait for a node */
  unsigned dollars;    /* the IDs of XREAD that are "$" */
  unsigned lookups;    /* of those IDs, whose replies are still to come */
  struct buf ids;      /* what they stand for, as bulk strings */
  /* The time that a read spends waiting for the read policies counts towards its timeout. */
  size_t policy_request; /* like `request` */
  uint64_t policy_began_ms;
};

struct client;
struct link;

/* Call before any requests are sent, also if there are none. */
void blocking_note_outage(struct client *);
/* Call while the first request blocks or loads policies. Ends a client that has left if its pop must not be sent. */
void blocking_check_first(struct client *);
/* Call before sending a blocking request. Returns true if this module sends the request itself. */
bool blocking_send(struct client *, struct link *);
/* Sends the request after the last lookup. */
void blocking_take_lookup(struct client *, struct link *, const uint8_t *reply, size_t n);
/* These pass a command's start and IDs from one lane to another. The first takes the first request, whose index in the
 * front is `request`. The second takes the one that is joining the queue. */
void blocking_suspend(struct client *lane, struct blocking *saved, size_t request);
void blocking_resume(struct client *lane, const struct blocking *saved);
/* Interrupts the first request, which must be a blocking one in flight, if it has to end now. */
void blocking_interrupt_if_due(struct client *, struct link *);

#endif
