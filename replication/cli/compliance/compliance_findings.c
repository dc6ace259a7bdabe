/* Finds the violations in a compliance report, and the commands that fix them. See compliance.h. */
#include <string.h>

#include "replication/cli/compliance/compliance.h"
#include "replication/cli/status/doctor_internal.h"
#include "replication/tls/cert_name.h"
#include "replication/util/address.h"
#include "wal/base/hash.h"

struct review {
  const struct diagnosis *d;
  const cJSON *report;
  struct findings *all;
  const char *primary; /* its address for commands; "" if unknown */
  unsigned serial;
};

#define FIX(r, finding, ...) COMMANDS_ADD(&(finding)->commands, (r)->all->options, __VA_ARGS__)
#define FIX_OFFLINE(finding, ...) COMMANDS_ADD(&(finding)->commands, "", __VA_ARGS__)

/* findings_add keeps one finding for each name and node. Users and archives are no nodes, so they get a temporary id.
 */
static const char *unique(struct review *r, char id[NODE_ID_BYTES]) {
  snprintf(id, NODE_ID_BYTES, "#%u", ++r->serial);
  return id;
}

/* ---- residency --------------------------------------------------------------------------------------- */

static bool all_rules_permit(const struct review *r, const char *region) {
  const cJSON *rule, *rules = field_list(r->report, "rules");
  cJSON_ArrayForEach(rule, rules) {
    if (!cert_name_listed(field_text(rule, "regions"), region)) return false;
  }
  return *region;
}

/* Sets `out` to the first region that every rule permits, or to "". */
static void find_permitted_region(const struct review *r, char out[CERT_REGION_BYTES]) {
  const char *list = field_text(cJSON_GetArrayItem(field_list(r->report, "rules"), 0), "regions");
  for (size_t n; *list; list += n + (list[n] == ',')) {
    snprintf(out, CERT_REGION_BYTES, "%.*s", (int)(n = strcspn(list, ",")), list);
    if (all_rules_permit(r, out)) return;
  }
  out[0] = 0;
}

static const char *upstream_of(const struct review *r, const char *id) {
  EACH_NODE(n, r->d) {
    if (field_find(n->status, "followers", "node_id", id)) return n->resp;
  }
  return r->primary;
}

static void advise_on_node(struct review *r, const cJSON *copy, struct finding *f) {
  const char *id = field_id(copy, "node_id"), *name = field_text(copy, "name");
  const cJSON *status = r->d->leader ? r->d->leader->status : NULL;
  const cJSON *member = *id ? field_membership_entry(status, id) : NULL;
  const struct doctor_node *n = *id ? doctor_node_by_id(r->d, id) : diagnosis_node(r->d, name, name);
  const char *claimed = field_text(n && n->status ? n->status : member, "region"), *which = *id ? id : name;
  const bool is_member = member || !*id || (n && n == r->d->leader) || field_member(status, id);
  char setting[64];
  if (is_member && !*field_text(copy, "regions") && all_rules_permit(r, claimed)) {
    snprintf(setting, sizeof setting, "confirmed-region=%.31s", claimed);
    sentences_add(f->advice, "The node says that it is in %s. If that is true, confirm it; otherwise remove the node",
                  claimed);
    FIX(r, f, "member", "set", r->primary, which, setting);
    return;
  }
  sentences_add(f->advice, "Stop the node and delete its data directory. Then take it off the list of copies");
  if (is_member)
    FIX(r, f, "member", "remove", r->primary, which);
  else
    FIX(r, f, "forget", upstream_of(r, id), which);
}

