/* Adding, removing and configuring the members of a running cluster. The conventions of dabbawal.h apply.
 *
 * A cluster's members come from each node's `peers` option until the first change. That change stores the members and
 * `acks` in a replicated record, and upgrades the cluster to data format 3, which cannot be undone. From then on every
 * node uses the record and ignores its own `peers` and `acks` options. See docs/operations/members.md. */
#ifndef DABBAWAL_MEMBERS_H
#define DABBAWAL_MEMBERS_H

#include "dabbawal.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_MAX_MEMBERS 64
#define DW_MAX_REGIONS 8 /* among the voters, if "ack-regions" is set */

typedef enum {
  DW_MEMBER_LEARNER = 1, /* receives the log, but its acknowledgements and votes do not count yet */
  DW_MEMBER_VOTER = 2,
  DW_MEMBER_REMOVED = 3 /* listed only while its removal is pending */
} dw_member_state;

typedef struct {
  uint64_t node_id;        /* 0 if no node has answered at the address yet */
  uint8_t incarnation[16]; /* identifies the node's data directory; all zero if unknown */
  dw_member_state state;
  uint32_t priority; /* the failover priority; 0 means that the node is never promoted automatically */
  char name[DW_NAME_BYTES];
  char address[DW_ADDRESS_BYTES];        /* where other nodes connect */
  char client_address[DW_ADDRESS_BYTES]; /* empty if unknown */
  char region[DW_REGION_BYTES];
  uint32_t max_lag_ms; /* the lag at which this member counts as unhealthy; 0 if it has no limit of its own */
  uint64_t reserved[4];
} dw_member_info;

typedef enum {
  DW_REGION_LOSS_WAIT,    /* sync writes fail until enough regions are back */
  DW_REGION_LOSS_CONTINUE /* the primary records the loss in the coordinator, and then continues without the region */
} dw_region_loss;

typedef struct {
  uint64_t version; /* increases with each change; 0 if the members still come from the `peers` option */
  dw_mode mode;     /* the replication mode that promotions assume */
  uint32_t acks;
  uint32_t ack_regions; /* a sync write waits for voters in this many other regions */
  dw_region_loss on_region_loss;
  uint32_t region_timeout_ms; /* a region is lost when none of its voters has kept up for this long */
  int pending;                /* this version is in the log, but this node does not know it to be committed */
  int removed;                /* this node has been removed from the cluster */
  uint32_t count;
  dw_member_info member[DW_MAX_MEMBERS + 1]; /* with room for one member whose removal is pending */
  uint64_t reserved[8];
} dw_membership;

/* Copies the newest membership that this node knows. Any thread, on any node; does not wait for disk or network.
 * Errors: DW_INVALID (a NULL argument), DW_NO_MEMORY. */
DW_API int dw_member_list(dw_engine *, dw_membership *);

typedef enum {
  DW_PROTECTION_OFF,     /* "ack-regions" is 0 */
  DW_PROTECTION_FULL,    /* writes reach as many regions as "ack-regions" asks for, and another region can take over */
  DW_PROTECTION_REDUCED, /* one of those does not hold; dw_regions.reason says why */
  DW_PROTECTION_UNKNOWN  /* the coordinator's record of the regions is missing, or this node has not read it */
} dw_protection;

/* Why the protection is reduced. If several reasons apply, the first is given. Later versions may add more. */
typedef enum {
  DW_REDUCED_NONE,
  DW_REDUCED_OUT_OF_SYNC, /* the cluster has continued without a region, and sync writes are in fewer */
  DW_REDUCED_NOT_SYNC,    /* the mode of a voter is not sync, so as the primary it waits for no other region */
  DW_REDUCED_NO_FAILOVER  /* the voters outside the primary's region could not promote one of themselves */
} dw_reduced_reason;

typedef struct {
  char name[DW_REGION_BYTES];
  uint32_t voters;
  uint32_t connected; /* of the voters, including the primary itself; only a primary knows this */
  int in_sync;        /* its voters count, and may be promoted; always set with DW_REGION_LOSS_WAIT */
} dw_region_info;

typedef struct {
  dw_protection protection;
  int blocked; /* on a primary: too few regions are connected, so sync writes fail */
  uint32_t count;
  dw_region_info region[DW_MAX_REGIONS];
  uint64_t reason; /* a dw_reduced_reason */
  uint64_t reserved[7];
} dw_regions;

/* Copies the state of the voters' regions; there are none without a membership record. Any thread, on any node; does
 * not wait for disk or network. Errors: DW_INVALID (a NULL argument). */
DW_API int dw_regions_get(dw_engine *, dw_regions *);

/* Options of a change. Zero-initialize the struct, or pass NULL for the defaults. */
typedef struct {
  /* Commits the change without the acknowledgements that make it safe, also while another change is pending. Nodes
   * that miss a forced change can elect a second primary, so use it only if the missing nodes will not return. */
  int force;
  uint32_t timeout_ms; /* how long to wait for the commit; 0 means 5000 */
  uint64_t reserved[2];
} dw_member_options;

/* The following calls change the membership. Call them on the primary, from any thread. They copy their strings and
 * block until the change is committed. A change that the record already has returns DW_OK and writes nothing.
 *
 * After these errors nothing has changed:
 *   DW_READ_ONLY             This node is not the primary.
 *   DW_INVALID               An argument is wrong, or the cluster could not work with the result.
 *   DW_NOT_FOUND             There is no such member.
 *   DW_LOCKED                Another change is in progress or pending. The primary also makes changes, so try again.
 *   DW_NOT_ENOUGH_FOLLOWERS  The connected members cannot commit the change.
 *   DW_UNSUPPORTED           A node runs a release that does not support membership changes.
 *   DW_NO_SPACE              The disk is full.
 *   DW_NO_MEMORY             Memory ran out.
 * After DW_TIMEOUT, DW_FENCED, DW_IO and DW_CLOSED, dw_last_in_doubt tells whether the change may still be committed.
 * dw_member_list on the primary then shows the result. */

/* Adds the node that listens at `address` ("host:port", up to 63 bytes) as a learner, and does not wait for it. The
 * primary gives it a vote by itself once it has caught up. The node must be started as a follower of the primary,
 * before or after this call. */
DW_API int dw_member_add(dw_engine *, const char *address, const dw_member_options *);

/* Removes a member, given by name, address or decimal node id. The other nodes refuse it from then on. A primary cannot
 * remove itself (DW_INVALID). To remove the primary, call this on the follower that is to replace it: that node
 * switches over first, and can also fail with the errors of dw_promote. */
DW_API int dw_member_remove(dw_engine *, const char *member, const dw_member_options *);

/* Changes one setting of a member: "priority", "region", "address" or "max-lag" (a duration such as "5s"; "0"
 * removes the limit). "confirmed-region" sets the region and makes it count for residency rules; it needs a release
 * with that feature on all nodes. Both kinds of region give DW_RESIDENCY if a rule forbids the region. A region has up
 * to 31 ASCII characters, without spaces, commas, quotes or backslashes. The value overrides the node's own option. */
DW_API int dw_member_set(dw_engine *, const char *member, const char *name, const char *value,
                         const dw_member_options *);

/* Changes one setting of the cluster: "acks", "ack-regions", "region-timeout" (a duration such as "2s") or
 * "on-region-loss" ("wait" or "continue"). "continue" needs a coordinator. "acks" must be at least 1 and less than the
 * number of voters, and "ack-regions" less than the number of the voters' regions. */
DW_API int dw_cluster_set(dw_engine *, const char *name, const char *value, const dw_member_options *);

#ifdef __cplusplus
}
#endif
#endif
