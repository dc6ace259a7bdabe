/* See link_status.h. */
#include "replication/server/status/link_status.h"

#include <stdlib.h>
#include <string.h>

#include "engine/format/features.h"
#include "replication/util/text.h"
#include "wal/format.h"

static void summarize(const dw_link *l, struct link_summary *out) {
  *out = (struct link_summary){.state = l->state,
                               .lag_ms = l->lag_ms,
                               .lag_commits = l->lag_commits,
                               .received_changes = l->received_changes,
                               .received_bytes = l->received_bytes,
                               .connections = l->connections,
                               .snapshots = l->snapshots};
  text_clean(out->name, sizeof out->name, l->name);
  text_clean(out->remote_cluster, sizeof out->remote_cluster, l->remote_cluster);
  text_clean(out->error, sizeof out->error, l->error);
}

void link_status_get(dw_engine *e, struct link_status *out) {
  size_t count = 0;
  out->known = false;
  out->count = 0;
  dw_link *links = engine_features(e) & BLOCK_FEATURE_MULTI_PRIMARY ? malloc(DW_MAX_LINKS * sizeof *links) : NULL;
  if (!links) return;
  out->known =
      dw_merge_get_status(e, &out->merge) == DW_OK && dw_link_list(e, NULL, links, DW_MAX_LINKS, &count) == DW_OK;
  for (; out->known && out->count < count && out->count < DW_MAX_LINKS; out->count++)
    summarize(&links[out->count], &out->at[out->count]);
  free(links);
}

static bool add_link(cJSON *list, const struct link_summary *l) {
  cJSON *o = cJSON_CreateObject();
  return cJSON_AddItemToArray(list, o) && cJSON_AddStringToObject(o, "name", l->name) &&
         cJSON_AddStringToObject(o, "state", dw_link_state_name(l->state)) &&
         cJSON_AddStringToObject(o, "remote_cluster", l->remote_cluster) &&
         cJSON_AddStringToObject(o, "error", l->error) && cJSON_AddNumberToObject(o, "lag_ms", (double)l->lag_ms) &&
         cJSON_AddNumberToObject(o, "lag_commits", (double)l->lag_commits) &&
         cJSON_AddNumberToObject(o, "received_changes", (double)l->received_changes);
}

bool link_status_json(cJSON *status, const struct link_status *s) {
  if (!s->known) return cJSON_AddNullToObject(status, "multi_primary") != NULL;
  cJSON *o = cJSON_AddObjectToObject(status, "multi_primary");
  cJSON *list = cJSON_AddStringToObject(o, "name", s->merge.name) &&
                        cJSON_AddNumberToObject(o, "conflicts", (double)s->merge.conflicts) &&
                        cJSON_AddNumberToObject(o, "conflict_bytes", (double)s->merge.conflict_bytes) &&
                        cJSON_AddNumberToObject(o, "conflicts_total", (double)s->merge.conflicts_total)
                    ? cJSON_AddArrayToObject(o, "links")
                    : NULL;
  for (size_t i = 0; list && i < s->count; i++)
    if (!add_link(list, &s->at[i])) return false;
  return list != NULL;
}
