/* The findings of a cluster: see doctor_checks.h. */
#include "replication/cli/status/doctor_checks.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/cli/status/doctor_internal.h"

#define COMMAND(d, f, ...) COMMANDS_ADD(&(f)->commands, (d)->findings->options, __VA_ARGS__)

/* ---- who leads ----------------------------------------------------------------------------------- */

/* As a promotion compares them. */
static bool has_more(const cJSON *a, const cJSON *b) {
  const double epoch = field_number(a, "epoch"), other = field_number(b, "epoch");
  return epoch > other || (epoch == other && field_number(a, "durable_lsn") > field_number(b, "durable_lsn"));
}

static bool is_sound(const struct doctor_node *n) {
  return !field_true(n->status, "failed") && field_number(n->status, "epoch") > 0;
}

/* Of equals one that can be promoted as it is. */
static const struct doctor_node *longest_log(const struct diagnosis *d) {
  const struct doctor_node *best = NULL;
  EACH_NODE(n, d) {
    if (!is_sound(n)) continue;
    const bool handy = field_is(n->status, "role", "follower") && !field_object(n->status, "delay");
    if (!best || has_more(n->status, best->status) || (handy && !has_more(best->status, n->status))) best = n;
  }
  return best;
}

/* --force is never a command to paste: it may lose what was acknowledged. */
static void advise_promotion(struct diagnosis *d, struct finding *f, const struct doctor_node *best) {
  const cJSON *quorum = field_object(best->status, "quorum"), *peers = field_list(quorum, "peers"), *one;
  const cJSON *coordinator = field_object(best->status, "coordinator");
  const double need = field_number(quorum, "promises_needed");
  double promises = 1;
  cJSON_ArrayForEach(one, peers) {
    const struct doctor_node *n = doctor_node_by_id(d, field_id(one, "node_id"));
    promises += n && n != best && is_sound(n);
  }
  sentences_add(f->what, "Of those that answer node %s has the longest log", best->name);
  if (peers && !peers->child) {
    sentences_add(f->advice, "Start the primary again. Without --peers a promotion needs --force, and may lose writes");
  } else if (promises < need) {
    sentences_add(f->advice,
                  "Start the nodes that are down: a promotion needs the promises of %.0f, and %.0f can give one", need,
                  promises);
  } else if (field_true(coordinator, "reachable") && field_true(coordinator, "writable") &&
             !field_true(coordinator, "paused") && strncmp(field_text(coordinator, "decision"), "held-back", 9) != 0) {
    sentences_add(f->advice, "A node takes over by itself when the lease has ended: ask again in a few seconds");
  } else if (!field_is(best->status, "role", "follower") || field_object(best->status, "delay")) {
    sentences_add(f->advice,
                  "Start the primary again. Node %s is %s: read docs/concepts/failover.md before you promote it",
                  best->name, field_object(best->status, "delay") ? "delayed" : "an old primary");
  } else {
    sentences_add(f->what, "%s", field_text(coordinator, "decision"));
    sentences_add(f->advice, "Start the primary again, or make sure that it is stopped and promote node %s",
                  best->name);
    if (!field_is(best->status, "mode", "sync"))
      sentences_add(f->advice, "In mode %s the last writes may be on the old primary alone",
                    field_text(best->status, "mode"));
    else
      sentences_add(f->advice, "If mode=async was set on the old primary, writes since then may be on that alone");
    COMMAND(d, f, "promote", best->resp);
  }
}

static void look_for_primary(struct diagnosis *d) {
  char list[SENTENCES_BYTES] = "";
  struct finding *f;
  if (!d->answering) {
    f = findings_add(d->findings, "nobody-answers", FINDING_CRITICAL, "", "No node answers");
    EACH_NODE(n, d) sentences_add(f->what, "%s", n->asked ? n->asked->error : "");
    sentences_add(f->advice, "Name their --resp ports, with the options that get into them, or start them");
  } else if (d->leaders > 1) {
    EACH_NODE(n, d) if (doctor_leads(n)) doctor_list_add(list, n->name);
    f = findings_add(d->findings, "two-primaries", FINDING_CRITICAL, "", "Several nodes are primaries: %s", list);
    sentences_add(f->advice, "Ask again, in case one has just taken over. If it stays so keep clients from the one "
                             "with the lower epoch, and let it rejoin: what only it has is kept in files");
  } else if (!d->leaders && !doctor_hears_primary(d)) {
    const struct doctor_node *best = longest_log(d);
    f = findings_add(d->findings, "no-primary", FINDING_CRITICAL, "", "There is no primary to write to");
    if (best)
      advise_promotion(d, f, best);
    else
      sentences_add(f->advice, "Start the primary, or a node that has its data");
  }
}

