/* See doctor_regions.h. */
#include "replication/cli/status/doctor_regions.h"

#include <string.h>

#include "replication/server/status/status_fields.h"

const char *doctor_region_of(const cJSON *status, const char *id) {
  return field_text(field_membership_entry(status, id), "region");
}

bool doctor_out_of_sync(const cJSON *status, const char *id) {
  return field_region_out_of_sync(status, doctor_region_of(status, id));
}

/* Numbers the regions from 1. Returns 0 if the member is not a voter or its region is out of sync. */
static unsigned region_id(const cJSON *status, const cJSON *member) {
  const cJSON *one, *members = field_list(field_object(status, "membership"), "members");
  const char *name[REGION_IDS] = {NULL};
  cJSON_ArrayForEach(one, members) {
    unsigned id = 1;
    if (!field_is(one, "state", "voter")) continue;
    while (id < REGION_IDS - 1 && name[id] && strcmp(name[id], field_text(one, "region")) != 0) id++;
    name[id] = field_text(one, "region");
    if (one == member) return field_region_out_of_sync(status, name[id]) ? 0 : id;
  }
  return 0;
}

void voter_group_add(struct voter_group *g, const cJSON *status, const char *id) {
  const unsigned region = region_id(status, field_membership_entry(status, id));
  if (!region) return;
  g->voters++;
  g->regions += !(g->in >> region & 1);
  g->in |= 1u << region;
}

static uint8_t setting(const cJSON *membership, const char *name) {
  const double n = field_number(membership, name);
  return n < 0 ? 0 : n < UINT8_MAX ? (uint8_t)n : UINT8_MAX;
}

struct voter_set voter_set_of(const cJSON *status, const char *without) {
  const cJSON *one, *membership = field_object(status, "membership"), *members = field_list(membership, "members");
  struct voter_set all = {.acks = setting(membership, "acks"), .mode = DW_SYNC};
  all.regions = (struct region_rule){.acks = setting(membership, "ack_regions"), .since = 1};
  cJSON_ArrayForEach(one, members) {
    if (!field_is(one, "state", "voter") || all.voters == DW_MAX_MEMBERS) continue;
    all.voters++;
    all.in_region[*without && field_is(one, "node_id", without) ? 0 : region_id(status, one)]++;
  }
  return voters_within(&all, REGIONS_ALL - 1); /* all ids but 0 */
}

bool voter_group_is_quorum(const struct voter_group *g, const struct voter_set *all) {
  uint8_t others[REGION_IDS];
  for (unsigned id = 0; id < REGION_IDS; id++) others[id] = g->in >> id & 1 ? 0 : all->in_region[id];
  return g->voters >= voters_blocking(all) && !voters_outnumber_by_region(all, others);
}
