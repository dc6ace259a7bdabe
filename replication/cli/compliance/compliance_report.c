/* Combines the facts of all nodes into the compliance report. See compliance.h. The functions that return bool return
 * false if out of memory. */
#include <stdarg.h>
#include <string.h>

#include "engine/residency/residency_rules.h"
#include "replication/cli/compliance/compliance.h"
#include "replication/cli/status/doctor_internal.h"
#include "replication/util/json.h"
#include "replication/util/text.h"

#define NOTICE "This report states facts that the nodes report about themselves. It is not a certification."

static const char *const never_checked[] = {
    "Copies that permitted clients have made, exports, disk snapshots, and backups in archives that were not declared.",
    "Erasures that a failover or a start from an old copy has undone, and that no archive records.",
    "Whether the regions that operators have confirmed, certified or declared are true.",
    "Old versions of objects that a bucket keeps, and the chunks of unfinished backups.",
    "Nodes that were refused more than a day ago, or before the refusing node last started. See its audit log.",
    "Who can read the master key, and whether it was used elsewhere before.",
    "The audit logs against the hashes on other nodes. Run 'dabbawal audit verify DIR' on each node for that."};
#define NO_POLICY                                                                                                      \
  "Whether the backups obey your retention policy, which the cluster does not store. Give it with --keep."

/* A member that `from` lacks becomes null. */
static bool add_copy_of(cJSON *to, const char *name, const cJSON *from, const char *its_name) {
  const cJSON *item = cJSON_GetObjectItemCaseSensitive(from, its_name);
  return cJSON_AddItemToObject(to, name, item ? cJSON_Duplicate(item, true) : cJSON_CreateNull());
}

/* A gap makes the report incomplete. It is something that should have been checked and could not be. */
static bool __attribute__((format(printf, 3, 4))) add_unchecked(cJSON *report, bool gap, const char *fmt, ...) {
  char text[SENTENCES_BYTES];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  text_printable(text);
  return (!gap || cJSON_ReplaceItemInObject(report, "complete", cJSON_CreateFalse())) &&
         cJSON_AddItemToArray(cJSON_GetObjectItem(report, "not_checked"), cJSON_CreateString(text));
}
#define add_gap(report, ...) add_unchecked(report, true, __VA_ARGS__)
#define add_limit(report, ...) add_unchecked(report, false, __VA_ARGS__)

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

/* Returns the newest contact of any node with this one, or NULL. */
static const cJSON *newest_contact(const struct diagnosis *d, const struct compliance_facts *facts, const char *id,
                                   bool own_too) {
  const cJSON *newest = NULL;
  for (size_t i = 0; i < d->count; i++) {
    const cJSON *c = field_find(facts->node[i].reply, "contacts", "node_id", id);
    if (!c || (!own_too && field_true(c, "own"))) continue;
    if (!newest || field_number(c, "age_ms") < field_number(newest, "age_ms")) newest = c;
  }
  return newest;
}

static bool set_place(cJSON *copy, const char *regions, const char *source, const cJSON *rules) {
  cJSON_DeleteItemFromObject(copy, "regions");
  cJSON_DeleteItemFromObject(copy, "source");
  return cJSON_AddStringToObject(copy, "regions", regions) && cJSON_AddStringToObject(copy, "source", source) &&
         judge(copy, rules);
}

/* `primarys` is the primary's entry for the node, or NULL. A confirmed region comes first in its list. */
static bool locate_node(cJSON *copy, const cJSON *primarys, const cJSON *contact, const cJSON *rules) {
  static const char *const sources[] = {"none", "membership", "certificate", "membership and certificate"};
  const bool confirmed = field_is(primarys, "source", sources[1]) || field_is(primarys, "source", sources[3]);
  const char *list = confirmed ? field_text(primarys, "regions") : "", *certified = field_text(contact, "region");
  char regions[DW_RESIDENCY_REGIONS_BYTES];
  snprintf(regions, sizeof regions, "%.*s", (int)strcspn(list, ","), list);
  const size_t n = strlen(regions);
  if (*certified && strcmp(regions, certified) != 0)
    snprintf(regions + n, sizeof regions - n, "%s%s", n ? "," : "", certified);
  return set_place(copy, regions, sources[confirmed + 2 * (*certified != 0)], rules);
}

