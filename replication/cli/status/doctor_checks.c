/* Builds the list of health issues for a whole cluster. See doctor_checks.h. */
#include "replication/cli/status/doctor_checks.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/status/doctor_internal.h"
#include "replication/cli/status/doctor_regions.h"

#define REJOIN_HELP "docs/operations/troubleshooting.md#a-node-does-not-rejoin"
#define COMMAND(d, f, ...) COMMANDS_ADD(&(f)->commands, (d)->findings->options, __VA_ARGS__)

static void add_query_error(struct finding *f, const struct doctor_node *n) {
  if (n->asked && *n->asked->error) sentences_add(f->what, "Details: %s", n->asked->error);
}

/* ---- the primary ---- */

/* Compares two logs in the same way as a promotion does. */
static bool has_more(const cJSON *a, const cJSON *b) {
  const double epoch = field_number(a, "epoch"), other = field_number(b, "epoch");
  return epoch > other || (epoch == other && field_number(a, "durable_lsn") > field_number(b, "durable_lsn"));
}

/* Only a voter's log is usable, because no other node can be promoted or give a vote. */
static bool has_usable_log(const struct doctor_node *n) {
  return !field_true(n->status, "failed") && field_number(n->status, "epoch") > 0 &&
         !field_false(field_object(n->status, "quorum"), "votes") &&
         !field_true(field_object(n->status, "membership"), "removed");
}

/* Any node may be the one that has heard of it. */
static bool is_out_of_sync(const struct diagnosis *d, const struct doctor_node *n) {
  EACH_NODE(other, d) if (doctor_out_of_sync(other->status, n->id)) return true;
  return false;
}

static bool has_priority_0(const struct doctor_node *n) {
  const cJSON *self = field_find(n->status, "members", "node_id", n->id);
  return self && field_is(n->status, "role", "follower") && field_number(self, "priority") == 0;
}

/* If logs are equal, prefers a node that can be promoted without further steps. A follower with priority 0 comes last,
 * because another candidate fetches the missing commits from it. */
static const struct doctor_node *longest_log(const struct diagnosis *d) {
  const struct doctor_node *best = NULL;
  EACH_NODE(n, d) {
    if (!has_usable_log(n) || is_out_of_sync(d, n)) continue;
    const bool handy = field_is(n->status, "role", "follower") && !field_object(n->status, "delay");
    if (best && has_priority_0(n) != has_priority_0(best))
      best = has_priority_0(n) ? best : n;
    else if (!best || has_more(n->status, best->status) || (handy && !has_more(best->status, n->status)))
      best = n;
  }
  return best;
}

/* With ack-regions, a promotion fails if the voters that cannot vote could have acknowledged a write by themselves. */
static bool lacks_regional_votes(const struct diagnosis *d, const cJSON *status) {
  const cJSON *one, *members = field_list(field_object(status, "membership"), "members");
  const struct voter_set all = voter_set_of(status, "");
  struct voter_group silent = {0};
  cJSON_ArrayForEach(one, members) {
    const struct doctor_node *n = doctor_node_by_id(d, field_id(one, "node_id"));
    if (!n || !has_usable_log(n)) voter_group_add(&silent, status, field_id(one, "node_id"));
  }
  return voter_group_is_quorum(&silent, &all);
}

/* A rolled-back primary and its followers have the newest epoch, but not the newest writes. */
static const struct doctor_node *intact_rival(const struct diagnosis *d, const struct doctor_node *best) {
  EACH_NODE(n, d) {
    if (n == best || !has_usable_log(n) || !field_is(n->status, "role", "follower")) continue;
    const struct rejoin_risk risk = doctor_rejoin_risk(n->status, best->status);
    if (risk.has_erasure || risk.has_slots || risk.has_sync_writes) return n;
  }
  return NULL;
}

