/* Counts acknowledgements by the voters of a membership record; the part of ack_quorum.h for such clusters. No I/O.
 * engine/membership/README.md explains the rules. */
#ifndef DW_REPLICATION_ACK_VOTERS_H
#define DW_REPLICATION_ACK_VOTERS_H

#include "replication/stream/ack_quorum.h"

/* For quorum_judge: decides in which sets each follower counts. Returns true if the marks may have changed. */
bool quorum_assign_voters(struct ack_quorum *, const struct peer_ids *);
/* For quorum_judge: returns the follower's standing, given the one that its address alone would give it. */
enum ack_standing quorum_member_standing(const struct quorum_follower *, enum ack_standing by_address);
/* For quorum_boil: fills in the marks that hold in every set. */
void quorum_voter_marks(const struct ack_quorum *, struct ack_marks *);

region_mask region_list_mask(const struct region_list *, const struct voters *);
/* Makes writes need a quorum of the recorded regions, and also one of `wanted` unless that is NULL. */
void quorum_require(struct ack_quorum *, const struct voters *, const struct region_list *recorded,
                    const struct region_list *wanted);
/* Returns the position that a write quorum of these regions has reached, or 0 if none is connected. */
dw_lsn quorum_list_reached(const struct ack_quorum *, region_mask in_sync, enum ack_level);

/* Returns true if the voter at address i is gone, because a new node answers there. */
bool quorum_replaced(const struct ack_quorum *, const struct peer_ids *, size_t i);
/* Returns true if the node is connected and has received the log up to `lsn`. */
bool quorum_caught_up(const struct ack_quorum *, uint64_t node_id, const struct hash128 *incarnation, dw_lsn lsn);

struct quorum_shortage {
  unsigned set;        /* VOTERS_OLD: for storing the record. VOTERS_NEW: for the writes after it */
  uint32_t have, need; /* voters, including the primary; there is no shortage if have >= need */
  bool regions;        /* they count regions instead */
  const char *missing; /* the address of a voter that is not available, or NULL; points into the peer_ids */
};
/* Checks whether the followers that have caught up to `lsn` can commit the pending record that `ids` describes. */
struct quorum_shortage quorum_check_change(const struct ack_quorum *, const struct peer_ids *ids, dw_lsn lsn);

#endif
