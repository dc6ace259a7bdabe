/* Lists the nodes of the cluster: those that responded, and the absent nodes that they know. See doctor_checks.h. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/status/doctor_internal.h"
#include "replication/util/text.h"

const struct doctor_node *doctor_node_by_id(const struct diagnosis *d, const char *id) {
  EACH_NODE(n, d) {
    if (*id && strcmp(n->id, id) == 0) return n;
  }
  return NULL;
}

bool doctor_leads(const struct doctor_node *n) {
  return field_is(n->status, "role", "primary") && field_true(n->status, "writable");
}

bool doctor_follows(const struct doctor_node *n) {
  return field_gets_log(n->status, "primary_state");
}

bool doctor_has_problem(const struct doctor_node *n, const char *name) {
  return field_find(n->status, "problems", "problem", name) != NULL;
}

const struct doctor_node *doctor_relay_of(const struct diagnosis *d, const struct doctor_node *n) {
  EACH_NODE(other, d) {
    if (field_is(other->status, "role", "follower") &&
        field_connected(field_find(other->status, "followers", "node_id", n->id)))
      return other;
  }
  return NULL;
}

const struct doctor_node *doctor_find_connected_follower(const struct diagnosis *d) {
  EACH_NODE(n, d) {
    const struct doctor_node *primary = doctor_node_by_id(d, field_id(n->status, "primary_node"));
    if (doctor_follows(n) && !(primary && primary->status) && !doctor_relay_of(d, n)) return n;
  }
  return NULL;
}

/* Prefers the address that other nodes report, because a node may know only its own wildcard address. */
static const char *member_address(const struct diagnosis *d, const char *id, const char *which) {
  const char *own = "";
  EACH_NODE(n, d) {
    const char *address = field_text(field_find(n->status, "members", "node_id", id), which);
    if (!field_is_address(address)) continue;
    if (strcmp(n->id, id) != 0) return address;
    own = address;
  }
  return own;
}

const char *doctor_listen_address(const struct diagnosis *d, const struct doctor_node *n) {
  EACH_NODE(other, d) {
    const cJSON *peer = field_find(field_object(other->status, "quorum"), "peers", "node_id", n->id);
    if (field_is_address(field_text(peer, "address"))) return field_text(peer, "address");
  }
  return member_address(d, n->id, "address");
}

const char *doctor_setting(const struct doctor_node *n, const char *name) {
  return field_text(field_find(n->config, "settings", "name", name), "value");
}

void doctor_list_add(char *list, const char *name) {
  const size_t at = strlen(list);
  snprintf(list + at, SENTENCES_BYTES - at, "%s%s", at ? ", " : "", name);
}

const char *doctor_noun(const char *list) {
  return strchr(list, ',') ? "nodes" : "node";
}

/* ---- comparing two logs ---- */

/* Two logs are identical up to the point where either of them ends the last epoch that they share. */
static double shared_lsn(const cJSON *status, const cJSON *primary) {
  const cJSON *list = field_list(status, "epochs");
  double shared = FIELD_UNKNOWN;
  size_t left = 64; /* twice as many as a status lists */
  for (const cJSON *one = list ? list->child : NULL; one && left--; one = one->next) {
    const double epoch = field_number(one, "epoch"), ours = field_end_of_epoch(status, epoch),
                 theirs = field_end_of_epoch(primary, epoch);
    if (epoch > 0 && theirs >= 0) shared = ours < theirs ? ours : theirs;
  }
  return shared;
}

static bool is_suspended(const cJSON *status) {
  return field_find(status, "problems", "problem", "keys-suspended") != NULL;
}

