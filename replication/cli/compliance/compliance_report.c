/* Combines the facts of all nodes into the compliance report. See compliance.h. The functions that return bool return
 * false if out of memory. */
#include <stdarg.h>
#include <string.h>

#include "engine/residency/residency_rules.h"
#include "replication/cli/compliance/compliance.h"
#include "replication/util/json.h"
#include "replication/util/text.h"

#define NOTICE "This report states facts that the nodes report about themselves. It is not a certification."

static const char *const never_checked[] = {
    "Copies that permitted clients have made, exports, disk snapshots, and backups in archives that were not declared.",
    "Whether the regions that operators have confirmed, certified or declared are true.",
    "Who can read the master key, and whether it was used elsewhere before.",
    "The audit logs against the hashes on other nodes. Run 'dabbawal audit verify DIR' on each node for that."};
#define NO_POLICY                                                                                                      \
  "Whether the backups obey your retention policy, which the cluster does not store. Give it with --keep."

/* A member that `from` lacks becomes null. */
static bool add_copy_of(cJSON *to, const char *name, const cJSON *from, const char *its_name) {
  const cJSON *item = cJSON_GetObjectItemCaseSensitive(from, its_name);
  return cJSON_AddItemToObject(to, name, item ? cJSON_Duplicate(item, true) : cJSON_CreateNull());
}

static bool __attribute__((format(printf, 2, 3))) add_gap(cJSON *report, const char *fmt, ...) {
  char text[SENTENCES_BYTES];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  text_printable(text);
  return cJSON_ReplaceItemInObject(report, "complete", cJSON_CreateFalse()) &&
         cJSON_AddItemToArray(cJSON_GetObjectItem(report, "not_checked"), cJSON_CreateString(text));
}

/* ---- copies ------------------------------------------------------------------------------------------ */

static bool same_copy(const cJSON *a, const cJSON *b) {
  if (!field_is(a, "kind", field_text(b, "kind"))) return false;
  if (*field_id(a, "node_id")) return field_is(a, "node_id", field_text(b, "node_id"));
  return field_is(a, "name", field_text(b, "name")) && field_is(a, "prefix", field_text(b, "prefix"));
}

/* Only the nodes that a follower connects to see its certificate, so an entry with a region is better than one without.
 * Among those, a violation wins. */
static int weight(const cJSON *copy) {
  return !*field_text(copy, "regions") ? 0 : field_true(copy, "permitted") ? 1 : 2;
}

/* A node that a rule has cut off does not have that rule, so its own judgement does not count. Escaping keeps prefixes
 * prefixes, so the escaped texts can be compared. */
static bool judge(cJSON *copy, const cJSON *rules) {
  const struct recipient to = {"", residency_text(field_text(copy, "regions")),
                               residency_text(field_text(copy, "prefix")), false};
  const cJSON *rule;
  struct buf record = {0};
  int rc = DW_OK;
  cJSON_ArrayForEach(rule, rules) {
    const struct residency_entry entry = {DW_RESIDENCY_RULE, residency_text(field_text(rule, "prefix")),
                                          residency_text(field_text(rule, "regions"))};
    if (rc == DW_OK) rc = residency_entry_append(&record, &entry);
  }
  cJSON_DeleteItemFromObject(copy, "permitted");
  const bool judged =
      rc == DW_OK &&
      cJSON_AddBoolToObject(copy, "permitted", residency_decide((dw_bytes){record.data, record.len}, &to) == DW_OK);
  buf_free(&record);
  return judged;
}

static bool merge_copies(cJSON *all, const cJSON *reply, const cJSON *rules) {
  const cJSON *copy, *copies = field_list(reply, "copies");
  bool fine = true;
  cJSON_ArrayForEach(copy, copies) {
    if (!cJSON_IsObject(copy)) continue;
    cJSON *old = all->child, *own = cJSON_Duplicate(copy, true);
    while (old && !same_copy(old, copy)) old = old->next;
    fine = fine && judge(own, rules);
    if (!fine || (old && weight(old) >= weight(own)))
      cJSON_Delete(own);
    else
      fine = old ? cJSON_ReplaceItemViaPointer(all, old, own) : cJSON_AddItemToArray(all, own);
  }
  return fine;
}

/* ---- nodes ------------------------------------------------------------------------------------------- */