/* ---- who does not answer ------------------------------------------------------------------------- */

static void ask_for_names(struct diagnosis *d) {
  const char *words[DOCTOR_NODES_MAX + 2] = {"doctor"};
  char list[SENTENCES_BYTES] = "";
  size_t count = 1;
  EACH_NODE(n, d) {
    const bool kept = !n->status && n->asked && n->asked->password_kept;
    if (kept) doctor_list_add(list, n->address);
    if (kept || n->status) words[count++] = n->address;
  }
  if (!list[0]) return;
  struct finding *f = findings_add(d->findings, "not-logged-in", FINDING_WARNING, "",
                                   "Some nodes want a log-in, and were not given the password: %s", list);
  sentences_add(f->advice, "Without TLS it goes only to addresses that you name. If these are yours, name them");
  commands_add(&f->commands, d->findings->options, words);
}

static void look_at_silent(struct diagnosis *d, const struct doctor_node *n) {
  const struct doctor_node *hears = d->leaders ? NULL : doctor_hears_primary(d);
  const bool primary = hears && field_is(hears->status, "primary_node", n->id);
  struct finding *f;
  if (findings_have(d->findings, "follower-away", n->id) || (n->asked && n->asked->password_kept)) return;
  if (!n->asked) {
    f = findings_add(d->findings, "not-asked", primary ? FINDING_WARNING : FINDING_NOTE, n->id,
                     "Node %s was not asked, for no address of it for clients is known", n->name);
    sentences_add(f->advice, "If it runs, name its --resp or --http port, too");
    return;
  }
  f = findings_add(d->findings, "node-silent", primary ? FINDING_CRITICAL : FINDING_WARNING, n->id,
                   "Node %s%s does not answer", n->name, primary ? ", the primary," : "");
  if (n->asked->status)
    sentences_add(f->what, "Another node does at %s", n->address);
  else
    sentences_add(f->what, "%s", n->asked->error);
  if (primary) sentences_add(f->what, "Node %s is still connected to it", hears->name);
  sentences_add(f->advice,
                "See whether it runs, whether it hangs, and whether its --client-address leads to it from here");
}

static void look_at_addresses(struct diagnosis *d) {
  struct finding *f = NULL;
  EACH_NODE(n, d) {
    if (*n->id || !n->asked) continue;
    if (!f) f = findings_add(d->findings, "node-silent", FINDING_WARNING, "", "No node answers at %s", n->address);
    sentences_add(f->what, "%s", n->asked->error);
  }
  if (f) sentences_add(f->advice, "Start the node there, or name another address");
}

/* ---- all together -------------------------------------------------------------------------------- */

static void look_at_relayed(struct diagnosis *d, const struct doctor_node *n) {
  const struct doctor_node *relay = doctor_relay_of(d, n);
  if (!relay || !d->leader || field_is(d->leader->status, "mode", "async") ||
      !field_find(field_object(d->leader->status, "quorum"), "peers", "node_id", n->id))
    return;
  struct finding *f = findings_add(d->findings, "follower-relayed", FINDING_WARNING, n->id,
                                   "Node %s follows node %s, not the primary, so its acknowledgements count for nobody",
                                   n->name, relay->name);
  sentences_add(f->advice, "Let it follow the primary");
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

/* The primary can't tell a follower that is stopped from one that goes elsewhere. */
static void correct_advice(struct diagnosis *d) {
  for (struct finding *f = d->findings->at; f < d->findings->at + d->findings->count; f++) {
    const struct doctor_node *n = doctor_node_by_id(d, f->about);
    if (strcmp(f->name, "follower-away") != 0 || !n || !n->status) continue;
    f->advice[0] = '\0';
    sentences_add(f->advice, "It runs, but does not follow the primary: see what else is said of it here");
  }
}

static void conclude(struct diagnosis *d) {
  char well[240] = "The nodes that answer follow a primary that was not asked";
  if (d->leader && d->count == 1)
    snprintf(well, sizeof well, "Node %s takes writes, and is alone", d->leader->name);
  else if (d->leader)
    snprintf(well, sizeof well, "Node %s takes writes, and nothing is wrong with the %zu nodes that answer",
             d->leader->name, d->answering);
  findings_verdict(d->findings, well, &d->verdict);
}

/* Within a level findings stay in this order, causes before what follows from them. */
struct diagnosis *doctor_judge(const struct asked *asked, size_t count, const char *options) {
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
  doctor_judge_topics(d);
  doctor_judge_stops(d);
  conclude(d);
  return d;
}

void diagnosis_free(struct diagnosis *d) {
  if (d) free(d->findings);
  free(d);
}