static void check_copy(struct review *r, const cJSON *copy) {
  const char *regions = field_text(copy, "regions"), *name = field_text(copy, "name"), *id = field_id(copy, "node_id");
  char about[NODE_ID_BYTES], region[CERT_REGION_BYTES];
  if (!field_false(copy, "permitted")) return;
  struct finding *f = findings_add(r->all, "residency", FINDING_CRITICAL, *id ? id : unique(r, about),
                                   "The %s %s %s%s, which a residency rule does not permit", field_text(copy, "kind"),
                                   *name ? name : id, *regions ? "is in " : "has no confirmed region", regions);
  if (field_is(copy, "kind", "node")) {
    advise_on_node(r, copy, f);
  } else if (field_is(copy, "kind", "cluster")) {
    sentences_add(f->advice,
                  "Remove that cluster's link and delete the keys there. Then take it off the list of copies");
    FIX(r, f, "residency", "forget", r->primary, name);
  } else if (*regions) {
    sentences_add(f->advice,
                  "Restart the nodes with another archive, and delete this one. Then remove its declaration");
    FIX(r, f, "residency", "remove", r->primary, "--archive", name);
  } else {
    find_permitted_region(r, region);
    sentences_add(
        f->advice,
        "Nothing is written to it now. Find out where it stores its data. If that is %s, declare it; otherwise "
        "restart the node with another archive",
        *region ? region : "a permitted region");
    FIX(r, f, "residency", "archive", r->primary, name, region);
  }
}

static void check_refusal(struct review *r, const cJSON *contact) {
  const char *id = field_id(contact, "node_id"), *region = field_text(contact, "region");
  if (!field_true(contact, "refused")) return;
  struct finding *f = findings_add(r->all, "residency-refused", FINDING_WARNING, id,
                                   "Node %s at %s was refused %s ago, because it %s%s", id,
                                   field_text(contact, "address"), words_time(field_number(contact, "age_ms")).text,
                                   *region ? "is in " : "has no permitted region", region);
  sentences_add(f->advice, "It may have data from earlier. If it is in a permitted region, confirm that or give it a "
                           "certificate with the region. Otherwise stop it and delete its data directory");
  FIX(r, f, "residency", "list", r->primary);
}

/* ---- each node --------------------------------------------------------------------------------------- */

static void check_encryption(struct review *r, const cJSON *node, uint64_t max_key_age_ms) {
  const cJSON *state = field_object(node, "encryption"), *key, *keys = field_list(state, "data_keys");
  const char *id = field_id(node, "node_id"), *name = field_text(node, "name");
  struct finding *f;
  if (field_is(state, "state", "off")) {
    f = findings_add(r->all, "no-master-key", FINDING_WARNING, "",
                     "The data is not encrypted at rest, and node %s has no master key", name);
    sentences_add(f->advice, "Create a master key, restart every node with --key-file, and then enable encryption");
    FIX_OFFLINE(f, "keys", "init", "master.key");
    FIX(r, f, "keys", "enable", r->primary);
  } else if (field_is(state, "state", "not_enabled")) {
    f = findings_add(r->all, "not-encrypted", FINDING_WARNING, "",
                     "The data is not encrypted at rest, although node %s has a master key", name);
    sentences_add(f->advice, "Enable encryption when every node has the key");
    FIX(r, f, "keys", "enable", r->primary);
  } else if (field_is(state, "state", "no_key")) {
    f = findings_add(r->all, "wrong-key", FINDING_CRITICAL, id, "Node %s lacks the cluster's master key", name);
    sentences_add(f->advice, "This command shows the id of the master key. Add that key to the node's key file, or "
                             "restart the node with the --key-file or --key-command of the other nodes");
    FIX(r, f, "keys", "list", r->primary);
  } else if (field_is(state, "state", "converting")) {
    f = findings_add(r->all, "converting", FINDING_NOTE, id,
                     "Node %s still has files that are not encrypted or use an old key", name);
    sentences_add(f->advice, "The node rewrites its store, and removes its old log");
  }
  if (field_number(state, "plain_diverged_files") > 0 && cJSON_GetArraySize(keys)) {
    f = findings_add(r->all, "plain-diverged", FINDING_WARNING, id,
                     "Node %s has files of diverged writes that are not encrypted", name);
    sentences_add(f->advice, "The node encrypts them in the background. Run this on that node to list them");
    FIX_OFFLINE(f, "diverged", "list", field_text(node, "data_directory"));
  }
  const double master_age_ms = field_number(state, "master_key_age_ms");
  if (master_age_ms > (double)max_key_age_ms) {
    f = findings_add(r->all, "old-master-key", FINDING_WARNING, "",
                     "The master key has been in use for %s, and the limit is %s", words_time(master_age_ms).text,
                     words_time((double)max_key_age_ms).text);
    sentences_add(f->advice, "Create a new key, put it on the first line of every node's key file, and then rotate");
    FIX_OFFLINE(f, "keys", "init", "new-master.key");
    FIX(r, f, "keys", "rotate", r->primary, "--master");
  }
  cJSON_ArrayForEach(key, keys) {
    if (!field_true(key, "current") || field_number(key, "age_ms") <= (double)max_key_age_ms) continue;
    f = findings_add(r->all, "old-data-key", FINDING_WARNING, "", "The current data key is %s old, and the limit is %s",
                     words_time(field_number(key, "age_ms")).text, words_time((double)max_key_age_ms).text);
    sentences_add(f->advice, "Rotate it, or give another limit with --max-key-age");
    FIX(r, f, "keys", "rotate", r->primary, "--data");
  }
}

