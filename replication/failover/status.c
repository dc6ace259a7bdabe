#include "replication/failover/status.h"

#include <cjson/cJSON.h>
#include <stdio.h>

#include "replication/util/text.h"

static bool add_text(cJSON *o, const char *name, const char *s) {
  char clean[512];
  text_clean(clean, sizeof clean, s);
  return cJSON_AddStringToObject(o, name, clean) != NULL;
}

static bool add_u64(cJSON *o, const char *name, uint64_t v, bool quoted) {
  char text[24];
  snprintf(text, sizeof text, "%llu", (unsigned long long)v);
  return (quoted ? cJSON_AddStringToObject(o, name, text) : cJSON_AddRawToObject(o, name, text)) != NULL;
}

static bool add_report(cJSON *o, const struct failover_report *r) {
  return add_text(o, "state", failover_state_name(r->state)) && cJSON_AddBoolToObject(o, "reachable", r->reachable) &&
         cJSON_AddBoolToObject(o, "paused", r->paused) && cJSON_AddBoolToObject(o, "restricted", r->restricted) &&
         add_u64(o, "lease_left_ms", r->lease_left_ms, false) && add_u64(o, "term", r->term, false) &&
         (r->has_leader ? add_u64(o, "leader", r->leader_node, true) : cJSON_AddNullToObject(o, "leader") != NULL) &&
         add_text(o, "leader_address", r->leader) && add_text(o, "leader_client", r->leader_client) &&
         add_u64(o, "failovers", r->failovers, false) && add_text(o, "decision", r->decision) &&
         cJSON_AddBoolToObject(o, "held_back", r->held_back) && add_text(o, "score", r->score) &&
         cJSON_AddBoolToObject(o, "writable", r->writable) &&
         cJSON_AddBoolToObject(o, "never_compacted", r->never_compacted) &&
         add_u64(o, "database_bytes", r->database_bytes, false) && cJSON_AddBoolToObject(o, "stranger", r->stranger) &&
         add_u64(o, "cooldown_left_ms", r->cooldown_left_ms, false) &&
         (r->failovers_left == UINT32_MAX ? cJSON_AddNullToObject(o, "failovers_left") != NULL
                                          : add_u64(o, "failovers_left", r->failovers_left, false));
}

char *failover_json_join(char *status, const struct failover_report *r, size_t *n) {
  cJSON *o = cJSON_CreateObject(), *report = cJSON_AddObjectToObject(o, "coordinator");
  char *more = report && add_report(report, r) ? cJSON_PrintUnformatted(o) : NULL;
  cJSON_Delete(o);
  char *all = text_json_join(status, more, n);
  cJSON_free(more);
  return all;
}