/* An empty log has the oldest LSN 0. A rejoin replaces only the data of a node with an older epoch. */
struct rejoin_risk doctor_rejoin_risk(const cJSON *status, const cJSON *primary) {
  const cJSON *history = field_object(primary, "history");
  const double oldest = field_number(status, "oldest_lsn"), shared = shared_lsn(status, primary);
  const double trimmed = oldest == 0 ? field_number(status, "written_lsn") : oldest - 1;
  const bool was_forced = field_is(history, "gap", "forced") && field_number(history, "gap_lsn") >= shared;
  struct rejoin_risk risk = {.shared_lsn = shared, .has_erasure = is_suspended(primary) && !is_suspended(status)};
  if (shared < 0 || field_number(status, "epoch") >= field_number(primary, "epoch")) return risk;
  risk.last_lost_lsn = trimmed > shared ? trimmed : 0;
  risk.has_slots = field_number(field_object(status, "sharding"), "last_gain_lsn") > shared;
  risk.has_sync_writes = field_is(status, "mode", "sync") && field_number(status, "commit_lsn") > shared && !was_forced;
  return risk;
}

/* ---- building the list ---- */

static struct doctor_node *add_node(struct diagnosis *d, const char *id, const char *address) {
  if (d->count == DOCTOR_NODES_MAX) return NULL;
  struct doctor_node *n = &d->node[d->count++];
  text_clean(n->id, sizeof n->id, id);
  text_clean(n->address, sizeof n->address, address);
  return n;
}

static bool same_process(const cJSON *a, const cJSON *b) {
  return field_number(a, "pid") == field_number(b, "pid") &&
         field_number(a, "listen_port") == field_number(b, "listen_port");
}

/* @finding same-id (critical): Two nodes have the same node id.
 * @finding other-cluster (warning): A node belongs to a different cluster than the first node on the command line.
 *   The doctor ignores that node. */
static void add_answering(struct diagnosis *d, const struct asked *a, const char **cluster) {
  const char *id = field_id(a->status, "node_id"), *its = field_text(a->status, "cluster_id");
  const struct doctor_node *before = doctor_node_by_id(d, id);
  struct finding *f;
  if (*its && **cluster && strcmp(its, *cluster) != 0) {
    f = findings_add(d->findings, "other-cluster", FINDING_WARNING, "",
                     "The node at %s belongs to a different cluster and is left out of this report", a->address);
    sentences_add(f->advice,
                  "Check one cluster at a time. If the node should belong to this cluster, check its --data directory");
  } else if (before && !same_process(before->status, a->status)) {
    d->duplicate_id = true;
    f = findings_add(d->findings, "same-id", FINDING_CRITICAL, id, "The nodes at %s and %s both have the id %s",
                     before->address, a->address, id);
    sentences_add(
        f->advice,
        "Stop the node whose data directory is a copy, and run 'dabbawal new-identity DIR' on that directory");
  } else if (!before) {
    struct doctor_node *n = add_node(d, id, a->address);
    if (!n) return;
    n->asked = a;
    n->status = a->status;
    n->config = a->config;
    d->answering++;
    if (*its) *cluster = its;
  }
}

static void add_missed(struct diagnosis *d, const char *id) {
  if (*id && d->count < DOCTOR_NODES_MAX && !doctor_node_by_id(d, id))
    add_node(d, id, member_address(d, id, "client_address"));
}

static void add_all_of(struct diagnosis *d, const cJSON *list) {
  const cJSON *one;
  cJSON_ArrayForEach(one, list) add_missed(d, field_id(one, "node_id"));
}

/* If there is a primary, its list is authoritative: followers may remember nodes that have been replaced. */
static void add_those_missed_by(struct diagnosis *d, const struct doctor_node *n) {
  const cJSON *one, *followers = field_list(n->status, "followers");
  if (d->leader && n != d->leader) {
    cJSON_ArrayForEach(one, followers) if (field_connected(one)) add_missed(d, field_id(one, "node_id"));
    return;
  }
  add_missed(d, field_id(n->status, "primary_node"));
  add_all_of(d, followers);
  add_all_of(d, field_list(n->status, "members"));
  add_all_of(d, field_list(field_object(n->status, "quorum"), "peers"));
  add_all_of(d, field_list(field_object(n->status, "quorum"), "learners"));
}

