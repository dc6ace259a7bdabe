/* Adds the rules for regions to the marks of one set of voters; a part of ack_voters.h. No I/O.
 * engine/membership/REGIONS.md explains the rules. */
#ifndef DW_REPLICATION_ACK_REGIONS_H
#define DW_REPLICATION_ACK_REGIONS_H

#include "replication/stream/ack_quorum.h"

/* Returns true if the follower counts in set s when these regions are in sync. */
static inline bool quorum_votes(const struct ack_quorum *q, const struct quorum_follower *f, unsigned s,
                                region_mask in_sync) {
  return f->sets >> s & 1 && region_counts(&q->set[s], in_sync, f->region_of[s]);
}

/* `set` is voters_within of set s, and `marks` counts its followers. */
void quorum_add_regions(const struct ack_quorum *, unsigned s, region_mask in_sync, const struct voter_set *set,
                        struct ack_marks *marks);
/* Makes *out hold for `other` too. */
void region_marks_intersect(struct region_marks *out, const struct region_marks *other);

#endif