/* A certificate without its region would cut the node off. */
static void suggest_renewal(const struct review *r, const cJSON *node, struct finding *f) {
  const char *id = field_id(node, "node_id"), *name = field_text(field_object(node, "tls"), "name");
  const struct doctor_node *n = doctor_node_by_id(r->d, id);
  const cJSON *copy = field_find(r->report, "copies", "node_id", id);
  const char *regions = field_text(copy, "regions"), *last = strrchr(regions, ','); /* the certificate's is the last */
  struct address at;
  sentences_add(f->advice, "Issue a new one where the CA is, with any other names of the host, and copy it to the "
                           "node's --tls-dir");
  if (!n || address_parse(n->resp, &at)) return;
  if (strstr(field_text(copy, "source"), "certificate"))
    FIX_OFFLINE(f, "certs", "node", name, at.host, "--renew", "--region", last ? last + 1 : regions);
  else
    FIX_OFFLINE(f, "certs", "node", name, at.host, "--renew");
}

static void check_tls(struct review *r, const cJSON *node) {
  const cJSON *tls = field_object(node, "tls");
  const char *id = field_id(node, "node_id"), *name = field_text(node, "name");
  struct finding *f;
  double days = 0;
  if (!tls) {
    f = findings_add(r->all, "no-tls", FINDING_WARNING, id,
                     "Node %s does not use TLS, so any program can claim to be a member", name);
    sentences_add(f->advice, "Create a certificate authority, issue each node a certificate with 'dabbawal certs "
                             "node', and restart it with --tls-dir");
    FIX_OFFLINE(f, "certs", "init");
  } else if (!field_is(tls, "mode", "required")) {
    f = findings_add(r->all, "tls-optional", FINDING_WARNING, id, "Node %s accepts connections without TLS", name);
    sentences_add(f->advice, "Restart it with --tls required, once this command finds that safe");
    FIX(r, f, "doctor", r->primary, "--restart", id);
  }
  if (!field_signed(tls, "days_left", &days) || days > CERT_WARN_DAYS) return;
  f = findings_add(r->all, "certificate", days < 0 ? FINDING_CRITICAL : FINDING_WARNING, id,
                   "The certificate of node %s %s", name, days < 0 ? "has expired" : "expires soon");
  suggest_renewal(r, node, f);
}

