/* Decides from a membership record which nodes count as removed. No I/O. */
#ifndef DW_MEMBERSHIP_REMOVED_NODES_H
#define DW_MEMBERSHIP_REMOVED_NODES_H

#include "engine/membership/member_record.h"
#include "replication/protocol/message.h"

/* Returns true if the record, committed or not, removes this node from the cluster `cluster_id`. */
bool removed_by_record(const struct member_record *, const struct hash128 *cluster_id, uint64_t node_id,
                       const struct hash128 *incarnation);

/* Returns the node's entry if its removal is committed, and otherwise NULL. `pending` is true while the record itself
 * is not known to be committed. The record may be NULL.
 *
 * If the incarnation is NULL or zero, the id alone decides. It then matches only if no other node in the record has it
 * that is still a member, or whose removal is pending. */
const struct member_entry *removed_for_good(const struct member_record *, bool pending, uint64_t node_id,
                                            const struct hash128 *incarnation);

/* Returns true if a refusal reports the removal of exactly this node from exactly this cluster. */
bool removal_names(const struct msg_removal *, const struct hash128 *cluster_id, uint64_t node_id,
                   const struct hash128 *incarnation);

#endif