/* The primary has the newest replicated facts, and the newest contact has the certificate. An older release does not
 * say when it saw a certificate, so with one of those, the choice of merge_copies stands for nodes. */
static bool use_newest_facts(cJSON *report, const struct diagnosis *d, const struct compliance_facts *facts) {
  const cJSON *rules = field_list(report, "rules");
  const cJSON *primarys = d->leader ? field_list(facts->node[d->leader - d->node].reply, "copies") : NULL;
  cJSON *copy;
  bool fine = true, dated = true;
  for (size_t i = 0; i < d->count; i++) dated &= !facts->node[i].reply || field_list(facts->node[i].reply, "contacts");
  if (!primarys) return true;
  cJSON_ArrayForEach(copy, cJSON_GetObjectItem(report, "copies")) {
    const cJSON *same = primarys->child;
    while (same && !same_copy(same, copy)) same = same->next;
    if (fine && dated && field_is(copy, "kind", "node"))
      fine = locate_node(copy, same, newest_contact(d, facts, field_id(copy, "node_id"), true), rules);
    else if (fine && same && !field_is(copy, "kind", "node"))
      fine = set_place(copy, field_text(same, "regions"), field_text(same, "source"), rules);
  }
  return fine;
}

/* Leaves out a refusal if another node has admitted that node since. */
static bool add_contacts(cJSON *report, const struct diagnosis *d, const struct compliance_facts *facts) {
  const cJSON *c;
  cJSON *list = cJSON_AddArrayToObject(report, "contacts");
  bool fine = list != NULL;
  for (size_t i = 0; i < d->count; i++) {
    cJSON_ArrayForEach(c, field_list(facts->node[i].reply, "contacts")) {
      if (fine && c == newest_contact(d, facts, field_id(c, "node_id"), false))
        fine = cJSON_AddItemToArray(list, cJSON_Duplicate(c, true));
    }
  }
  return fine;
}

static bool is_listed_archive(const cJSON *report, const char *name) {
  const cJSON *one;
  cJSON_ArrayForEach(one, field_list(report, "backups")) {
    const dw_bytes url = residency_archive_name(residency_text(field_text(one, "url")));
    if (url.size == strlen(name) && memcmp(url.data, name, url.size) == 0) return true;
  }
  return false;
}

static bool name_unchecked_copy(cJSON *report, const struct diagnosis *d, const cJSON *copy) {
  const char *name = field_text(copy, "name"), *id = field_id(copy, "node_id");
  if (field_is(copy, "kind", "cluster"))
    return add_limit(report, "The linked cluster %s, except for its region. Run this report there too.", name);
  if (field_is(copy, "kind", "archive") && !is_listed_archive(report, name))
    return add_limit(report, "The backups in %s, because no node that has answered writes to it.", name);
  if (field_is(copy, "kind", "node") && *id && !doctor_node_by_id(d, id))
    return add_limit(report, "Node %s, except for its last known region, because it was not asked.", *name ? name : id);
  return true;
}

/* ---- archives ---------------------------------------------------------------------------------------- */

static bool name_unchecked_backups(cJSON *report, const cJSON *archive) {
  const cJSON *one, *clusters = field_list(archive, "clusters");
  const char *url = field_text(archive, "url");
  bool fine =
      !*field_text(archive, "error") || add_gap(report, "The backups in %s: %s.", url, field_text(archive, "error"));
  if (fine && !clusters)
    fine = add_limit(report, "Whether the backups in %s are encrypted, and its other clusters.", url);
  if (fine && !field_list(archive, "lost_erasures"))
    fine = add_limit(report, "Whether %s records erasures that the cluster has lost.", url);
  cJSON_ArrayForEach(one, clusters) {
    const char *id = field_text(one, "cluster_id");
    if (fine && one != clusters->child)
      fine = add_limit(report, "The retention of cluster %s in %s, and whether it holds keys that were erased here.",
                       id, url);
    if (fine && *field_text(one, "error"))
      fine = add_gap(report, "Whether cluster %s in %s is encrypted: %s.", id, url, field_text(one, "error"));
    if (fine && field_number(one, "unchecked") > 0)
      fine = add_limit(
          report, "Whether all of cluster %s in %s is encrypted. 'dabbawal keys list URL' reads all of it.", id, url);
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
         add_copy_of(encryption, "plain_diverged_files", reply, "plain_diverged_files") &&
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
    if (fine && reply && !field_list(reply, "contacts"))
      fine = add_limit(report, "Node %s: the nodes that it has refused, and its files of diverged writes.", name);
    cJSON_ArrayForEach(error, field_list(reply, "errors")) {
      if (fine && cJSON_IsString(error)) fine = add_gap(report, "Node %s: %s.", name, error->valuestring);
    }
  }
  return fine;
}

