/* See residency_status.h. */
#include "replication/server/status/residency_status.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/residency/residency.h"
#include "engine/shard/shard.h"
#include "replication/node/residency/residency_calls.h"
#include "wal/base/status.h"

static int add_rules(cJSON *list, dw_engine *e) {
  struct buf record = {0};
  struct residency_entry rule;
  int rc = residency_copy(e, true, &record);
  for (dw_bytes rest = {record.data, record.len}; rc == DW_OK && residency_next(&rest, &rule);) {
    cJSON *o = json_append_object(list);
    if (!cJSON_AddStringToObject(o, "prefix", residency_name(rule.name).text) ||
        !cJSON_AddStringToObject(o, "regions", residency_name(rule.regions).text))
      rc = dw_fail_nomem(sizeof *o);
  }
  buf_free(&record);
  return rc;
}

static const char *source_name(unsigned sources) {
  static const char *const names[] = {"none", "membership", "certificate", "membership and certificate"};
  return sources & DW_REGION_FROM_DECLARATION ? "declaration" : names[sources];
}

static int add_copy(void *list, const dw_copy *c) {
  static const char *const kinds[] = {"node", "archive", "cluster"};
  char id[24] = "";
  if (c->node_id) snprintf(id, sizeof id, "%llu", (unsigned long long)c->node_id);
  cJSON *o = json_append_object(list);
  const bool added = cJSON_AddStringToObject(o, "kind", kinds[c->kind]) && cJSON_AddStringToObject(o, "node_id", id) &&
                     cJSON_AddStringToObject(o, "name", c->name) &&
                     cJSON_AddStringToObject(o, "prefix", residency_name((dw_bytes){c->prefix, c->prefix_len}).text) &&
                     cJSON_AddStringToObject(o, "regions", c->regions) &&
                     cJSON_AddStringToObject(o, "source", source_name(c->sources)) &&
                     json_bool(o, "permitted", c->permitted);
  return added ? DW_OK : dw_fail_nomem(sizeof *o);
}

static int add_contact(void *list, const struct node_contact *c) {
  cJSON *o = json_append_object(list);
  const bool added = json_id(o, "node_id", c->node_id) && json_text(o, "address", c->address) &&
                     json_text(o, "region", c->region) && json_u64(o, "age_ms", c->age_ms) &&
                     json_bool(o, "own", c->own) && json_bool(o, "refused", c->refused);
  return added ? DW_OK : dw_fail_nomem(sizeof *o);
}

static bool add_other_shards(cJSON *list, const struct shard_map *map) {
  bool added = true;
  for (unsigned i = 0; added && i < map->count; i++) {
    if (i == map->self) continue;
    cJSON *o = json_append_object(list);
    added = json_text(o, "name", map->shards[i].name) && json_text(o, "addresses", map->shards[i].addresses) &&
            json_bool(o, "removed", map->shards[i].is_removed);
  }
  return added;
}

static int add_shards(cJSON *o, dw_engine *e) {
  if (!shard_in_use(e)) return DW_OK;
  struct shard_map *map = shard_map_create();
  if (!map) return DW_NO_MEMORY;
  shard_map_copy(e, map);
  const bool added = map->count < 2 || (json_text(o, "shard", map->shards[map->self].name) &&
                                        add_other_shards(cJSON_AddArrayToObject(o, "other_shards"), map));
  free(map);
  return added ? DW_OK : dw_fail_nomem(sizeof *o);
}

int residency_json_fill(cJSON *o, dw_engine *e) {
  cJSON *rules = cJSON_AddArrayToObject(o, "rules"), *copies = cJSON_AddArrayToObject(o, "copies");
  cJSON *contacts = cJSON_AddArrayToObject(o, "contacts");
  int rc = rules && copies && contacts ? add_rules(rules, e) : dw_fail_nomem(sizeof *o);
  if (rc == DW_OK) rc = add_shards(o, e);
  if (rc == DW_OK) rc = residency_visit_contacts(e, add_contact, contacts);
  return rc ? rc : dw_residency_copies(e, add_copy, copies);
}

/* @rows residency */
const struct field_spec residency_fields[] = {
    {FIELD(struct residency_status, rules), METRIC_GAUGE, "residency_rules", "Residency rules that this node obeys."},
    {FIELD(struct residency_status, refusals), METRIC_COUNTER, "residency_refusals_total",
     "Times that this node has refused to send data because of a residency rule."},
    {0}};

struct residency_status residency_status_get(dw_engine *e) {
  const struct residency *r = engine_residency(e);
  return (struct residency_status){r->rules, r->refusals};
}

/* @status residency (object): A summary of [data residency](docs/operations/security/residency.md). */
bool residency_status_json(cJSON *status, const struct residency_status *s) {
  return json_fields(cJSON_AddObjectToObject(status, "residency"), residency_fields, s);
}
