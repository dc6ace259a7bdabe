/* Applies the nodes' own quorum rules (voters.h) to a node's JSON status, for the doctor and for drills. */
#ifndef DW_CLI_STATUS_DOCTOR_REGIONS_H
#define DW_CLI_STATUS_DOCTOR_REGIONS_H

#include <cjson/cJSON.h>
#include <stdbool.h>

#include "replication/membership/voters.h"

/* Some voters that count. Start with a zeroed struct. */
struct voter_group {
  unsigned voters, regions;
  region_mask in;
};

const char *doctor_region_of(const cJSON *status, const char *id); /* "" if unknown */
bool doctor_out_of_sync(const cJSON *status, const char *id);      /* the cluster has continued without its region */

/* Adds the member with this id, unless it is not a voter or its region is out of sync. */
void voter_group_add(struct voter_group *, const cJSON *status, const char *id);
/* Returns the voters that count, except the one with the id `without`, which may be "". See voters_within. */
struct voter_set voter_set_of(const cJSON *status, const char *without);
/* Returns true if the group could acknowledge a sync write by itself, so that a promotion needs one of its promises. */
bool voter_group_is_quorum(const struct voter_group *, const struct voter_set *);

#endif
