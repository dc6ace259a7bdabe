/* See membership_json.h. */
#include "replication/server/status/membership_json.h"

#include <string.h>

#include "replication/server/status/status_json.h"
#include "replication/util/json.h"
#include "wal/base/hash.h"

uint32_t membership_count(const dw_membership *all, dw_member_state state) {
  uint32_t count = 0;
  for (uint32_t i = 0; i < all->count; i++) count += all->member[i].state == state;
  return count;
}

uint32_t membership_max_lag_ms(const dw_membership *all, uint64_t node_id) {
  for (uint32_t i = 0; i < all->count; i++)
    if (all->member[i].node_id == node_id && all->member[i].state != DW_MEMBER_REMOVED)
      return all->member[i].max_lag_ms;
  return 0;
}

static bool add_member(cJSON *list, const dw_member_info *m) {
  const char *state = m->state == DW_MEMBER_VOTER ? "voter" : m->state == DW_MEMBER_LEARNER ? "learner" : "removed";
  struct hash128 incarnation;
  char hex[33];
  memcpy(incarnation.b, m->incarnation, sizeof incarnation.b);
  hash128_hex(&incarnation, hex);
  cJSON *o = json_append_object(list);
  return json_id_or_null(o, "node_id", m->node_id) &&
         json_text(o, "incarnation", hash128_zero(&incarnation) ? NULL : hex) && json_text(o, "name", m->name) &&
         json_text(o, "state", state) && json_text(o, "address", m->address) &&
         json_text(o, "client_address", m->client_address) && json_text(o, "region", m->region) &&
         json_u64(o, "priority", m->priority) && json_u64(o, "max_lag_ms", m->max_lag_ms);
}

bool membership_json_fill(cJSON *o, const dw_membership *all) {
  if (!json_u64(o, "version", all->version) || !json_bool(o, "pending", all->pending) ||
      !json_bool(o, "removed", all->removed) || !json_text(o, "mode", status_mode(all->mode)) ||
      !json_u64(o, "acks", all->acks) || !json_u64(o, "ack_regions", all->ack_regions) ||
      !json_text(o, "on_region_loss", all->on_region_loss == DW_REGION_LOSS_CONTINUE ? "continue" : "wait") ||
      !json_u64(o, "region_timeout_ms", all->region_timeout_ms) ||
      !json_u64(o, "voters", membership_count(all, DW_MEMBER_VOTER)) ||
      !json_u64(o, "learners", membership_count(all, DW_MEMBER_LEARNER)))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "members");
  for (uint32_t i = 0; list && i < all->count; i++)
    if (!add_member(list, &all->member[i])) return false;
  return list != NULL;
}

static bool add_peer(cJSON *list, const struct quorum_peer *p, const struct msg_members *known) {
  const struct msg_member *m = members_find(known, p->node_id);
  cJSON *o = json_append_object(list);
  return json_text(o, "address", p->address) && json_text(o, "name", m && m->name[0] ? m->name : p->address) &&
         json_id_or_null(o, "node_id", p->node_id) && (!p->replaced_by || json_id(o, "replaced_by", p->replaced_by));
}

static bool add_peers(cJSON *o, bool learners, const struct quorum_report *q, const struct msg_members *known) {
  cJSON *list = cJSON_AddArrayToObject(o, learners ? "learners" : "peers");
  for (uint32_t i = 0; list && i < q->count; i++)
    if (q->peer[i].learner == learners && !add_peer(list, &q->peer[i], known)) return false;
  return list != NULL;
}

bool quorum_json_add(cJSON *status, const struct quorum_report *q, const struct msg_members *known) {
  if (!q->promises) return json_null(status, "quorum");
  cJSON *o = cJSON_AddObjectToObject(status, "quorum");
  if (!json_u64(o, "promises_needed", q->promises) || !json_u64(o, "sync_acks_lately", q->sync_acks) ||
      !json_u64(o, "ack_timeout_ms", q->ack_timeout_ms) || !add_peers(o, false, q, known))
    return false;
  return !q->version || (add_peers(o, true, q, known) && json_bool(o, "votes", q->votes) &&
                         json_u64(o, "version_age_ms", q->version_age_ms));
}

static bool add_region(cJSON *list, const dw_region_info *r, bool primary) {
  cJSON *o = json_append_object(list);
  return json_text(o, "name", r->name) && json_u64(o, "voters", r->voters) &&
         json_u64_if(o, "connected", primary, r->connected) && json_bool(o, "in_sync", r->in_sync);
}

static const char *const reasons[] = {[DW_REDUCED_NONE] = "",
                                      [DW_REDUCED_OUT_OF_SYNC] = "out-of-sync",
                                      [DW_REDUCED_NOT_SYNC] = "not-sync",
                                      [DW_REDUCED_NO_FAILOVER] = "no-failover"};

bool regions_json_add(cJSON *status, const dw_status *s, const struct status_epochs *e) {
  const dw_regions *all = &e->facts.regions;
  cJSON *o = cJSON_AddObjectToObject(status, "regions");
  if (!json_text(o, "protection", status_protection(all->protection)) ||
      !json_text(o, "reason", reasons[all->reason]) || !json_bool(o, "blocked", all->blocked) ||
      !json_text(o, "option", e->region_option) || !json_text(o, "preferred", e->preferred_region))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "list");
  for (uint32_t i = 0; list && i < all->count; i++)
    if (!add_region(list, &all->region[i], s->role == DW_PRIMARY && !s->fenced)) return false;
  return list != NULL;
}
