/* The quorum rules of a cluster with ack-regions (docs/internals/regions.md), applied to a node's JSON status. */
#ifndef DW_CLI_STATUS_DOCTOR_REGIONS_H
#define DW_CLI_STATUS_DOCTOR_REGIONS_H

#include <cjson/cJSON.h>
#include <stdbool.h>

#include "dabbawal_members.h"

/* Some voters that count. The names belong to the status. Start with a zeroed struct. */
struct voter_group {
  unsigned voters, regions;
  const char *region[DW_MAX_REGIONS];
};

const char *doctor_region_of(const cJSON *status, const char *id); /* "" if unknown */
bool doctor_out_of_sync(const cJSON *status, const char *id);      /* the cluster has continued without its region */

/* Adds the member with this id, unless it is not a voter or its region is out of sync. */
void voter_group_add(struct voter_group *, const cJSON *status, const char *id);
/* Returns all voters that count, except the one with the id `without`, which may be "". */
struct voter_group voter_group_all(const cJSON *status, const char *without);
/* Returns the fewest voters and regions that acknowledge a sync write if `all` are the voters that count. */
struct voter_group voter_group_needed(const cJSON *status, const struct voter_group *all);
/* Returns true if the group could acknowledge a sync write by itself. A promotion needs a promise from such a group. */
bool voter_group_is_quorum(const struct voter_group *, const cJSON *status, const struct voter_group *all);

#endif
