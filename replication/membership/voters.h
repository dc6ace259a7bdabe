/* The voters of a membership record, as one node counts them. No I/O.
 *
 * A committed or forced record has one set of voters. A pending record has two, its own and that of the previous
 * version. Writes then need the acknowledgements of both sets, and a promotion needs the promises of both. */
#ifndef DW_MEMBERSHIP_VOTERS_H
#define DW_MEMBERSHIP_VOTERS_H

#include "engine/membership/member_record.h"

enum { VOTERS_NEW, VOTERS_OLD, VOTER_SETS };

struct voter_set {
  uint32_t voters; /* including this node, if it is one */
  uint32_t acks;
  dw_mode mode;
  bool self; /* this node is a voter */
};

/* Another member. */
struct voter {
  uint64_t node_id;
  struct hash128 incarnation;
  uint8_t sets; /* bit s: it votes in set s. 0 for a learner */
  char address[DW_ADDRESS_BYTES];
};

struct voters {
  unsigned sets; /* 0 if there is no record */
  struct voter_set set[VOTER_SETS];
  dw_lsn pending_lsn; /* the LSN of the record while it is pending, else 0 */
  uint64_t self_id;
  size_t count;
  struct voter other[DW_MAX_MEMBERS];
};

/* Fills `out` for the node with the given identity. `pending_lsn` is 0 if the record is committed. */
void voters_of(const struct member_record *, dw_lsn pending_lsn, uint64_t node_id, const struct hash128 *incarnation,
               struct voters *out);

/* Returns the promises that a promotion needs from a set, including that of the candidate. */
uint32_t voters_promises(const struct voter_set *);
/* Returns the size of the smallest group of voters that intersects every such group of promises. */
uint32_t voters_blocking(const struct voter_set *);

#endif
