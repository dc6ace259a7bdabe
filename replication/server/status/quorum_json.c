#include "replication/server/status/quorum_json.h"

#include <stdio.h>

#include "replication/util/text.h"

static bool add_id(cJSON *o, const char *name, uint64_t node_id) {
  char id[24];
  snprintf(id, sizeof id, "%llu", (unsigned long long)node_id);
  return node_id ? cJSON_AddStringToObject(o, name, id) : cJSON_AddNullToObject(o, name);
}

static bool add_peer(cJSON *list, const struct quorum_peer *p, const struct msg_members *known) {
  const struct msg_member *m = members_find(known, p->node_id);
  char clean[DW_ADDRESS_BYTES];
  cJSON *o = cJSON_CreateObject();
  text_clean(clean, sizeof clean, p->address);
  return cJSON_AddItemToArray(list, o) && cJSON_AddStringToObject(o, "address", clean) &&
         cJSON_AddStringToObject(o, "name", m && m->name[0] ? m->name : clean) && add_id(o, "node_id", p->node_id) &&
         (!p->replaced_by || add_id(o, "replaced_by", p->replaced_by));
}

static bool add_peers(cJSON *o, bool learners, const struct quorum_report *q, const struct msg_members *known) {
  cJSON *list = cJSON_AddArrayToObject(o, learners ? "learners" : "peers");
  for (uint32_t i = 0; list && i < q->count; i++)
    if (q->peer[i].learner == learners && !add_peer(list, &q->peer[i], known)) return false;
  return list != NULL;
}

bool quorum_json_add(cJSON *status, const struct quorum_report *q, const struct msg_members *known) {
  if (!q->promises) return cJSON_AddNullToObject(status, "quorum") != NULL;
  cJSON *o = cJSON_AddObjectToObject(status, "quorum");
  if (!o || !cJSON_AddNumberToObject(o, "promises_needed", q->promises) ||
      !cJSON_AddNumberToObject(o, "sync_acks_lately", q->sync_acks) ||
      !cJSON_AddNumberToObject(o, "ack_timeout_ms", (double)q->ack_timeout_ms))
    return false;
  if (!add_peers(o, false, q, known)) return false;
  return !q->version || (add_peers(o, true, q, known) && cJSON_AddBoolToObject(o, "votes", q->votes) &&
                         cJSON_AddNumberToObject(o, "version_age_ms", (double)q->version_age_ms));
}
