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

static void add_member(struct voter_group *g, const cJSON *status, const cJSON *member) {
  const char *region = field_text(member, "region");
  unsigned i = 0;
  if (!field_is(member, "state", "voter") || field_region_out_of_sync(status, region)) return;
  g->voters++;
  while (i < g->regions && strcmp(g->region[i], region) != 0) i++;
  if (i == g->regions && i < DW_MAX_REGIONS) g->region[g->regions++] = region;
}

void voter_group_add(struct voter_group *g, const cJSON *status, const char *id) {
  add_member(g, status, field_membership_entry(status, id));
}

struct voter_group voter_group_all(const cJSON *status, const char *without) {
  const cJSON *one, *members = field_list(field_object(status, "membership"), "members");
  struct voter_group all = {0};
  cJSON_ArrayForEach(one, members) if (!*without || !field_is(one, "node_id", without)) add_member(&all, status, one);
  return all;
}

/* The settings count the others, and are lowered to what the regions in sync can supply. */
static unsigned needed(const cJSON *status, const char *setting, unsigned available) {
  const double wanted = field_number(field_object(status, "membership"), setting) + 1;
  return wanted < available ? (unsigned)wanted : available;
}

struct voter_group voter_group_needed(const cJSON *status, const struct voter_group *all) {
  return (struct voter_group){.voters = needed(status, "acks", all->voters),
                              .regions = needed(status, "ack_regions", all->regions)};
}

bool voter_group_is_quorum(const struct voter_group *g, const cJSON *status, const struct voter_group *all) {
  const struct voter_group need = voter_group_needed(status, all);
  return g->voters >= need.voters && g->regions >= need.regions;
}