static bool same_host(const char *a, const char *b) {
  const char *port = strrchr(a, ':');
  return port && strncmp(a, b, (size_t)(port - a) + 1) == 0;
}

/* Matches an address to an absent node by host, because the other nodes may know only its replication address.
 * Returns NULL unless that node is the only one on the host. */
static struct doctor_node *missed_on_host(struct diagnosis *d, const char *address) {
  struct doctor_node *found = NULL;
  for (struct doctor_node *n = d->node; n < d->node + d->count; n++) {
    if (!same_host(address, *n->address ? n->address : doctor_listen_address(d, n))) continue;
    if (found || *n->address) return NULL;
    found = n;
  }
  if (found) text_clean(found->address, sizeof found->address, address);
  return found;
}

static void add_silent(struct diagnosis *d, const struct asked *a) {
  struct doctor_node *n = d->node + d->answering;
  while (n < d->node + d->count && (*a->expected ? strcmp(n->id, a->expected) : strcmp(n->address, a->address)) != 0)
    n++;
  if (n == d->node + d->count) {
    if (*a->expected || field_id(a->status, "node_id")[0]) return;
    if (!(n = missed_on_host(d, a->address))) n = add_node(d, "", a->address);
  }
  if (n && !n->asked) n->asked = a;
}

static int by_id(const void *a, const void *b) {
  const char *x = ((const struct doctor_node *)a)->id, *y = ((const struct doctor_node *)b)->id;
  return strlen(x) == strlen(y) ? strcmp(x, y) : strlen(x) < strlen(y) ? -1 : 1;
}

/* A node's own answer is preferred. Otherwise any node that knows more than the id will do. */
static void find_name(const struct diagnosis *d, struct doctor_node *n) {
  const char *name = field_node_label(n->status, n->id);
  EACH_NODE(other, d) if (name == n->id) name = field_node_label(other->status, n->id);
  text_clean(n->name, sizeof n->name, name);
}

void doctor_find_nodes(struct diagnosis *d, const struct asked *asked, size_t count) {
  const char *cluster = "";
  for (size_t i = 0; i < count; i++) {
    const char *id = field_id(asked[i].status, "node_id");
    if (*id && (!*asked[i].expected || strcmp(id, asked[i].expected) == 0)) add_answering(d, &asked[i], &cluster);
  }
  qsort(d->node, d->count, sizeof *d->node, by_id);
  for (struct doctor_node *n = d->node; n < d->node + d->answering; n++) {
    text_clean(n->resp, sizeof n->resp, n->asked->by_http ? member_address(d, n->id, "client_address") : n->address);
    if (doctor_leads(n)) d->leader = d->leaders++ ? NULL : n;
  }
  for (size_t i = 0; i < d->answering; i++) add_those_missed_by(d, &d->node[i]);
  qsort(d->node + d->answering, d->count - d->answering, sizeof *d->node, by_id);
  for (size_t i = 0; i < count; i++) add_silent(d, &asked[i]);
  for (size_t i = 0; i < d->count; i++) find_name(d, &d->node[i]);
}

static bool is_at(const struct diagnosis *d, const struct doctor_node *n, const char *address) {
  if (!address || !*address) return false;
  return strcmp(n->address, address) == 0 || strcmp(n->resp, address) == 0 ||
         strcmp(doctor_listen_address(d, n), address) == 0;
}

const struct doctor_node *diagnosis_node(const struct diagnosis *d, const char *text, const char *address) {
  const struct doctor_node *found = doctor_node_by_id(d, text);
  EACH_NODE(n, d) {
    const bool named = *text && strcmp(n->name, text) == 0;
    if (n == found || !(named || is_at(d, n, address))) continue;
    if (found) return NULL;
    found = n;
  }
  return found;
}

const char *doctor_node_argument(const struct diagnosis *d, const struct doctor_node *n) {
  return strlen(n->name) < strlen(n->id) && diagnosis_node(d, n->name, n->name) == n ? n->name : n->id;
}