static void check_audit(struct review *r, const cJSON *node) {
  const cJSON *audit = field_object(node, "audit");
  const char *id = field_id(node, "node_id"), *name = field_text(node, "name");
  const struct doctor_node *n = doctor_node_by_id(r->d, id);
  const char *problem = field_text(n ? n->status : NULL, "audit_problem");
  struct finding *f;
  if (n && *problem) {
    f = findings_add(r->all, "no-audit", FINDING_CRITICAL, id, "Node %s cannot write its audit log: %s", name, problem);
    sentences_add(f->advice,
                  "Make its data directory writable, or free space on its disk. This command shows the disk");
    FIX(r, f, "status", n->resp);
  }
  if (!field_false(audit, "intact")) return;
  f = findings_add(r->all, "audit-chain", FINDING_CRITICAL, id, "The audit log of node %s is not intact: %s", name,
                   field_text(audit, "problem"));
  sentences_add(f->advice,
                "It cannot be repaired. Keep its files as evidence, and run this on that node to see every problem");
  FIX(r, f, "audit", "verify", field_text(node, "data_directory"));
}

/* ---- the cluster ------------------------------------------------------------------------------------- */

static void check_users(struct review *r) {
  const cJSON *users = field_object(r->report, "users"), *user, *broad = field_list(users, "broad");
  char about[NODE_ID_BYTES];
  if (field_false(users, "login_required")) {
    struct finding *f =
        findings_add(r->all, "no-login", FINDING_CRITICAL, "", "Clients can use the cluster without logging in");
    const bool has_users = field_number(users, "count") > 0;
    sentences_add(f->advice, has_users ? "Give the user default a password"
                                       : "Create an administrator. All clients must log in from then on");
    if (has_users)
      FIX(r, f, "user", "password", r->primary, "default");
    else
      FIX(r, f, "user", "add", r->primary, "admin", "all");
  }
  cJSON_ArrayForEach(user, broad) {
    if (!field_true(user, "any_password") || field_is(user, "name", "default")) continue;
    struct finding *f =
        findings_add(r->all, "no-password", FINDING_CRITICAL, unique(r, about),
                     "The user %s has broad permissions and accepts any password", field_text(user, "name"));
    sentences_add(f->advice, "Give the user a password");
    FIX(r, f, "user", "password", r->primary, field_text(user, "name"));
  }
}

/* Returns the newest drill of this kind on any node, or NULL. Times in this format sort as text. */
static const cJSON *last_drill(const struct review *r, const char *kind) {
  const cJSON *node, *nodes = field_list(r->report, "nodes"), *last = NULL;
  cJSON_ArrayForEach(node, nodes) {
    const cJSON *test = field_object(node, kind);
    if (strcmp(field_text(test, "time"), field_text(last, "time")) > 0) last = test;
  }
  return last;
}

static void check_plain_backups(struct review *r, const cJSON *archive) {
  const cJSON *one, *clusters = field_list(archive, "clusters");
  const char *url = field_text(archive, "url");
  char about[NODE_ID_BYTES];
  cJSON_ArrayForEach(one, clusters) {
    const bool backups = field_number(one, "plain_backups") > 0, log = field_true(one, "plain_log");
    if (!backups && !log) continue;
    struct finding *f = findings_add(r->all, "plain-backups", FINDING_WARNING, unique(r, about),
                                     "The archive %s has unencrypted %s of cluster %s", url,
                                     backups && log ? "base backups and log"
                                     : backups      ? "base backups"
                                                    : "log",
                                     field_text(one, "cluster_id"));
    sentences_add(f->advice, one == clusters->child
                                 ? "Make a new backup, and let --keep delete the older ones. This command lists them"
                                 : "If that cluster is no longer needed, run 'dabbawal archive retire'. This command "
                                   "lists its objects");
    FIX_OFFLINE(f, "keys", "list", url);
  }
}

static void check_lost_erasures(struct review *r, const cJSON *archive) {
  const cJSON *one, *lost = field_list(archive, "lost_erasures");
  char about[NODE_ID_BYTES];
  bool certain = false;
  const int count = cJSON_GetArraySize(lost);
  if (!count) return;
  cJSON_ArrayForEach(one, lost) certain |= !field_true(one, "maybe_repeated");
  struct finding *f =
      findings_add(r->all, "erasure-lost", certain ? FINDING_WARNING : FINDING_NOTE, unique(r, about),
                   "The cluster has lost %d erasure%s that the archive %s records, so erased keys may be back", count,
                   count > 1 ? "s" : "", field_text(archive, "url"));
  sentences_add(f->advice,
                "A failover or a start from an old copy causes this. %s. This command shows the remaining erasures",
                certain ? "Find the requests in your own records by their ids, and erase the keys again. One that is "
                          "not in your records may belong to a copy for tests that shares the archive, so keep its keys"
                        : "Later erasures may have repeated them, so check that in your own records");
  FIX(r, f, "erasure", "list", r->primary);
}

