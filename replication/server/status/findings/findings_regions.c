/* The checks on regions in one node's status. See findings.h. Only the primary reports on the cluster, because it
 * alone knows which voters are connected. */
#include <stdio.h>
#include <string.h>

#include "replication/server/status/findings/findings.h"
#include "replication/server/status/status_fields.h"

#define GUIDE "docs/operations/two-sites.md"
#define SWITCHOVER_LAG_MS 1000.0 /* writes pause during a switchover until the new primary has caught up */

struct look {
  struct findings *all;
  const cJSON *status, *membership, *regions;
  const char *id, *name, *region; /* of this node */
  const char *self;               /* its address for commands, or "" */
};

static const char *node_argument(const struct look *l) {
  return *l->self ? l->self : "HOST:PORT";
}

/* @finding region-differs (warning): This node's `--region` differs from its region in the membership record. It is
 *   a note if `ack-regions` is 0. */
static void look_at_option(const struct look *l) {
  const char *option = field_text(l->regions, "option");
  if (!*option || strcmp(option, l->region) == 0 || field_true(l->membership, "removed")) return;
  struct finding *f = findings_add(
      l->all, "region-differs", field_uses_regions(l->status) ? FINDING_WARNING : FINDING_NOTE, l->id,
      "Node %s was started with --region %s, but counts as part of region %s, which the membership record gives it",
      l->name, option, l->region);
  sentences_add(f->advice,
                "If the node has moved, run 'dabbawal member set %s %s region=NAME'. Otherwise correct its --region",
                node_argument(l), l->id);
}

/* ---- protection ---------------------------------------------------------------------------------- */

/* @finding region-lost (critical): `sync` writes fail because too few [regions](docs/monitoring/health.md#regions)
 *   are connected. It is a warning if the primary's mode is not `sync`. */
static void add_blocked(const struct look *l) {
  const cJSON *one, *list = field_list(l->regions, "list");
  struct finding *f =
      findings_add(l->all, "region-lost", field_is(l->status, "mode", "sync") ? FINDING_CRITICAL : FINDING_WARNING, "",
                   "Sync writes fail because too few regions are connected to the primary");
  cJSON_ArrayForEach(one, list) {
    if (field_number(one, "connected") == 0)
      sentences_add(f->what, "No voter in region %s is connected", field_text(one, "name"));
  }
  sentences_add(f->advice, "Start the voters of the missing region, or fix the network path to them");
  if (field_is(l->membership, "on_region_loss", "continue"))
    sentences_add(f->advice, "Otherwise writes resume after %s, provided that the primary can record the loss in etcd",
                  words_time(field_number(l->membership, "region_timeout_ms")).text);
  else
    sentences_add(f->advice, "To continue without the region, see " GUIDE);
}

/* @finding protection-unknown (warning): etcd's record of the regions that are in sync is missing, or the primary
 *   has not read it. It is critical if writes fail as a result. */
static void add_unknown(const struct look *l) {
  const bool fails = field_true(l->regions, "blocked") && field_is(l->status, "mode", "sync");
  struct finding *f = findings_add(l->all, "protection-unknown", fails ? FINDING_CRITICAL : FINDING_WARNING, "",
                                   "%s etcd's record of the regions that are in sync is missing or has not been read",
                                   fails ? "Sync writes fail, because" : "Protection is unknown, because");
  sentences_add(f->what, "Without the record, sync writes and promotions can need all voters");
  sentences_add(f->advice, "Check etcd and the network path to it. If etcd has lost its record of the regions, connect "
                           "all voters, and the primary writes the record again");
}

/* @finding protection-reduced (warning): The cluster [would not survive the loss of a
 *   region](docs/monitoring/health.md#regions) as `ack-regions` promises.
 * @finding region-out-of-sync (warning): The cluster has continued without a region, but the others still satisfy
 *   `ack-regions`. */
