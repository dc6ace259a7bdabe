/* See consumer_status.h. */
#include "replication/server/status/consumer_status.h"

void consumer_status_get(dw_engine *e, struct consumer_status *out) {
  out->rc = dw_consumer_list(e, NULL, out->at, DW_MAX_CONSUMERS, &out->count);
  if (out->rc) out->count = 0;
  if (out->count > DW_MAX_CONSUMERS) out->count = DW_MAX_CONSUMERS;
}

static bool add_consumer(cJSON *list, const dw_consumer *c) {
  char position[DW_POSITION_BYTES];
  cJSON *o = cJSON_CreateObject();
  return cJSON_AddItemToArray(list, o) && cJSON_AddStringToObject(o, "name", c->name) &&
         cJSON_AddStringToObject(o, "position", dw_position_format(&c->position, position)) &&
         cJSON_AddNumberToObject(o, "lag_commits", (double)c->lag) &&
         cJSON_AddNumberToObject(o, "lag_bytes", (double)c->lag_bytes) &&
         cJSON_AddNumberToObject(o, "retain_bytes", (double)c->retain_bytes) &&
         cJSON_AddNumberToObject(o, "acknowledged_ms", (double)c->acknowledged_ms) &&
         cJSON_AddBoolToObject(o, "snapshot", c->snapshot != 0) && cJSON_AddBoolToObject(o, "trimmed", c->trimmed != 0);
}

bool consumer_status_json(cJSON *status, const struct consumer_status *all) {
  if (all->rc) return cJSON_AddNullToObject(status, "consumers") != NULL;
  cJSON *list = cJSON_AddArrayToObject(status, "consumers");
  for (size_t i = 0; list && i < all->count; i++)
    if (!add_consumer(list, &all->at[i])) return false;
  return list != NULL;
}