/* Never suggests a command with --force, because that can lose acknowledged writes. */
static void advise_promotion(struct diagnosis *d, struct finding *f, const struct doctor_node *best) {
  const cJSON *quorum = field_object(best->status, "quorum"), *peers = field_list(quorum, "peers"), *one;
  const cJSON *coordinator = field_object(best->status, "coordinator");
  const double need = field_number(quorum, "promises_needed");
  const bool by_region = field_uses_regions(best->status) && !field_is(best->status, "mode", "async");
  const struct doctor_node *rival = intact_rival(d, best);
  double promises = 1;
  bool fetches = false;
  cJSON_ArrayForEach(one, peers) {
    const struct doctor_node *n = doctor_node_by_id(d, field_id(one, "node_id"));
    promises += n && n != best && has_usable_log(n);
    fetches |= n && has_usable_log(n) && has_priority_0(n) && has_more(n->status, best->status);
  }
  sentences_add(f->what, "Among the %s that respond, node %s has the longest log%s",
                field_has_record(best->status) ? "voters" : "nodes", best->name,
                fetches ? ", except for a node with priority 0, from which it would fetch the missing commits" : "");
  if (rival) {
    sentences_add(f->advice,
                  "Node %s may have been rolled back, and node %s may have writes and erasures that node %s lacks. "
                  "Read the old primary's log before you promote one, and see " REJOIN_HELP,
                  best->name, rival->name, best->name);
  } else if (peers && !peers->child && !field_has_record(best->status)) {
    sentences_add(
        f->advice,
        "Restart the primary. Because --peers is not set, promoting a follower needs --force and may lose writes");
  } else if (by_region && lacks_regional_votes(d, best->status)) {
    sentences_add(f->advice, "Start the nodes that are down. They span enough regions to have acknowledged writes by "
                             "themselves, so a promotion needs more of their votes");
  } else if (!by_region && promises < need) {
    sentences_add(f->advice,
                  "Start the nodes that are down: a promotion needs votes from %.0f nodes, and only %.0f can vote",
                  need, promises);
  } else if (field_true(coordinator, "reachable") && field_true(coordinator, "writable") &&
             !field_true(coordinator, "paused") && !field_held_back(coordinator)) {
    sentences_add(
        f->advice,
        "Automatic failover will promote a node when the primary's lease expires. Check again in a few seconds");
  } else if (!field_is(best->status, "role", "follower") || field_object(best->status, "delay")) {
    sentences_add(f->advice,
                  "Restart the primary. Node %s is %s, so read docs/concepts/failover.md before you promote it",
                  best->name, field_object(best->status, "delay") ? "a delayed follower" : "a former primary");
  } else {
    sentences_add(f->what, "%s", field_text(coordinator, "decision"));
    sentences_add(f->advice, "Restart the primary, or make sure that it is stopped and promote node %s", best->name);
    if (!field_is(best->status, "mode", "sync"))
      sentences_add(f->advice, "In %s mode, the most recent writes may exist only on the old primary",
                    field_text(best->status, "mode"));
    else
      sentences_add(f->advice,
                    "If the old primary was switched to async mode, later writes may exist only on that node");
    COMMAND(d, f, "promote", best->resp);
  }
}

/* @finding nobody-answers (critical): No node responds.
 * @finding no-primary (critical): The cluster has no primary. If enough nodes respond and no automatic failover is
 *   about to happen, the doctor suggests `dabbawal promote` for the voter with the longest log, preferring those
 *   whose priority is not 0. It never suggests `--force`, which skips the promotion's safety checks and can lose
 *   acknowledged writes.
 * @finding two-primaries (critical): More than one node acts as the primary. */
static void look_for_primary(struct diagnosis *d) {
  char list[SENTENCES_BYTES] = "";
  struct finding *f;
  if (!d->answering) {
    f = findings_add(d->findings, "nobody-answers", FINDING_CRITICAL, "", "No node responds");
    EACH_NODE(n, d) add_query_error(f, n);
    sentences_add(f->advice, "Check that the nodes are running, that you gave their --resp addresses, and that the TLS "
                             "and login options are correct");
  } else if (d->leaders > 1) {
    EACH_NODE(n, d) if (doctor_leads(n)) doctor_list_add(list, n->name);
    f = findings_add(d->findings, "two-primaries", FINDING_CRITICAL, "", "More than one node acts as the primary: %s",
                     list);
    sentences_add(
        f->advice,
        "Check again, because a failover may have just happened. If this persists, keep clients away from the primary "
        "with the lower epoch and run 'dabbawal rejoin' on it. Commits that only that node has are saved to files if "
        "they are still in its log");
  } else if (!d->leaders && !doctor_find_connected_follower(d)) {
    const struct doctor_node *best = longest_log(d);
    f = findings_add(d->findings, "no-primary", FINDING_CRITICAL, "", "The cluster has no primary, so writes fail");
    if (best)
      advise_promotion(d, f, best);
    else if (is_out_of_sync(d, &d->node[0]))
      sentences_add(f->advice, "Start the nodes of a region that is in sync. The cluster had continued without the "
                               "region of the nodes that respond, so promoting one needs --force and may lose writes");
    else
      sentences_add(f->advice, "Start the primary, or another node that has the cluster's data");
  }
}

/* ---- nodes that do not respond ---- */

/* @finding not-logged-in (warning): A node requires a password, but the doctor did not send it because the node was
 *   not listed on the command line. */