static void look_at_sync(const struct look *l) {
  const cJSON *one, *list = field_list(l->regions, "list");
  const bool reduced = field_is(l->regions, "protection", "reduced") &&
                       (!*field_text(l->regions, "reason") || field_is(l->regions, "reason", "out-of-sync"));
  struct finding *f = NULL;
  bool absent = false;
  cJSON_ArrayForEach(one, list) {
    if (!field_false(one, "in_sync")) continue;
    absent |= field_number(one, "connected") == 0;
    if (!f)
      f = findings_add(l->all, reduced ? "protection-reduced" : "region-out-of-sync", FINDING_WARNING, "", "%s",
                       reduced ? "Protection is reduced: sync writes are stored in fewer regions than ack-regions "
                                 "asks for"
                               : "The cluster has continued without a region");
    sentences_add(f->what, "Region %s is out of sync, and %.0f of its %.0f voters are connected",
                  field_text(one, "name"), field_number(one, "connected"), field_number(one, "voters"));
  }
  if (!f) return;
  if (absent)
    sentences_add(f->advice, "Bring the region's voters back. The region is in sync again once they have caught up");
  else
    sentences_add(f->advice,
                  "The region is in sync again once a voter stays less than %s behind, which is half of "
                  "region-timeout. If its link or disks are too slow for that, raise region-timeout",
                  words_time(field_number(l->membership, "region_timeout_ms") / 2).text);
  sentences_add(f->advice, "Until then the region may lack acknowledged writes, and its nodes are not promoted");
}

/* findings_of_node reports each of these with its own advice. */
static bool coordinator_blocks_failover(const struct look *l) {
  const cJSON *c = field_object(l->status, "coordinator");
  return field_true(c, "paused") || field_number(c, "failovers_left") == 0 ||
         (field_true(c, "reachable") && field_false(c, "writable"));
}

/* Checks the primary's mode directly too, because older releases report full protection in any mode. */
static void look_at_takeover(const struct look *l) {
  struct finding *f;
  if (field_uses_regions(l->status) && !field_is(l->status, "mode", "sync")) {
    f = findings_add(l->all, "protection-reduced", FINDING_WARNING, l->id,
                     "Protection is reduced: the primary is in %s mode, and ack-regions protects only sync writes",
                     field_text(l->status, "mode"));
    sentences_add(f->advice, "Run 'dabbawal config %s mode=sync', or restart the node with --mode sync",
                  node_argument(l));
  } else if (field_is(l->regions, "reason", "not-sync")) {
    f = findings_add(
        l->all, "protection-reduced", FINDING_WARNING, "",
        "Protection is reduced: a follower is not in sync mode, or a policy for all keys sets a weaker mode. "
        "Such writes do not wait for another region");
    sentences_add(
        f->advice,
        "Run 'dabbawal status' on each follower to see its mode, and 'dabbawal policy list'. Set the mode to sync");
  } else if (field_is(l->regions, "reason", "no-failover") && !field_true(l->regions, "blocked") &&
             !coordinator_blocks_failover(l)) {
    f = findings_add(l->all, "protection-reduced", FINDING_WARNING, "",
                     "Protection is reduced: no node could take over if region %s were lost", l->region);
    sentences_add(f->advice, "Connect all voters of the other regions. One of them must have a priority above 0, and "
                             "must not be a delayed follower");
  }
}

static bool has_voters_elsewhere(const struct look *l) {
  const cJSON *one, *members = field_list(l->membership, "members");
  cJSON_ArrayForEach(one, members) {
    if (field_is(one, "state", "voter") && *field_text(one, "region") && !field_is(one, "region", l->region))
      return true;
  }
  return false;
}