static void check_backups(struct review *r, const cJSON *archive) {
  const char *url = field_text(archive, "url"), *id = field_id(archive, "node_id");
  const struct doctor_node *n = doctor_node_by_id(r->d, id);
  const char *gap = field_text(field_object(n ? n->status : NULL, "archive"), "gap");
  const cJSON *test = last_drill(r, "last_restore_test");
  struct finding *f;
  if (n && (field_number(archive, "count") == 0 || *gap)) {
    f = findings_add(r->all, "no-backup", FINDING_WARNING, id, "The archive %s has no usable base backup%s%s", url,
                     *gap ? ": " : "", gap);
    sentences_add(f->advice, "Make one");
    FIX(r, f, "backup", url, "--from", n->resp, "--max-replay", "0");
  }
  if (field_number(archive, "overdue_backups") > 0) {
    const char *policy = field_text(r->report, "retention_policy");
    f = findings_add(r->all, "retention", FINDING_WARNING, id,
                     "The archive %s has base backups that the policy %s does not keep", url, policy);
    sentences_add(f->advice, "Delete them. Add --dry-run first to see how much would go");
    FIX_OFFLINE(f, "backups", url, "--cluster", field_text(r->report, "cluster_id"), "--keep", policy);
  }
  check_plain_backups(r, archive);
  check_lost_erasures(r, archive);
  if (test ? !*field_text(test, "why") : !field_true(r->report, "complete")) return;
  f = findings_add(r->all, "restore-test", FINDING_WARNING, "", "%s",
                   test ? "The last restore test failed" : "No audit log records a restore test");
  sentences_add(f->advice, "Run one on node %s. For an encrypted cluster, add --key-file or --key-command",
                n ? n->name : id);
  FIX_OFFLINE(f, "archive", "drill", url, "--data",
              field_text(field_find(r->report, "nodes", "node_id", id), "data_directory"));
}

/* What no node reports is missing only if every node has answered. */
static void check_archive_exists(struct review *r) {
  if (!field_true(r->report, "complete") || cJSON_GetArraySize(field_list(r->report, "backups"))) return;
  struct finding *f = findings_add(r->all, "no-archive", FINDING_WARNING, "", "No node writes to an archive");
  sentences_add(f->advice, "Restart the nodes with --archive URL, unless you make backups in another way. This command "
                           "shows which nodes can safely be restarted");
  FIX(r, f, "doctor", r->primary);
}

static void check_failover_drill(struct review *r) {
  const cJSON *drill = last_drill(r, "last_failover_drill");
  if (drill ? !*field_text(drill, "why") : r->d->count < 2 || !field_true(r->report, "complete")) return;
  struct finding *f =
      findings_add(r->all, "failover-drill", FINDING_WARNING, "", "%s",
                   drill ? "The last failover drill did not pass" : "No audit log records a failover drill");
  sentences_add(f->advice, "Run one at a quiet time. It interrupts writes for a moment");
  FIX(r, f, "drill", "failover", r->primary);
}

static void check_erasures(struct review *r) {
  const double open = field_number(field_object(r->report, "erasures"), "open");
  if (open <= 0) return;
  struct finding *f = findings_add(r->all, "open-erasures", FINDING_WARNING, "", "%.0f %s not finished", open,
                                   open > 1 ? "erasures have" : "erasure has");
  sentences_add(f->advice, "An erasure finishes by itself once nothing needs the old log. See what it waits for");
  FIX(r, f, "erasure", "list", r->primary);
}

