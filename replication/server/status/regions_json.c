/* See regions_json.h. */
#include "replication/server/status/regions_json.h"

#include "replication/util/text.h"

static bool add_region_name(cJSON *o, const char *field, const char *name) {
  char clean[DW_REGION_BYTES];
  text_clean(clean, sizeof clean, name);
  return cJSON_AddStringToObject(o, field, clean) != NULL;
}

static bool add_region(cJSON *list, const dw_region_info *r, bool primary) {
  cJSON *o = cJSON_CreateObject();
  return cJSON_AddItemToArray(list, o) && add_region_name(o, "name", r->name) &&
         cJSON_AddNumberToObject(o, "voters", r->voters) &&
         (primary ? cJSON_AddNumberToObject(o, "connected", r->connected) : cJSON_AddNullToObject(o, "connected")) &&
         cJSON_AddBoolToObject(o, "in_sync", r->in_sync != 0);
}

static const char *const reasons[] = {[DW_REDUCED_NONE] = "",
                                      [DW_REDUCED_OUT_OF_SYNC] = "out-of-sync",
                                      [DW_REDUCED_NOT_SYNC] = "not-sync",
                                      [DW_REDUCED_NO_FAILOVER] = "no-failover"};

bool regions_json_add(cJSON *status, const dw_status *s, const struct status_epochs *e) {
  const dw_regions *all = &e->facts.regions;
  cJSON *o = cJSON_AddObjectToObject(status, "regions");
  if (!o || !cJSON_AddStringToObject(o, "protection", status_protection(all->protection)) ||
      !cJSON_AddStringToObject(o, "reason", reasons[all->reason]) ||
      !cJSON_AddBoolToObject(o, "blocked", all->blocked != 0) || !add_region_name(o, "option", e->region_option) ||
      !add_region_name(o, "preferred", e->preferred_region))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "list");
  for (uint32_t i = 0; list && i < all->count; i++)
    if (!add_region(list, &all->region[i], s->role == DW_PRIMARY && !s->fenced)) return false;
  return list != NULL;
}