/* @finding regions-unused (note): The voters of a `sync` cluster are in several regions but `ack-regions` is 0. */
static void look_at_setting(const struct look *l) {
  const bool sync = field_is(l->status, "mode", "sync");
  if (sync && field_number(l->membership, "ack_regions") == 0 && *l->region && has_voters_elsewhere(l)) {
    struct finding *f = findings_add(l->all, "regions-unused", FINDING_NOTE, "",
                                     "The voters are in several regions, but a sync write need not reach a second one");
    sentences_add(f->advice,
                  "To survive the loss of a region, run 'dabbawal cluster set %s ack-regions=1'. Each sync write then "
                  "takes a round trip to another region; see " GUIDE,
                  node_argument(l));
  }
}

/* ---- the preferred region ------------------------------------------------------------------------ */

static bool can_take_over(const struct look *l, const cJSON *voter) {
  const cJSON *follower = field_find(l->status, "followers", "node_id", field_id(voter, "node_id"));
  return field_is(follower, "state", "streaming") && !field_false(follower, "counts") &&
         !field_true(follower, "delayed") && field_number(follower, "lag_ms") < SWITCHOVER_LAG_MS &&
         field_number(voter, "priority") > 0;
}

static void advise_switchover(const struct look *l, struct finding *f, const cJSON *voter) {
  const char *id = field_id(voter, "node_id");
  const char *client = field_text(field_find(l->status, "members", "node_id", id), "client_address");
  sentences_add(f->advice, "To bring the primary back, switch over to node %s. Writes pause briefly",
                field_node_label(l->status, id));
  if (field_is_address(client)) COMMANDS_ADD(&f->commands, l->all->options, "switchover", l->self, client);
  if (!f->commands.count) sentences_add(f->advice, "Run 'dabbawal switchover' with the --resp addresses of both nodes");
}

/* @finding outside-preferred-region (note): The primary is not in the region that its `--prefer-region` names. The
 *   advice gives the switchover command that brings it back, or says why that must wait. */
static void look_at_preferred(const struct look *l) {
  const char *preferred = field_text(l->regions, "preferred");
  const cJSON *one, *members = field_list(l->membership, "members"), *best = NULL;
  bool has_voter = false;
  if (!*preferred || !*l->region || strcmp(preferred, l->region) == 0) return;
  cJSON_ArrayForEach(one, members) {
    if (!field_is(one, "state", "voter") || !field_is(one, "region", preferred)) continue;
    has_voter = true;
    if (can_take_over(l, one) && field_number(one, "priority") > field_number(best, "priority")) best = one;
  }
  struct finding *f = findings_add(l->all, "outside-preferred-region", FINDING_NOTE, l->id,
                                   "The primary, node %s, is in region %s instead of the preferred region %s", l->name,
                                   l->region, preferred);
  if (!has_voter)
    sentences_add(f->advice, "No voter is known to be in region %s. Start or add one there, or correct --prefer-region",
                  preferred);
  else if (field_is(l->regions, "protection", "unknown") || field_region_out_of_sync(l->status, preferred))
    sentences_add(f->advice, "A switchover must wait until region %s is in sync", preferred);
  else if (!best)
    sentences_add(f->advice,
                  "A switchover must wait until a voter in region %s is connected and has caught up. It must have a "
                  "priority above 0, and must not be a delayed follower",
                  preferred);
  else
    advise_switchover(l, f, best);
}

void findings_of_regions(struct findings *all, const cJSON *status, const char *self) {
  const char *id = field_id(status, "node_id");
  const struct look l = {.all = all,
                         .status = status,
                         .membership = field_object(status, "membership"),
                         .regions = field_object(status, "regions"),
                         .id = id,
                         .name = field_node_label(status, id),
                         .region = field_text(status, "region"),
                         .self = self};
  look_at_option(&l);
  if (!field_is(status, "role", "primary") || field_true(status, "fenced")) return;
  if (field_is(l.regions, "protection", "unknown")) {
    add_unknown(&l);
  } else {
    if (field_true(l.regions, "blocked")) add_blocked(&l);
    look_at_sync(&l);
  }
  look_at_takeover(&l);
  look_at_setting(&l);
  look_at_preferred(&l);
}