/* This is only a note, because no command can show that a disk was destroyed. */
static void check_unpurged(struct review *r, const cJSON *node) {
  const char *id = field_id(node, "node_id"), *address = field_text(node, "address");
  const double count = field_number(node, "erasures");
  struct finding *f = findings_add(r->all, "unpurged-node", FINDING_NOTE, id,
                                   "Node %s (%s) was removed or forgotten before it had confirmed %.0f erasure%s", id,
                                   *address ? address : "address unknown", count, count > 1 ? "s" : "");
  sentences_add(f->advice, "Its disk, and those of its own followers, may still hold the keys. Keep your own proof "
                           "that they were destroyed. This command shows the erasures");
  FIX(r, f, "erasure", "list", r->primary);
}

static void check_unpurged_cluster(struct review *r, const cJSON *cluster) {
  const char *name = field_text(cluster, "name");
  const double count = field_number(cluster, "erasures");
  char about[NODE_ID_BYTES];
  snprintf(about, sizeof about, "#%016llx", (unsigned long long)hash64(name, strlen(name)));
  struct finding *f =
      findings_add(r->all, "unpurged-cluster", FINDING_NOTE, about,
                   "The linked cluster %.64s has not confirmed %.0f erasure%s, and may still hold the keys", name,
                   count, count > 1 ? "s" : "");
  sentences_add(f->advice, "Over a link in one direction, no confirmation can arrive. Check that cluster, and erase "
                           "the keys there too if it has them. This command shows the erasures");
  FIX(r, f, "erasure", "list", r->primary);
}

/* This is only a note, because the keys may hold nothing but newer data. */
static void check_kept_keys(struct review *r, const cJSON *erasure) {
  const char *id = field_text(erasure, "id");
  const double count = field_number(erasure, "keys");
  char about[NODE_ID_BYTES];
  snprintf(about, sizeof about, "#%.16s", id);
  struct finding *f = findings_add(r->all, "erasure-kept-keys", FINDING_NOTE, about,
                                   "The erasure %.32s has kept at least %.0f key%s that may hold erased data", id,
                                   count, count > 1 ? "s" : "");
  sentences_add(f->advice, "A cluster changed such a key before it had the erasure. Erase again, which also removes "
                           "newer values. This command shows the erasures");
  FIX(r, f, "erasure", "list", r->primary);
}

void compliance_find_violations(const struct diagnosis *d, const cJSON *report, uint64_t max_key_age_ms,
                                struct findings *all) {
  struct review r = {.d = d, .report = report, .all = all, .primary = d->leader ? d->leader->resp : ""};
  const cJSON *one;
  cJSON_ArrayForEach(one, field_list(report, "copies")) check_copy(&r, one);
  cJSON_ArrayForEach(one, field_list(report, "contacts")) check_refusal(&r, one);
  cJSON_ArrayForEach(one, field_list(report, "nodes")) {
    check_encryption(&r, one, max_key_age_ms);
    check_tls(&r, one);
    check_audit(&r, one);
  }
  check_users(&r);
  cJSON_ArrayForEach(one, field_list(report, "backups")) check_backups(&r, one);
  check_archive_exists(&r);
  check_failover_drill(&r);
  check_erasures(&r);
  cJSON_ArrayForEach(one, field_list(field_object(report, "erasures"), "unpurged_nodes")) check_unpurged(&r, one);
  const cJSON *clusters = field_list(field_object(report, "erasures"), "unpurged_clusters");
  cJSON_ArrayForEach(one, clusters) check_unpurged_cluster(&r, one);
  cJSON_ArrayForEach(one, field_list(field_object(report, "erasures"), "kept_keys")) check_kept_keys(&r, one);
  if (!field_true(report, "complete"))
    sentences_add(findings_add(all, "incomplete", FINDING_WARNING, "", "Some facts could not be checked")->advice,
                  "The report lists them as not checked. It needs every node to answer, and the admin permission");
  for (size_t i = 0; i < all->count; i++)
    if (all->at[i].about[0] == '#') all->at[i].about[0] = 0;
}