static bool add_node(cJSON *list, const struct doctor_node *n, const cJSON *reply) {
  cJSON *o = json_append_object(list);
  cJSON *encryption = cJSON_AddObjectToObject(o, "encryption");
  return cJSON_AddStringToObject(o, "node_id", n->id) && cJSON_AddStringToObject(o, "name", n->name) &&
         add_copy_of(o, "data_directory", reply, "data_directory") && add_copy_of(o, "archive", reply, "archive") &&
         add_copy_of(encryption, "state", n->status, "encryption_state") &&
         add_copy_of(encryption, "store_plain_bytes", n->status, "store_plain_bytes") &&
         add_copy_of(encryption, "log_has_plain_data", n->status, "log_has_plain_data") &&
         add_copy_of(encryption, "master_key", reply, "master_key") &&
         add_copy_of(encryption, "master_key_age_ms", reply, "master_key_age_ms") &&
         add_copy_of(encryption, "data_keys", reply, "data_keys") && add_copy_of(o, "tls", n->status, "tls") &&
         add_copy_of(o, "audit", reply, "audit") && add_copy_of(o, "last_restore_test", reply, "last_restore_test") &&
         add_copy_of(o, "last_failover_drill", reply, "last_failover_drill");
}

static bool add_nodes(cJSON *report, const struct diagnosis *d, const struct compliance_facts *facts) {
  cJSON *nodes = cJSON_AddArrayToObject(report, "nodes"), *copies = cJSON_AddArrayToObject(report, "copies");
  bool fine = nodes && copies;
  for (size_t i = 0; fine && i < d->count; i++) {
    const struct doctor_node *n = &d->node[i];
    const cJSON *reply = facts->node[i].reply, *error;
    const char *name = *n->name ? n->name : n->address;
    if (n->status) fine = add_node(nodes, n, reply) && merge_copies(copies, reply, field_list(report, "rules"));
    if (fine && !reply) fine = add_gap(report, "Node %s: %s.", name, facts->node[i].error);
    cJSON_ArrayForEach(error, field_list(reply, "errors")) {
      if (fine && cJSON_IsString(error)) fine = add_gap(report, "Node %s: %s.", name, error->valuestring);
    }
  }
  return fine;
}

/* ---- the report -------------------------------------------------------------------------------------- */

/* Replicated facts come from the primary, or else from the first node that has answered. */
static bool add_replicated(cJSON *report, const struct diagnosis *d, const struct compliance_facts *facts) {
  const size_t leader = d->leader ? (size_t)(d->leader - d->node) : 0;
  size_t at = facts->node[leader].reply ? leader : 0;
  while (at < d->count && !facts->node[at].reply) at++;
  const cJSON *reply = at < d->count ? facts->node[at].reply : NULL, *status = d->node[leader].status;
  cJSON *erasures = cJSON_AddObjectToObject(report, "erasures");
  const cJSON *reported = field_object(status, "erasures");
  const double open = reported ? field_number(reported, "open") : 0;
  return add_copy_of(report, "rules", reply, "rules") && add_copy_of(report, "users", reply, "users") &&
         add_copy_of(report, "cluster_id", status, "cluster_id") && add_copy_of(report, "wall_ms", status, "wall_ms") &&
         (status ? cJSON_AddNumberToObject(erasures, "open", open) : cJSON_AddNullToObject(erasures, "open")) &&
         add_copy_of(erasures, "list", reported, "list") &&
         ((d->leader && at == leader) ||
          add_gap(report, "The primary was not checked, so rules, users, copies and erasures may be missing or old."));
}

cJSON *compliance_report(const struct diagnosis *d, const struct compliance_facts *facts) {
  const cJSON *one;
  cJSON *report = cJSON_CreateObject();
  bool fine = cJSON_AddStringToObject(report, "notice", NOTICE) && cJSON_AddTrueToObject(report, "complete") &&
              cJSON_AddArrayToObject(report, "not_checked") && add_replicated(report, d, facts) &&
              add_nodes(report, d, facts) &&
              cJSON_AddItemToObject(report, "backups", cJSON_Duplicate(facts->backups, true));
  cJSON_ArrayForEach(one, facts->backups) {
    if (fine && *field_text(one, "error"))
      fine = add_gap(report, "The backups in %s: %s.", field_text(one, "url"), field_text(one, "error"));
  }
  if (fine && facts->keep)
    fine = cJSON_AddStringToObject(report, "retention_policy", facts->keep) != NULL;
  else if (fine)
    fine = cJSON_AddNullToObject(report, "retention_policy") &&
           cJSON_AddItemToArray(cJSON_GetObjectItem(report, "not_checked"), cJSON_CreateString(NO_POLICY));
  for (size_t i = 0; fine && i < sizeof never_checked / sizeof *never_checked; i++)
    fine = cJSON_AddItemToArray(cJSON_GetObjectItem(report, "not_checked"), cJSON_CreateString(never_checked[i]));
  if (fine) return report;
  cJSON_Delete(report);
  return NULL;
}
