/* What the failover machine needs to know of its node, from what the engine reports of itself. Only
 * failover_see_membership calls the engine. */
#ifndef DW_REPLICATION_FAILOVER_NODE_H
#define DW_REPLICATION_FAILOVER_NODE_H

#include "dabbawal.h"
#include "engine/lifecycle/identity.h"
#include "engine/maintenance/forecast.h"
#include "engine/membership/member_record.h"
#include "replication/failover/machine.h"
#include "replication/membership/uncounted_followers.h"

/* The engine is not open yet. has_data: its directory is not new; epoch: the last one that it has begun, 0: none. */
void failover_see_closed(bool has_data, uint64_t epoch, struct failover_status *);
/* Returns the epoch of the node's last promise, if that was to another node and it has begun no epoch since; else 0. */
uint64_t failover_stored_vote(const struct node_file *);
void failover_see(const dw_status *, const struct uncounted *, struct failover_status *);

/* Adds the engine's membership to the result of failover_see, which was given the same status. */
void failover_see_membership(dw_engine *, const dw_status *, struct failover_status *);
/* The part of it that evaluates a record, for the node with this incarnation. */
void failover_see_record(const struct member_record *, bool pending, const struct hash128 *incarnation,
                         const dw_status *, struct failover_status *);

/* Adds the state of the disk to the result of failover_see. */
void failover_see_disk(const struct disk_usage_report *, struct failover_status *);

/* Adds that the node was removed from the cluster. It then takes no lease and follows no primary. Call it last. */
void failover_see_removed(struct failover_status *);

/* Opening may take an hour, as long as the thread that does it gets on: one that waits for a disk that hangs uses no
 * processor. cpu_ns: what that thread has used so far. True: it has stood still for DISK_HANG_NS. Starts with zeros. */
struct failover_opening {
  uint64_t moved_ns, cpu_ns;
};
bool failover_opening_hangs(struct failover_opening *, uint64_t now_ns, uint64_t cpu_ns);

/* It was to open as the last primary, and has opened as a follower, its log ending in `epoch`. DW_OK: because it had
 * stopped in good order: it is to ask for promises. DW_STALE: somebody else was promoted since, off the record. */
int failover_still_last(uint64_t epoch, uint64_t own_epoch);

#endif