static void ask_for_names(struct diagnosis *d) {
  const char *words[DOCTOR_NODES_MAX + 2] = {"doctor"};
  char list[SENTENCES_BYTES] = "";
  size_t count = 1;
  EACH_NODE(n, d) {
    const bool kept = !n->status && n->asked && n->asked->password_withheld;
    if (kept) doctor_list_add(list, n->address);
    if (kept || n->status) words[count++] = n->address;
  }
  if (!list[0]) return;
  struct finding *f =
      findings_add(d->findings, "not-logged-in", FINDING_WARNING, "",
                   "Some nodes were not checked because they require a password, which was not sent to them: %s", list);
  sentences_add(f->advice, "Without TLS, the password is sent only to addresses on the command line. If you trust "
                           "these addresses, add them to the command line");
  commands_add(&f->commands, d->findings->options, words);
}

/* @finding node-silent (warning): A node does not respond. The issue is critical if that node is the primary.
 * @finding not-asked (note): The doctor could not query a node because its client address is unknown. The issue is a
 *   warning if that node is the primary. */
static void look_at_silent(struct diagnosis *d, const struct doctor_node *n) {
  const struct doctor_node *hears = d->leaders ? NULL : doctor_find_connected_follower(d);
  const bool primary = hears && field_is(hears->status, "primary_node", n->id);
  struct finding *f;
  if (findings_have(d->findings, "follower-away", n->id) || (n->asked && n->asked->password_withheld)) return;
  if (!n->asked) {
    f = findings_add(d->findings, "not-asked", primary ? FINDING_WARNING : FINDING_NOTE, n->id,
                     "Node %s was not checked because its client address is unknown", n->name);
    sentences_add(f->advice, "If the node is running, add its --resp or --http address to the command line");
    return;
  }
  f = findings_add(d->findings, "node-silent", primary ? FINDING_CRITICAL : FINDING_WARNING, n->id,
                   "Node %s%s does not respond", n->name, primary ? ", the primary," : "");
  if (n->asked->status)
    sentences_add(f->what, "A different node responds at %s", n->address);
  else
    add_query_error(f, n);
  if (primary)
    sentences_add(f->what, "Node %s is still connected to the primary, so the primary may still be running",
                  hears->name);
  sentences_add(
      f->advice,
      "Check that the node is running and not hung, and that its --client-address is reachable from this machine");
}

static void look_at_addresses(struct diagnosis *d) {
  struct finding *f = NULL;
  EACH_NODE(n, d) {
    if (*n->id || !n->asked) continue;
    if (!f) f = findings_add(d->findings, "node-silent", FINDING_WARNING, "", "No node responds at %s", n->address);
    add_query_error(f, n);
  }
  if (f) sentences_add(f->advice, "Start the node at that address, or correct the address");
}

/* ---- the whole cluster ---- */

/* @finding follower-relayed (warning): A voter replicates from another follower, so its acknowledgements do not
 *   count toward any write. */
static void look_at_relayed(struct diagnosis *d, const struct doctor_node *n) {
  const struct doctor_node *relay = doctor_relay_of(d, n);
  if (!relay || !d->leader || field_is(d->leader->status, "mode", "async") ||
      !field_find(field_object(d->leader->status, "quorum"), "peers", "node_id", n->id))
    return;
  struct finding *f = findings_add(
      d->findings, "follower-relayed", FINDING_WARNING, n->id,
      "Node %s replicates from node %s instead of the primary, so its acknowledgements do not count toward writes",
      n->name, relay->name);
  sentences_add(f->advice, "Point the node at the primary");
  COMMAND(d, f, "follow", n->resp, doctor_listen_address(d, d->leader));
}

static void look_at_node(struct diagnosis *d, const struct doctor_node *n) {
  const char *cluster = doctor_setting(n, "cluster-name");
  const bool directly = d->leader && field_connected(field_find(d->leader->status, "followers", "node_id", n->id));
  const struct findings_hints hints = {.self = n->resp,
                                       .primary = d->leader && !directly ? doctor_listen_address(d, d->leader) : "",
                                       .coordinator = doctor_setting(n, "coordinator"),
                                       .cluster = *cluster ? cluster : "dabbawal",
                                       .others_write = d->leader && n != d->leader &&
                                                       !field_false(d->leader->status, "takes_writes")};
  findings_of_node(d->findings, n->status, &hints);
}

/* The primary cannot tell a stopped follower from one that replicates from elsewhere, but the doctor can. */
static void correct_absence(struct finding *f) {
  f->advice[0] = '\0';
  sentences_add(f->advice, "The node is running but does not replicate from the primary. See the other issues of "
                           "that node in this report");
}

