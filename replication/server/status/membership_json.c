/* See membership_json.h. */
#include "replication/server/status/membership_json.h"

#include <stdio.h>
#include <string.h>

#include "replication/server/status/status_json.h"
#include "replication/util/text.h"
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

static bool add_text(cJSON *o, const char *name, const char *text) {
  char clean[DW_ADDRESS_BYTES];
  text_clean(clean, sizeof clean, text);
  return cJSON_AddStringToObject(o, name, clean) != NULL;
}

static bool add_text_if(cJSON *o, const char *name, bool known, const char *text) {
  return known ? add_text(o, name, text) : cJSON_AddNullToObject(o, name) != NULL;
}

static bool add_member(cJSON *list, const dw_member_info *m) {
  const char *state = m->state == DW_MEMBER_VOTER ? "voter" : m->state == DW_MEMBER_LEARNER ? "learner" : "removed";
  struct hash128 incarnation;
  char id[24], hex[33];
  memcpy(incarnation.b, m->incarnation, sizeof incarnation.b);
  hash128_hex(&incarnation, hex);
  snprintf(id, sizeof id, "%llu", (unsigned long long)m->node_id);
  cJSON *o = cJSON_CreateObject();
  return cJSON_AddItemToArray(list, o) && add_text_if(o, "node_id", m->node_id, id) &&
         add_text_if(o, "incarnation", !hash128_zero(&incarnation), hex) && add_text(o, "name", m->name) &&
         add_text(o, "state", state) && add_text(o, "address", m->address) &&
         add_text(o, "client_address", m->client_address) && add_text(o, "region", m->region) &&
         cJSON_AddNumberToObject(o, "priority", m->priority) && cJSON_AddNumberToObject(o, "max_lag_ms", m->max_lag_ms);
}

bool membership_json_fill(cJSON *o, const dw_membership *all) {
  if (!o || !cJSON_AddNumberToObject(o, "version", (double)all->version) ||
      !cJSON_AddBoolToObject(o, "pending", all->pending != 0) ||
      !cJSON_AddBoolToObject(o, "removed", all->removed != 0) || !add_text(o, "mode", status_mode(all->mode)) ||
      !cJSON_AddNumberToObject(o, "acks", all->acks) || !cJSON_AddNumberToObject(o, "ack_regions", all->ack_regions) ||
      !add_text(o, "on_region_loss", all->on_region_loss == DW_REGION_LOSS_CONTINUE ? "continue" : "wait") ||
      !cJSON_AddNumberToObject(o, "region_timeout_ms", all->region_timeout_ms) ||
      !cJSON_AddNumberToObject(o, "voters", membership_count(all, DW_MEMBER_VOTER)) ||
      !cJSON_AddNumberToObject(o, "learners", membership_count(all, DW_MEMBER_LEARNER)))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "members");
  for (uint32_t i = 0; list && i < all->count; i++)
    if (!add_member(list, &all->member[i])) return false;
  return list != NULL;
}
