/* See erasure_status.h. */
#include "replication/server/status/erasure_status.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/erasure/erasure.h"
#include "engine/role/roster.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

/* @rows erasures */
const struct field_spec erasure_fields[] = {
    {FIELD(struct erasure_status, total), METRIC_COUNTER, "erasures_total", "Erasures that this cluster has recorded."},
    {FIELD(struct erasure_status, open), METRIC_GAUGE, "erasures_open", "Erasures that are not complete."},
    /* @status erasures.oldest_open_ms (number): The age of the oldest open erasure, or 0. If more than 256 are open,
     *   a follower estimates it from 256 of them. */
    {FIELD(struct erasure_status, oldest_open_ms), METRIC_WHOLE_SECONDS, "erasure_oldest_open_seconds",
     "Age of the oldest open erasure, or 0."},
    {0}};

void erasure_status_get(dw_engine *e, struct erasure_status *s) {
  uint64_t oldest_ms;
  if (erasures_list_open(e, s->newest, STATUS_ERASURES, &s->open, &s->total, &oldest_ms)) s->total = s->open = 0;
  const uint64_t now_ms = env_wall_ms(engine_env(e));
  s->oldest_open_ms = s->open && now_ms > oldest_ms ? now_ms - oldest_ms : 0;
}

/* @status erasures.list[].id (string): The erasure's id.
 * @status erasures.list[].state (string): `deleting`, `purging` or `purged`.
 * @status erasures.list[].prefix (boolean): Whether it erases a prefix.
 * @status erasures.list[].remote (boolean): Whether it was requested in a linked cluster.
 * @status erasures.list[].keys (number): The number of keys that the request has deleted in this cluster.
 * @status erasures.list[].requested_ms (number): When it was requested, since the Unix epoch.
 * @status erasures.list[].purged_ms (number): When all nodes of this cluster had finished, or 0.
 * @status erasures.list[].waiting_for (string): What keeps it open, as far as this node knows. */
cJSON *erasure_json(const dw_erasure *r) {
  cJSON *o = cJSON_CreateObject();
  if (json_text(o, "id", r->id) && json_text(o, "state", erasure_state_name(r->state)) &&
      json_bool(o, "prefix", r->prefix) && json_bool(o, "remote", r->remote) && json_u64(o, "keys", r->keys) &&
      json_u64(o, "requested_ms", r->requested_ms) && json_u64(o, "purged_ms", r->purged_ms) &&
      json_text(o, "waiting_for", r->waiting_for))
    return o;
  cJSON_Delete(o);
  return NULL;
}

int erasure_add_unpurged_nodes(dw_engine *e, const dw_erasure *r, cJSON *erasure) {
  size_t count = 0;
  cJSON *list = cJSON_AddArrayToObject(erasure, "unpurged_nodes");
  dw_unpurged_node *nodes = list ? malloc(ROSTER_MAX * sizeof *nodes) : NULL;
  if (!nodes) return dw_fail_nomem(ROSTER_MAX * sizeof *nodes);
  int rc = dw_erasure_unpurged_nodes(e, r->id, nodes, ROSTER_MAX, &count);
  for (const dw_unpurged_node *n = nodes; rc == DW_OK && n < nodes + count; n++) {
    char id[24];
    snprintf(id, sizeof id, "%" PRIu64, n->node_id);
    cJSON *o = cJSON_CreateObject();
    if (!cJSON_AddItemToArray(list, o) || !json_text(o, "node_id", id) || !json_text(o, "address", n->address))
      rc = dw_fail_nomem(sizeof *n);
  }
  free(nodes);
  return rc;
}

/* @status erasures (object or null): The [erasures](docs/operations/security/erasure.md). It is null before the
 *   first one, or if the node cannot read them.
 * @status erasures.list (array): The 16 newest open erasures, out of a sample of 256 if more are open. */
bool erasure_status_json(cJSON *status, const struct erasure_status *s) {
  if (!s->total) return json_null(status, "erasures");
  cJSON *o = cJSON_AddObjectToObject(status, "erasures");
  cJSON *list = json_fields(o, erasure_fields, s) ? cJSON_AddArrayToObject(o, "list") : NULL;
  for (size_t i = 0; list && i < s->open && i < STATUS_ERASURES; i++)
    if (!cJSON_AddItemToArray(list, erasure_json(&s->newest[i]))) return false;
  return list != NULL;
}