/* A rejoin replaces the node's data, and the node cannot tell from its own status whether that loses any. */
static void warn_of_rejoin(struct finding *f, struct rejoin_risk risk) {
  const bool may_be_intact = risk.has_erasure || risk.has_slots, loses = risk.last_lost_lsn > 0;
  if (may_be_intact || loses) {
    f->advice[0] = '\0';
    f->commands.count = 0;
  }
  if (may_be_intact) sentences_add(f->advice, "Do not rejoin this node yet");
  if (risk.has_erasure)
    sentences_add(f->advice, "The primary has suspended its keys, so it may have been rolled back. This node may have "
                             "erasures and writes that the primary lacks");
  if (risk.has_slots)
    sentences_add(f->advice,
                  "This node has received slots in a move that the primary lacks, and may have the only copy of their "
                  "keys. A replay cannot restore those keys");
  if (loses)
    sentences_add(f->advice, "A rejoin would lose LSNs %.0f to %.0f, which this node's log no longer has%s",
                  risk.shared_lsn + 1, risk.last_lost_lsn,
                  may_be_intact ? "" : ". Export its data directory, and then run 'dabbawal rejoin'");
  else if (risk.has_sync_writes)
    sentences_add(f->advice,
                  "The primary lacks committed writes, although a failover in sync mode loses only asynchronous ones");
  if (may_be_intact)
    sentences_add(f->advice, "To keep this node's data, see " REJOIN_HELP);
  else if (loses || risk.has_sync_writes)
    sentences_add(f->advice, "If the primary was rolled back, keep this node's data instead; see " REJOIN_HELP);
  else if (risk.shared_lsn < 0)
    sentences_add(f->advice, "The doctor could not check whether a rejoin would lose commits");
}

/* With --auto-rejoin, a diverged node is only "not-following" while the primary refuses to send it a checkpoint. */
static bool leads_to_rejoin(const struct finding *f, const struct doctor_node *n, struct rejoin_risk risk) {
  if (strcmp(f->name, "not-following") == 0)
    return risk.has_erasure && risk.shared_lsn >= 0 && field_number(n->status, "commit_lsn") > risk.shared_lsn;
  return strcmp(f->name, "fenced") == 0 || (strcmp(f->name, "refused") == 0 && f->commands.count);
}

static void correct_advice(struct diagnosis *d) {
  for (struct finding *f = d->findings->at; f < d->findings->at + d->findings->count; f++) {
    const struct doctor_node *n = doctor_node_by_id(d, f->about);
    if (!n || !n->status) continue;
    const struct rejoin_risk risk = doctor_rejoin_risk(n->status, d->leader ? d->leader->status : NULL);
    if (strcmp(f->name, "follower-away") == 0) correct_absence(f);
    if (leads_to_rejoin(f, n, risk)) warn_of_rejoin(f, risk);
  }
}

static void conclude(struct diagnosis *d) {
  char well[240] = "The nodes that respond follow a primary whose status the doctor could not get";
  if (d->leader && d->count == 1)
    snprintf(well, sizeof well, "Node %s accepts writes and is the only node", d->leader->name);
  else if (d->leader)
    snprintf(well, sizeof well, "Node %s accepts writes, and the %zu nodes that respond are healthy", d->leader->name,
             d->answering);
  findings_verdict(d->findings, well, &d->verdict);
}

/* Findings of the same level keep the order of these checks, which puts causes before their effects. */
struct diagnosis *doctor_diagnose(const struct asked *asked, size_t count, const char *options) {
  struct diagnosis *d = calloc(1, sizeof *d);
  if (d) d->findings = findings_new(options);
  if (!d || !d->findings) {
    free(d);
    return NULL;
  }
  doctor_find_nodes(d, asked, count);
  look_for_primary(d);
  EACH_NODE(n, d) look_at_relayed(d, n);
  if (d->leader) look_at_node(d, d->leader);
  EACH_NODE(n, d) if (!n->status && *n->id) look_at_silent(d, n);
  EACH_NODE(n, d) if (n->status && n != d->leader) look_at_node(d, n);
  if (d->answering) look_at_addresses(d);
  ask_for_names(d);
  correct_advice(d);
  doctor_check_topics(d);
  doctor_check_stops(d);
  conclude(d);
  return d;
}

void diagnosis_free(struct diagnosis *d) {
  for (struct diagnosis *next; d; d = next) {
    next = d->next;
    free(d->findings);
    free(d);
  }
}

/* A shard may be silent only because the doctor has no access to it. If it is down, the first shard reports that. */
void diagnosis_add_shard(struct diagnosis *d, const char *shard, struct diagnosis *other) {
  if (other->answering && other->verdict.level > d->verdict.level) {
    d->verdict.level = other->verdict.level;
    d->verdict.summary[0] = '\0';
    sentences_add(d->verdict.summary, "Shard %s: %s", shard, other->verdict.summary);
  }
  other->shard = shard;
  while (d->next) d = d->next;
  d->next = other;
}
