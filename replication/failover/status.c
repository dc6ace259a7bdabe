#include "replication/failover/status.h"

#include "replication/util/json.h"

/* @status coordinator.state (string): The node's election state. `waiting`: it watches for the primary's lease to
 *   become free. `standing`: the lease is free, and the node waits for higher-ranked candidates, such as those with
 *   a longer log. `taking`: it tries to acquire the lease. `promoting`: it has the lease and is being promoted.
 *   `leading`: it is the primary and holds the lease. `kept`: it cannot renew the lease, but remains the primary
 *   while enough followers acknowledge its writes (`--on-coordinator-loss keep`). `stopped`: it no longer takes
 *   part.
 * @status coordinator.reachable (boolean): True if etcd responds.
 * @status coordinator.writable (boolean): True if etcd responds and accepts writes.
 * @status coordinator.paused (boolean): True if automatic failover was paused with `dabbawal pause`.
 * @status coordinator.restricted (boolean): True if the primary cannot renew its lease and therefore rejects writes
 *   that do not wait for `--acks` followers.
 * @status coordinator.stranger (boolean): True if a different cluster already uses this cluster's name in etcd.
 * @status coordinator.lease_left_ms (number): The time until this node considers its etcd lease expired.
 * @status coordinator.term (number): The term that is recorded in etcd.
 * @status coordinator.leader (string or null): The node that holds the lease, or null if no node holds it.
 * @status coordinator.leader_address (string): The replication address of the lease holder.
 * @status coordinator.leader_client (string): The client address of the lease holder.
 * @status coordinator.failovers (number): The number of times that this node has taken over in an automatic
 *   failover.
 * @status coordinator.failovers_left (number or null): The number of failovers that `--max-failovers-per-hour` still
 *   allows, or null if there is no limit.
 * @status coordinator.cooldown_left_ms (number): The time until `--failover-cooldown` has passed since the last
 *   failover.
 * @status coordinator.decision (string): This node's most recent failover decision.
 * @status coordinator.held_back (boolean): True if there is no primary and this node is not a candidate.
 * @status coordinator.score (string): A description of how this node ranks as a candidate for promotion.
 * @status coordinator.never_compacted (boolean): True if etcd has never compacted its key history.
 * @status coordinator.database_bytes (number): The size of etcd's database. */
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

/* @status coordinator (object): The state of [automatic failover](docs/concepts/failover.md). The object is present
 *   only with `--coordinator`. */
char *failover_json_join(char *status, const struct failover_report *r, size_t *n) {
  cJSON *o = cJSON_CreateObject();
  return json_join(status, o, add_report(cJSON_AddObjectToObject(o, "coordinator"), r), n);
}
