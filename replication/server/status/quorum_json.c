#include "replication/server/status/quorum_json.h"

#include <stdio.h>

#include "replication/util/text.h"

static bool add_peer(cJSON *list, const char *address, uint64_t node_id, const struct msg_members *known) {
  const struct msg_member *m = members_find(known, node_id);
  char clean[DW_ADDRESS_BYTES], id[24];
  cJSON *o = cJSON_CreateObject();
  text_clean(clean, sizeof clean, address);
  snprintf(id, sizeof id, "%llu", (unsigned long long)node_id);
  return cJSON_AddItemToArray(list, o) && cJSON_AddStringToObject(o, "address", clean) &&
         cJSON_AddStringToObject(o, "name", m && m->name[0] ? m->name : clean) &&
         (node_id ? cJSON_AddStringToObject(o, "node_id", id) : cJSON_AddNullToObject(o, "node_id"));
}

bool quorum_json_add(cJSON *status, const struct quorum_report *q, const struct msg_members *known) {
  if (!q->promises) return cJSON_AddNullToObject(status, "quorum") != NULL;
  cJSON *o = cJSON_AddObjectToObject(status, "quorum");
  if (!o || !cJSON_AddNumberToObject(o, "promises_needed", q->promises) ||
      !cJSON_AddNumberToObject(o, "sync_acks_lately", q->sync_acks) ||
      !cJSON_AddNumberToObject(o, "ack_timeout_ms", (double)q->ack_timeout_ms))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "peers");
  for (uint32_t i = 0; list && i < q->count; i++)
    if (!add_peer(list, q->peer[i].address, q->peer[i].node_id, known)) return false;
  return list != NULL;
}