/* ---- the report -------------------------------------------------------------------------------------- */

/* Another shard has rules of its own, and its files may hold any key that it has ever served or copied. */
static bool add_shards(cJSON *report, const cJSON *reply) {
  const cJSON *one;
  if (!*field_text(reply, "shard")) return true;
  bool fine =
      add_copy_of(report, "shard", reply, "shard") && add_copy_of(report, "other_shards", reply, "other_shards");
  cJSON_ArrayForEach(one, field_list(reply, "other_shards")) {
    const char *name = field_text(one, "name");
    if (fine && field_true(one, "removed"))
      fine = add_limit(report, "The removed shard %s. Its disks and archives may still hold keys.", name);
    else if (fine)
      fine = add_limit(report, "The shard %s, which may hold copies of this shard's keys. Run this report on %s too.",
                       name, field_text(one, "addresses"));
  }
  return fine;
}

/* Replicated facts come from the primary, or else from the first node that has answered. */
static bool add_replicated(cJSON *report, const struct diagnosis *d, const struct compliance_facts *facts) {
  const size_t leader = d->leader ? (size_t)(d->leader - d->node) : 0;
  size_t at = facts->node[leader].reply ? leader : 0;
  while (at < d->count && !facts->node[at].reply) at++;
  const cJSON *reply = at < d->count ? facts->node[at].reply : NULL, *status = d->node[leader].status;
  cJSON *erasures = cJSON_AddObjectToObject(report, "erasures");
  const cJSON *reported = field_object(status, "erasures");
  const double open = reported ? field_number(reported, "open") : 0;
  return add_shards(report, reply) && add_copy_of(report, "rules", reply, "rules") &&
         add_copy_of(report, "users", reply, "users") && add_copy_of(report, "cluster_id", status, "cluster_id") &&
         add_copy_of(report, "wall_ms", status, "wall_ms") &&
         (status ? cJSON_AddNumberToObject(erasures, "open", open) : cJSON_AddNullToObject(erasures, "open")) &&
         add_copy_of(erasures, "list", reported, "list") &&
         add_copy_of(erasures, "unpurged_nodes", reply, "unpurged_nodes") &&
         (!reported || !reply || field_list(reply, "unpurged_nodes") ||
          add_limit(report, "The nodes that were removed or forgotten before they had confirmed an erasure.")) &&
         add_copy_of(erasures, "unpurged_clusters", reply, "unpurged_clusters") &&
         (!reported || !reply || field_list(reply, "unpurged_clusters") ||
          add_limit(report, "The linked clusters that have not confirmed an erasure.")) &&
         add_copy_of(erasures, "kept_keys", reply, "kept_keys") &&
         (!reported || !reply || field_list(reply, "kept_keys") ||
          add_limit(report, "The linked keys that a cluster changed before it had their erasure.")) &&
         ((d->leader && at == leader) ||
          add_gap(report, "The primary was not checked, so rules, users, copies and erasures may be missing or old."));
}

cJSON *compliance_report(const struct diagnosis *d, const struct compliance_facts *facts) {
  const cJSON *one;
  cJSON *report = cJSON_CreateObject();
  bool fine = cJSON_AddStringToObject(report, "notice", NOTICE) && cJSON_AddTrueToObject(report, "complete") &&
              cJSON_AddArrayToObject(report, "not_checked") && add_replicated(report, d, facts) &&
              add_nodes(report, d, facts) && use_newest_facts(report, d, facts) && add_contacts(report, d, facts) &&
              cJSON_AddItemToObject(report, "backups", cJSON_Duplicate(facts->backups, true));
  cJSON_ArrayForEach(one, facts->backups) fine = fine && name_unchecked_backups(report, one);
  cJSON_ArrayForEach(one, field_list(report, "copies")) fine = fine && name_unchecked_copy(report, d, one);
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
