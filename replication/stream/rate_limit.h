/* A limit on the bytes per second that several senders may send in total.
 *
 * A sender asks for its allowance, sends, and is charged afterwards, so a message of any size can go out whole. The
 * charge is the sender's debt. Time pays off the debts at the configured rate, in equal parts for all senders that have
 * one, and a sender waits while it owes more than one slice (RATE_SLICE_NS at the full rate). As a result:
 *
 *   - busy senders get equal shares, and the share of a slow sender goes to the others;
 *   - a huge message delays only the sender that sent it;
 *   - idle time earns no credit, so a sender starts with at most two slices;
 *   - debts are in bytes, so a new rate also applies to what was sent before.
 *
 * No I/O and no locking. The caller supplies a monotonic time. A zeroed struct has no limit. */
#ifndef DW_REPLICATION_RATE_LIMIT_H
#define DW_REPLICATION_RATE_LIMIT_H

#include <stddef.h>
#include <stdint.h>

#define RATE_SLICE_NS 10000000u
#define RATE_MIN_ALLOWANCE 1024u /* keeps the overhead of message headers small at low rates */

/* One sender. Zero-initialize it, and call rate_limit_leave before it is moved or freed. */
struct rate_share {
  struct rate_share *next; /* in the list of debtors, while debt > 0 */
  double debt;             /* bytes */
};

struct rate_limit {
  uint64_t bytes_per_s; /* 0: no limit */
  uint64_t now_ns;      /* the debts are paid up to this time */
  struct rate_share *debtors;
  unsigned debtor_count;
  uint64_t charged_bytes; /* the total of all charges under a limit */
};

/* Changes the rate from now on. 0 removes the limit and cancels all debts. */
void rate_limit_set(struct rate_limit *, uint64_t bytes_per_s, uint64_t now_ns);
/* Returns how many bytes the sender should send now: 0 if it must wait, SIZE_MAX if there is no limit. */
size_t rate_limit_allowance(struct rate_limit *, const struct rate_share *, uint64_t now_ns);
/* Records what the sender has sent, which may be more or less than its allowance. */
void rate_limit_charge(struct rate_limit *, struct rate_share *, size_t bytes, uint64_t now_ns);
/* Returns when the sender gets an allowance if the number of debtors stays the same. The time may be in the past. */
uint64_t rate_limit_due(const struct rate_limit *, const struct rate_share *);
/* Cancels the sender's debt. */
void rate_limit_leave(struct rate_limit *, struct rate_share *);

#endif
