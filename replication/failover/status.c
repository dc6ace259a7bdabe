#include "replication/failover/status.h"

#include "replication/util/json.h"

static bool add_report(cJSON *o, const struct failover_report *r) {
  return json_text(o, "state", failover_state_name(r->state)) && json_bool(o, "reachable", r->reachable) &&
         json_bool(o, "paused", r->paused) && json_bool(o, "restricted", r->restricted) &&
         json_u64(o, "lease_left_ms", r->lease_left_ms) && json_u64(o, "term", r->term) &&
         (r->has_leader ? json_id(o, "leader", r->leader_node) : json_null(o, "leader")) &&
         json_text(o, "leader_address", r->leader) && json_text(o, "leader_client", r->leader_client) &&
         json_u64(o, "failovers", r->failovers) && json_text(o, "decision", r->decision) &&
         json_bool(o, "held_back", r->held_back) && json_text(o, "score", r->score) &&
         json_bool(o, "writable", r->writable) && json_bool(o, "never_compacted", r->never_compacted) &&
         json_u64(o, "database_bytes", r->database_bytes) && json_bool(o, "stranger", r->stranger) &&
         json_u64(o, "cooldown_left_ms", r->cooldown_left_ms) &&
         json_u64_if(o, "failovers_left", r->failovers_left != UINT32_MAX, r->failovers_left);
}

char *failover_json_join(char *status, const struct failover_report *r, size_t *n) {
  cJSON *o = cJSON_CreateObject();
  return json_join(status, o, add_report(cJSON_AddObjectToObject(o, "coordinator"), r), n);
}
