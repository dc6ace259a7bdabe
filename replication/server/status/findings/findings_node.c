/* The checks on one node's status, with the advice for each. See findings.h. The first sentence of each finding must
 * make sense alone, because it may become the summary of the verdict. */
#include <stdio.h>
#include <string.h>

#include "replication/server/status/findings/findings.h"
#include "replication/server/status/status_fields.h"

#define BEHIND_MS 10000.0        /* a lag that is reported unless the member has its own limit */
#define FALLING_BEHIND_MS 3000.0 /* a lag that is reported if it is growing */
#define CLOCK_APART_MS 5000.0    /* half the difference at which clocks are considered to disagree */
#define FULL_WARNING_MS 86400e3
#define FULL_CRITICAL_MS 3600e3
#define DISK_LOW_PART 0.02 /* without steady growth, warn below this fraction of the disk ... */
#define DISK_LOW_BYTES 5e9 /* ... if the space left is also below this */
#define NEAR_LIMIT_PART 0.9

struct look {
  struct findings *all;
  const cJSON *status;
  struct findings_hints hints; /* no string is NULL */
  const char *id, *name;
  bool primary;
  bool recorded; /* the members come from a membership record, so --peers and --acks have no effect */
};

#define COMMAND(l, f, ...) COMMANDS_ADD(&(f)->commands, (l)->all->options, __VA_ARGS__)

static const char *address_or_none(const char *text) {
  return field_is_address(text) ? text : "";
}

static const char *or_else(const char *text, const char *other) {
  return text && *text ? text : other;
}

/* ---- the problems of health.h ---- */

enum { LEFT_OUT = FINDING_CRITICAL + 1 }; /* critical, unless another node accepts writes */

static const struct problem {
  const char *name;
  int level;
  const char *what, *advice;
} problems[] = {
    /* @problem log-stopped (fails /healthz, /readyz, /primary) */
    {"log-stopped", FINDING_CRITICAL, "has stopped after an error in its log or store",
     "Fix the node's disk, then restart the node. If it is the primary and its disk is lost, promote a follower"},
    /* @problem disk-hangs (fails /healthz, /readyz, /primary): The limit is 8 seconds. */
    {"disk-hangs", FINDING_CRITICAL, "has a disk that is not responding",
     "Check the disk or volume. The node resumes when the disk responds. If the disk stays hung, kill the node, and "
     "promote a follower if the node was the primary"},
    /* @problem store-refuses (fails /readyz, /primary) */
    {"store-refuses", FINDING_CRITICAL, "cannot write to its store",
     "Check the node's disk and its log messages. The node keeps reopening the store until writes succeed"},
    /* @problem log-damaged (fails /readyz, /primary): It applies no commits until the log is repaired. */
    {"log-damaged", FINDING_CRITICAL, "has a damaged log",
     "The node repairs its log from the other members and from --repair-from, so keep those nodes running. Then check "
     "its disk"},
    /* @problem disk-full (fails no check): It rejects writes that add data, but [deletes still
     *   work](docs/operations/full-disk.md). */
    {"disk-full", FINDING_CRITICAL, "has a full disk",
     "Delete keys, enlarge the disk, or remove unrelated files. Never delete files of the log or the store. Writes "
     "resume automatically"},
    /* @problem fenced (fails /readyz, /primary) */
    {"fenced", LEFT_OUT, "was the primary but has been replaced",
     "Send writes to the new primary, and rejoin this node as a follower. Commits that only this node has are saved to "
     "files if they are still in its log, which 'dabbawal doctor' checks"},
    /* @problem lease-over (fails /readyz, /primary): Another node may soon take over. */
    {"lease-over", LEFT_OUT, "has lost its lease as the primary",
     "Check etcd and the network path to it. A primary is elected automatically when etcd responds"},
    /* @problem few-followers (fails no check): This applies in `sync` mode. If a region is the cause, the health
     *   issue is `region-lost` or `protection-unknown`. */
    {"few-followers", FINDING_CRITICAL, "rejects writes because too few followers are connected",
     "Start the disconnected followers, or fix the network path to them. Writes resume automatically"},
    /* @problem writes-in-doubt (fails no check) */
    {"writes-in-doubt", FINDING_CRITICAL, "has writes in doubt (logged, but not acknowledged by enough followers)",
     "Bring the followers back, and these writes will commit. Until then, clients must not assume that the writes "
     "failed, and must not retry them without an idempotency token"},
    /* @problem degraded (fails no check) */
    {"degraded", FINDING_WARNING,
     "confirms writes without waiting for followers, because semi-sync mode has fallen back to async",
     "Bring the followers back. Do not fail over until then, because the writes that only this node has would be lost"},
    /* @problem refused (fails /readyz if stale, /primary) */
    {"refused", LEFT_OUT, "has been rejected by its primary",
     "Fix the reported cause. If the logs have diverged, rejoin this node. Commits that only this node has are saved "
     "to files if they are still in its log, which 'dabbawal doctor' checks"},
    /* @problem not-following (fails /readyz if stale, /primary): For example, its connection is down or its own disk
     *   is full. */
    {"not-following", LEFT_OUT, "is not receiving commits from a primary",
     "The node's data is becoming stale. Check that the cluster has a primary ('dabbawal doctor') and that this node "
     "can reach it"},
    /* @problem clock-wrong (fails no check): A clock appears wrong if it has jumped or disagrees with the other
     *   nodes. */
    {"clock-wrong", FINDING_WARNING,
     "is not using its system clock for commit timestamps and key expiry, because the clock appears to be wrong or "
     "expiry is frozen after a restore",
     "Correct the system clock (see timedatectl). If the cluster was restored from a backup, run 'dabbawal go-on' to "
     "resume key expiry"},
    /* @problem log-newer (fails /readyz if stale, /primary): It serves the data that it has already applied. */
    {"log-newer", FINDING_CRITICAL, "has commits in its log that only a newer release can apply",
     "Upgrade dabbawal on that node and restart it"},
    /* @problem certificate (fails no check): Its certificate expires within 30 days or would be rejected by its
     *   peers, or the node cannot use new TLS files or has rejected a renewal. An expired certificate is critical. */
    {"certificate", FINDING_WARNING, "needs a new TLS certificate",
     "Run 'dabbawal certs node NAME HOST --renew' on the machine that has the CA, and copy the files to the node's "
     "--tls-dir. No restart is needed"},
    /* @problem archive-gap (fails no check) */
    {"archive-gap", FINDING_CRITICAL, "reports a gap in the archive, so the newest commits cannot be restored from it",
     "Keep the archive reachable, and a new base backup (a full copy of the data) will be made automatically. "
     "'dabbawal backups URL' shows what is missing"},
    /* @problem archive-behind (fails no check): Commits have waited for 30 seconds or more. */
    {"archive-behind", FINDING_WARNING, "is behind with archiving its commits",
     "Make sure that the archive is reachable and has free space, before the node has to delete log that is not yet "
     "archived"},
    /* @problem archive-loss (fails no check): The retention policy did not delete them. */
    {"archive-loss", FINDING_CRITICAL, "reports that objects were deleted from the archive",
     "Find and stop whatever deletes the objects, such as the bucket's lifecycle rules. 'dabbawal backups URL' shows "
     "what can still be restored. "
     "Then acknowledge the loss by deleting the marker object CLUSTER.loss from the archive, where CLUSTER is the "
     "cluster id"},
    /* @problem archive-maintenance (fails no check): Checking it, merging its objects or making a base backup keeps
     *   failing. */
    {"archive-maintenance", FINDING_WARNING, "cannot check or maintain the archive",
     "Fix the cause that the error names. The node must be allowed to list, read, write and delete objects in the "
     "archive"},
    /* @problem removed (fails /readyz, /primary): It receives no commits and cannot be promoted. To use it again,
     *   stop it, empty its data directory or run `dabbawal new-identity DIR`, start it as a follower, and run
     *   `dabbawal member add`. */
    {"removed", LEFT_OUT, "was removed from the cluster",
     "Its data is becoming stale, so send its clients to other nodes and stop it. A new identity keeps the data, but "
     "empty the directory instead if the node was promoted or accepted writes after its removal"},
    /* @problem store-damaged (fails /readyz on a follower): A read or a compaction has met a [corrupt
     *   file](docs/operations/damage.md), or a read has failed with an I/O error in the last minute. */
    {"store-damaged", FINDING_CRITICAL, "has a damaged or unreadable file in its store, so reads of some keys fail",
     "Check the node's disk. If the file is corrupt, switch over if the node is the primary, then stop the node, empty "
     "its data directory and start it as a follower. A restart alone does not repair the file"},
    /* @problem commit-stalled (fails no check): This has lasted for 5 seconds, and no other problem explains it. */
    {"commit-stalled", FINDING_CRITICAL, "has writes that are making no progress",
     "Check what the details name: the node's disk, a long script, or the followers. Writes resume automatically"},
    /* @problem keys-suspended (fails no check): It has [started from older
     *   data](docs/operations/security/erasure.md#a-start-from-older-data). */
    {"keys-suspended", FINDING_CRITICAL, "serves no keys until it has found and applied its missing erasures",
     "Make sure that the cluster has a primary with the same --archive, and do what that node's log says"},
};

static const struct problem *problem_called(const char *name) {
  static const struct problem newer = {"", FINDING_WARNING, "has a problem",
                                       "See docs/monitoring/health.md in the release that the node runs"};
  for (size_t i = 0; i < sizeof problems / sizeof *problems; i++)
    if (strcmp(problems[i].name, name) == 0) return &problems[i];
  return &newer;
}

static const char *successor(const struct look *l) {
  const cJSON *peer =
      field_find(field_object(l->status, "quorum"), "peers", "node_id", field_id(l->status, "promised_node"));
  return or_else(l->hints.primary, address_or_none(field_text(peer, "address")));
}

static void problem_commands(const struct look *l, struct finding *f, enum link_end end) {
  const char *self = l->hints.self;
  const bool diverged = strcmp(f->name, "refused") == 0 && end == LINK_END_DIVERGED;
  const bool alone = strcmp(f->name, "not-following") == 0;
  if (strcmp(f->name, "fenced") == 0 && *successor(l))
    COMMAND(l, f, "rejoin", self, "--primary", successor(l));
  else if (diverged)
    COMMAND(l, f, "rejoin", self);
  else if (alone && *l->hints.primary && !field_is(l->status, "primary", l->hints.primary))
    COMMAND(l, f, "follow", self, l->hints.primary);
}

static void add_problem(const struct look *l, const char *name, const char *why) {
  const struct problem *p = problem_called(name);
  enum finding_level level = l->hints.others_write ? FINDING_WARNING : FINDING_CRITICAL;
  double days_left = 0;
  /* findings_of_regions has reported this with the right advice. */
  if (strcmp(name, "few-followers") == 0 && field_true(field_object(l->status, "regions"), "blocked")) return;
  if (p->level != LEFT_OUT) level = (enum finding_level)p->level;
  field_signed(field_object(l->status, "tls"), "days_left", &days_left);
  if (strcmp(name, "certificate") == 0 && days_left < 0) level = FINDING_CRITICAL;
  struct finding *f = findings_add(l->all, name, level, l->id, "Node %s %s", l->name, p->what);
  if (*why) sentences_add(f->what, "Details: %s", why);
  const bool of_link = strcmp(name, "refused") == 0 || strcmp(name, "not-following") == 0;
  const enum link_end end = of_link ? field_link_end(l->status, "primary_reason", why) : LINK_END_OTHER;
  sentences_add(f->advice, "%s", end == LINK_END_GAVE_UP ? FOLLOWER_GAVE_UP_ADVICE : p->advice);
  problem_commands(l, f, end);
}

/* The first release has no list of problems. */
static void guess_problems(const struct look *l) {
  const cJSON *s = l->status, *one, *followers = field_list(s, "followers");
  double connected = 0;
  cJSON_ArrayForEach(one, followers) connected += field_connected(one);
  if (field_true(s, "failed")) add_problem(l, "log-stopped", field_text(s, "error"));
  if (l->primary && field_true(s, "fenced"))
    add_problem(l, "fenced", "");
  else if (l->primary && field_is(s, "mode", "sync") && connected < field_number(s, "acks"))
    add_problem(l, "few-followers", "");
  if (field_true(s, "degraded")) add_problem(l, "degraded", "");
  if (field_is(s, "primary_state", "refused")) add_problem(l, "refused", field_text(s, "error"));
}

static void look_at_problems(const struct look *l) {
  const cJSON *one, *list = field_list(l->status, "problems");
  if (!list) guess_problems(l);
  cJSON_ArrayForEach(one, list) add_problem(l, or_else(field_text(one, "problem"), "unknown"), field_text(one, "why"));
}

/* ---- followers ----------------------------------------------------------------------------------- */

static const char *advice_for_lag(const cJSON *follower) {
  if (field_is(follower, "behind", "network"))
    return "Check the bandwidth and packet loss of the network path to the follower";
  if (field_is(follower, "behind", "rate-limit"))
    return "Raise catch-up-rate on the upstream node above the rate at which its log grows, or set it to 0";
  if (field_is(follower, "behind", "disk"))
    return "Check the follower's disk (iostat -x). The follower needs a faster disk or less load";
  if (field_is(follower, "behind", "processor")) return "Give the follower more CPU, or send it fewer reads";
  return "Check the follower's disk, CPU and network";
}

/* Returns the member's own lag limit, which is not positive if it has none. */
static double max_lag_ms(const struct look *l, const char *id) {
  return field_number(field_membership_entry(l->status, id), "max_lag_ms");
}

/* @finding follower-behind (warning): A follower lags by 10 seconds, or lags by 3 seconds and is falling further
 *   behind. A member's [own lag limit](docs/operations/members.md#give-a-member-its-own-lag-limit) replaces both
 *   numbers. Delayed followers are exempt. */
static struct finding *add_behind(const struct look *l, const char *id, double lag_ms) {
  struct finding *f = findings_add(l->all, "follower-behind", FINDING_WARNING, id, "Node %s is %s behind",
                                   field_node_label(l->status, id), words_time(lag_ms).text);
  if (max_lag_ms(l, id) > 0) sentences_add(f->what, "Its limit (max-lag) is %s", words_time(max_lag_ms(l, id)).text);
  return f;
}

static bool is_behind(const cJSON *follower, double limit_ms) {
  const double lag_ms = field_number(follower, "lag_ms");
  if (field_true(follower, "delayed") || field_is(follower, "behind", "commit")) return false;
  if (limit_ms > 0) return lag_ms > limit_ms;
  return lag_ms >= BEHIND_MS || (lag_ms >= FALLING_BEHIND_MS && field_false(follower, "catches_up"));
}

/* @finding follower-away (warning): An [expected follower](docs/monitoring/health.md#expected-followers) is not
 *   connected.
 * @finding follower-refused (warning): The primary has rejected an expected follower. */
static void follower_away(const struct look *l, const cJSON *one, const char *id) {
  const cJSON *peer = field_member(l->status, id);
  const char *error = field_text(one, "error"), *name = field_node_label(l->status, id);
  const char *address = field_is(peer, "address", name) ? "" : field_text(peer, "address");
  const bool refused = field_is(one, "state", "refused");
  struct finding *f = findings_add(l->all, refused ? "follower-refused" : "follower-away", FINDING_WARNING, id,
                                   "Node %s%s%s%s %s", name, *address ? " (" : "", address, *address ? ")" : "",
                                   refused ? "was rejected as a follower" : "is disconnected");
  if (*error) sentences_add(f->what, "Reason for its last disconnection from node %s: %s", l->name, error);
  if (field_link_end(one, "reason", error) == LINK_END_GAVE_UP)
    sentences_add(f->advice, FOLLOWER_GAVE_UP_ADVICE);
  else
    sentences_add(f->advice, refused ? "Run 'dabbawal status' on the follower to see why"
                                     : "Start the follower, or fix the network path to it");
  if (peer && l->recorded)
    sentences_add(f->advice, "If the follower is permanently gone, run 'dabbawal member remove %s %s'",
                  or_else(l->hints.self, "HOST:PORT"), field_text(peer, "address"));
  else if (peer)
    sentences_add(f->advice, "If the follower is permanently gone, delete its address from --peers on all nodes");
  else /* not offered as a command to paste, because it would hide the warning without fixing the cause */
    sentences_add(f->advice, "If the follower is permanently gone, run 'dabbawal forget %s %s'",
                  or_else(l->hints.self, "HOST:PORT"), id);
}

/* @finding follower-not-counted (note): A follower is not a member, or not listed in `--peers`, so its
 *   acknowledgements do not count. */
static void follower_not_counted(const struct look *l, const cJSON *one, const char *id) {
  const char *address = address_or_none(field_text(one, "listen_address"));
  if (l->recorded && field_member(l->status, id)) return; /* findings_of_membership reports it */
  struct finding *f = findings_add(l->all, "follower-not-counted", FINDING_NOTE, id,
                                   "Node %s does not count toward write acknowledgements or failover votes, because %s",
                                   field_node_label(l->status, id),
                                   l->recorded ? "it is not a member of the cluster"
                                               : "the primary has not identified it as one of its --peers");
  if (l->recorded)
    sentences_add(f->advice, "Unless the follower is meant only to serve reads, run 'dabbawal member add %s %s'",
                  or_else(l->hints.self, "HOST:PORT"), or_else(address, "ADDRESS"));
  else
    sentences_add(f->advice, "If the follower has just connected, check again in a moment. Otherwise add its address "
                             "to --peers on all nodes, unless it is meant only to serve reads");
}

/* @finding bootstrapping (warning): A follower is receiving a full copy of the data.
 * @finding clock-differs (warning): A follower's clock differs from this node's clock by 5 seconds or more. */
static void look_at_follower(const struct look *l, const cJSON *one) {
  const char *id = or_else(field_id(one, "node_id"), "?"), *name = field_node_label(l->status, id);
  struct finding *f;
  double ahead_ms = 0;
  if (!field_connected(one)) {
    follower_away(l, one, id);
    return;
  }
  if (field_is(one, "state", "bootstrapping")) {
    f = findings_add(l->all, "bootstrapping", FINDING_WARNING, id, "Node %s is receiving a full copy of the data",
                     name);
    sentences_add(f->advice,
                  "Wait for the copy to finish. Until then, the follower cannot acknowledge writes or be promoted");
    if (field_number(l->status, "catch_up_limited") > 0)
      sentences_add(f->advice, "Node %s is limiting transfers; raise its catch-up-rate to speed them up", l->name);
  } else if (is_behind(one, max_lag_ms(l, id))) {
    f = add_behind(l, id, field_number(one, "lag_ms"));
    sentences_add(f->what, "%s", field_text(one, "behind_text"));
    sentences_add(f->advice, "%s",
                  field_true(one, "catches_up") ? "Wait: the follower is catching up" : advice_for_lag(one));
  }
  if (l->primary && field_false(one, "counts")) follower_not_counted(l, one, id);
  if (field_signed(one, "clock_ahead_ms", &ahead_ms) && (ahead_ms >= CLOCK_APART_MS || ahead_ms <= -CLOCK_APART_MS)) {
    f = findings_add(l->all, "clock-differs", FINDING_WARNING, id, "The clock of node %s is %s %s the clock of node %s",
                     name, words_time(ahead_ms < 0 ? -ahead_ms : ahead_ms).text, ahead_ms < 0 ? "behind" : "ahead of",
                     l->name);
    sentences_add(f->advice,
                  "Synchronize the clocks (see timedatectl). After a failover, keys expire by the new primary's clock");
  }
}

/* @finding no-followers (note): The primary has no followers. */
static void look_at_followers(const struct look *l) {
  const cJSON *one, *list = field_list(l->status, "followers");
  if (l->primary && field_true(l->status, "fenced")) return; /* followers are expected to leave a fenced primary */
  cJSON_ArrayForEach(one, list) if (l->primary || field_connected(one)) look_at_follower(l, one);
  if (!l->primary || (list && list->child)) return;
  struct finding *f = findings_add(l->all, "no-followers", FINDING_NOTE, l->id, "Node %s has no followers", l->name);
  sentences_add(f->advice,
                "Start a follower on another machine. Otherwise, only backups remain if this node's disk fails");
}

static void look_at_own_link(const struct look *l) {
  const cJSON *s = l->status;
  const double staleness_ms = field_number(s, "staleness_ms"), limit_ms = max_lag_ms(l, l->id);
  struct finding *f;
  if (l->primary || findings_have(l->all, "refused", l->id) || findings_have(l->all, "removed", l->id)) return;
  if (field_is(s, "primary_state", "bootstrapping")) {
    f = findings_add(l->all, "bootstrapping", FINDING_WARNING, l->id, "Node %s is receiving a full copy of the data",
                     l->name);
    sentences_add(f->advice, "Wait for the copy to finish, and send reads to other nodes until then");
  } else if (!field_gets_log(s, "primary_state")) {
    add_problem(l, "not-following", field_text(s, "error"));
  } else if ((limit_ms > 0 ? staleness_ms > limit_ms : staleness_ms >= BEHIND_MS) && !field_object(s, "delay")) {
    f = add_behind(l, l->id, staleness_ms);
    sentences_add(f->advice, "Run 'dabbawal status' on the primary to see why");
  }
}

/* ---- could another node take over? --------------------------------------------------------------- */

/* Returns true if followers are connected to this primary, but etcd would promote none of them. */
static bool lacks_candidate(const struct look *l) {
  const cJSON *one, *members = field_list(l->status, "members");
  cJSON_ArrayForEach(one, members) {
    if (field_is(one, "role", "follower") && field_number(one, "priority") != 0) return false;
  }
  return l->primary && field_object(l->status, "coordinator") && cJSON_GetArraySize(members) > 1;
}

/* @finding no-failover (warning): [No node could take over](docs/monitoring/health.md#failover-readiness) if the
 *   primary failed, or etcd is used and all followers have priority 0.
 * @finding no-peers (note): `--peers` is not set, or the membership record has only one voter. */
static void look_at_failover(const struct look *l) {
  const cJSON *followers = field_list(l->status, "followers");
  struct finding *f;
  if (findings_have(l->all, "removed", l->id)) return; /* it no longer knows the cluster */
  if (field_failover_is(l->status, "unknown") || field_true(l->status, "fenced")) return;
  if (field_failover_is(l->status, "ready")) {
    if (!lacks_candidate(l)) return;
    f = findings_add(l->all, "no-failover", FINDING_WARNING, "",
                     "No node would take over if the primary failed, because all followers have priority 0");
    sentences_add(f->advice, "Give a follower that is not delayed a priority above 0");
  } else if (field_failover_is(l->status, "one-voter")) {
    f = findings_add(l->all, "no-peers", FINDING_NOTE, "", "Only one member has a vote, so no node could take over");
    sentences_add(f->advice, "To allow a failover, start another node and add it with 'dabbawal member add'");
  } else if (!field_failover_is(l->status, "no-peers")) {
    f = findings_add(l->all, "no-failover", FINDING_WARNING, "", "No node could take over if the primary failed");
    sentences_add(f->what, "Node %s reports: %s", l->name, field_text(l->status, "failover"));
    sentences_add(f->advice,
                  "If nodes have just started, check again in a moment. Otherwise bring the missing nodes back, or %s",
                  l->recorded ? "remove those that are permanently gone with 'dabbawal member remove'"
                              : "delete those that are permanently gone from --peers");
  } else if (!l->primary || (followers && followers->child)) {
    f = findings_add(l->all, "no-peers", FINDING_NOTE, l->id, "Node %s has no --peers", l->name);
    sentences_add(f->advice, "To allow a promotion without --force, list all nodes in --peers on every node");
  }
}

/* @finding coordinator-stranger (critical): A different cluster already uses this cluster's name in etcd.
 * @finding failover-paused (warning): Automatic failover is paused.
 * @finding failover-limit (warning): The cluster has reached `--max-failovers-per-hour`.
 * @finding coordinator-away (warning): The node cannot reach etcd.
 * @finding coordinator-full (warning): etcd does not accept writes. */
static void look_at_coordinator(const struct look *l) {
  const cJSON *c = field_object(l->status, "coordinator");
  struct finding *f;
  if (field_true(c, "stranger")) {
    f = findings_add(
        l->all, "coordinator-stranger", FINDING_CRITICAL, l->id,
        "Node %s is excluded from failover because a different cluster uses the same --cluster-name in etcd", l->name);
    sentences_add(f->advice, "Check the node's --data and --cluster-name. If the other cluster is permanently gone, "
                             "run 'dabbawal release' to free the name in etcd");
  } else if (field_false(c, "reachable")) {
    f = findings_add(l->all, "coordinator-away", FINDING_WARNING, l->id, "Node %s cannot reach etcd", l->name);
    if (field_true(c, "restricted"))
      sentences_add(f->what, "The node remains the primary without a renewed lease, so it accepts only writes that "
                             "wait for acknowledgements from --acks followers");
    sentences_add(f->advice, "Check etcd and the network path to it. Until etcd responds, this node cannot acquire or "
                             "renew the primary's lease");
  } else if (field_false(c, "writable")) {
    f = findings_add(l->all, "coordinator-full", FINDING_WARNING, "",
                     "Automatic failover is impossible because etcd rejects writes");
    sentences_add(
        f->advice,
        "Free space in etcd: run 'etcdctl compact REVISION', 'etcdctl defrag --cluster' and 'etcdctl alarm disarm'");
  }
  if (field_number(c, "failovers_left") == 0) {
    f = findings_add(l->all, "failover-limit", FINDING_WARNING, "",
                     "Automatic failover is suspended because the cluster has reached --max-failovers-per-hour");
    sentences_add(f->advice,
                  "Find out why the primaries failed. Failover resumes when the oldest of those failovers is "
                  "an hour old, or when you raise the limit on all nodes with 'dabbawal config'");
  }
  if (!field_true(c, "paused")) return;
  f = findings_add(l->all, "failover-paused", FINDING_WARNING, "", "Automatic failover is paused");
  sentences_add(f->advice, "When the maintenance is over, run 'dabbawal resume' to turn automatic failover back on");
  COMMAND(l, f, "resume", "--coordinator", l->hints.coordinator, "--cluster-name", l->hints.cluster);
}

/* ---- resource limits ---- */

/* @finding disk-soon-full (critical): The disk is [forecast](docs/monitoring/forecasts.md#disk-space-forecast) to be
 *   full within an hour.
 * @finding disk-soon-full (warning): The disk is forecast to be full within a day, or the remaining space is below
 *   both 2% and 5 GB. */
static void look_at_disk(const struct look *l) {
  const cJSON *disk = field_object(l->status, "disk");
  const double in_ms = field_number(disk, "full_in_ms"), left = field_number(disk, "left_bytes");
  struct finding *f;
  if (findings_have(l->all, "disk-full", l->id)) return;
  if (in_ms >= 0 && in_ms < FULL_WARNING_MS)
    f = findings_add(l->all, "disk-soon-full", in_ms < FULL_CRITICAL_MS ? FINDING_CRITICAL : FINDING_WARNING, l->id,
                     "The disk of node %s will be full in about %s. It has %s left", l->name, words_time(in_ms).text,
                     words_bytes(left).text);
  else if (left >= 0 && left < DISK_LOW_BYTES && left < field_number(disk, "total_bytes") * DISK_LOW_PART)
    f = findings_add(l->all, "disk-soon-full", FINDING_WARNING, l->id, "The disk of node %s has only %s left", l->name,
                     words_bytes(left).text);
  else
    return;
  sentences_add(
      f->advice,
      "Enlarge the disk, remove unrelated files, or delete keys. The node rejects writes when the disk is full");
  if (*field_text(field_object(l->status, "delay"), "hold"))
    sentences_add(f->advice, "The node is a delayed follower that applies no commits beyond a stop point. Its log "
                             "keeps growing until you release the stop point with 'dabbawal hold NODE --release'");
}

/* @finding rewrite-needs-space (warning): A key rotation, an erasure or a compaction [waits for disk
 *   space](docs/monitoring/forecasts.md#space-for-rewrites). */
static void look_at_rewrite(const struct look *l) {
  const double lacks = field_number(field_object(l->status, "disk"), "rewrite_lacks_bytes");
  if (!(lacks > 0) || findings_have(l->all, "disk-full", l->id)) return;
  struct finding *f =
      findings_add(l->all, "rewrite-needs-space", FINDING_WARNING, l->id,
                   "Node %s needs %s more free disk space to rewrite its files", l->name, words_bytes(lacks).text);
  sentences_add(f->advice, "Enlarge the disk, or remove unrelated files. Until then, encryption, key rotation, erasure "
                           "and compactions may wait. Writes continue until too many files await compaction");
}

static void look_at_limit(const struct look *l, const char *object, const char *used, const char *name,
                          const char *things, const char *advice) {
  const cJSON *o = field_object(l->status, object);
  const double has = field_number(o, used), limit = field_number(o, "limit");
  if (limit <= 0 || has < limit * NEAR_LIMIT_PART) return;
  struct finding *f =
      findings_add(l->all, name, FINDING_WARNING, l->id, "Node %s is close to a limit: it has %.0f of at most %.0f %s",
                   l->name, has, limit, things);
  sentences_add(f->advice, "%s", advice);
}

/* @finding memory-above-limit (warning): The resident memory of the process exceeds
 *   [`--memory`](docs/operations/deploy/memory.md#what-the-limit-does-not-cover).
 * @finding memory-limit-too-high (warning): `--memory` is more than the machine, the container or `ulimit` allows. */
static void look_at_memory(const struct look *l) {
  const cJSON *memory = field_object(l->status, "memory");
  const double limit = field_number(memory, "limit_bytes"), available = field_number(memory, "system_limit_bytes");
  const double resident = field_number(l->status, "resident_bytes");
  struct finding *f;
  if (limit <= 0) return;
  if (available > 0 && limit > available) {
    f = findings_add(l->all, "memory-limit-too-high", FINDING_WARNING, l->id,
                     "Node %s may run out of memory: --memory is %s, but its machine or container allows only %s",
                     l->name, words_bytes(limit).text, words_bytes(available).text);
    sentences_add(f->advice, "Lower --memory and restart the node, or give it more memory");
  }
  if (resident > limit) {
    f = findings_add(l->all, "memory-above-limit", FINDING_WARNING, l->id,
                     "Node %s uses %s of memory, which is more than its --memory of %s", l->name,
                     words_bytes(resident).text, words_bytes(limit).text);
    sentences_add(f->advice, "Look for very large values, many connections or many concurrent scripts, which need "
                             "additional memory; see docs/operations/deploy/memory.md");
  }
}

/* ---- other checks ---- */

#define SAME_MODE_ADVICE                                                                                               \
  "Give all voters the same --mode. To keep failover safe, change it only while all of them are connected"

/* @finding settings-differ (warning): Replication settings differ between nodes. The field `settings_differ` has the
 *   details.
 * @finding insecure (warning): The node is exposed to the network without full protection. The field
 *   `security_warning` has the details.
 * @finding no-audit (warning): The node cannot write its audit log. The field `audit_problem` has the details.
 * @finding upgrade-waits (note): A node is blocking the upgrade to the next data format. */
static const struct remark {
  const char *field, *name;
  enum finding_level level;
  const char *what, *advice;
} remarks[] = {
    {"settings_differ", "settings-differ", FINDING_WARNING, "reports that nodes have different settings",
     "Give all nodes the same --mode, --acks and --peers. To keep failover safe, change these options only while all "
     "nodes are connected"},
    {"security_warning", "insecure", FINDING_WARNING, "is exposed to the network without full protection",
     "Set up TLS certificates and user accounts; see docs/operations/security/README.md"},
    {"audit_problem", "no-audit", FINDING_WARNING, "cannot write its audit log",
     "Check the node's disk, and the file audit.log in its data directory"},
    {"upgrade_waits_for", "upgrade-waits", FINDING_NOTE, "cannot upgrade to the next data format yet",
     "Start or upgrade the nodes that block the format upgrade"},
};

static void look_at_remarks(const struct look *l) {
  for (size_t i = 0; i < sizeof remarks / sizeof *remarks; i++) {
    const struct remark *r = &remarks[i];
    const char *text = field_text(l->status, r->field);
    const bool of_all = strcmp(r->name, "settings-differ") == 0, waits = strcmp(r->name, "upgrade-waits") == 0;
    if (!*text || (waits && !l->primary)) continue;
    struct finding *f = findings_add(l->all, r->name, r->level, of_all ? "" : l->id, "Node %s %s. %s %s", l->name,
                                     r->what, waits ? "The upgrade waits for" : "Details:", text);
    sentences_add(f->advice, "%s", of_all && l->recorded ? SAME_MODE_ADVICE : r->advice);
  }
}

/* @finding role-hook-failed (warning): The [`--on-role-change` command has
 *   failed](docs/operations/role-change-hook.md#when-the-command-fails). */
static void look_at_role_hook(const struct look *l) {
  const char *error = field_text(field_object(l->status, "role_hook"), "last_error");
  if (!*error) return;
  struct finding *f = findings_add(l->all, "role-hook-failed", FINDING_WARNING, l->id,
                                   "The --on-role-change command of node %s has failed, so clients may not reach the "
                                   "primary. Details: %s",
                                   l->name, error);
  sentences_add(f->advice, "The node's log has the command's output. Fix the cause, and move the address by hand. The "
                           "command runs again when the node restarts or changes its role");
}

/* @finding drill (critical): A [drill](docs/operations/drills.md) has isolated this node. It is a note on the other
 *   nodes that take part. */
static void look_at_drill(const struct look *l) {
  const cJSON *drill = field_object(l->status, "drill");
  const bool isolated = field_is(drill, "state", "isolated");
  const struct words left = words_time(field_number(drill, "deadline_in_ms"));
  if (!drill) return;
  struct finding *f = findings_add(l->all, "drill", isolated ? FINDING_CRITICAL : FINDING_NOTE, l->id,
                                   isolated ? "Node %s is cut off from the other nodes and from etcd by a drill"
                                            : "Node %s is taking part in a drill",
                                   l->name);
  if (field_is(drill, "state", "ending"))
    sentences_add(f->advice,
                  "The drill is ending. If this node was the primary, it takes its role back when it has caught up");
  else
    sentences_add(f->advice, "The drill undoes itself within %s. To end it now, run 'dabbawal drill stop %s'",
                  left.text, or_else(l->hints.self, "HOST:PORT"));
}

/* @finding diverged (warning): The node has saved [commits that the current primary does not
 *   have](docs/concepts/failover.md) to files.
 * @finding damage (warning): The scrub (the background integrity check) has found damage that is not yet repaired.
 * @finding overloaded (warning): The write latency is at least 80% of the [overload
 *   target](docs/operations/overload.md).
 * @finding store-stalls (warning): The store is stalling writes until compaction catches up.
 * @finding held (warning): A [delayed follower](docs/operations/backup/delayed-follower.md) has a stop point, beyond
 *   which it applies no commits. */
static void look_at_data(const struct look *l) {
  const cJSON *s = l->status;
  const char *hold = field_text(field_object(s, "delay"), "hold");
  struct finding *f;
  if (field_number(s, "diverged_files") > 0) {
    f = findings_add(l->all, "diverged", FINDING_WARNING, l->id,
                     "Node %s has moved commits from its log to files in its 'diverged' directory, because the primary "
                     "that it rejoined did not have them (%.0f commits in total)",
                     l->name, field_number(s, "diverged_commits"));
    sentences_add(f->advice, "Clients may have received OK for some of them. Review the commits, reapply those that "
                             "you need with 'dabbawal diverged replay', then delete the files");
    COMMAND(l, f, "diverged", "list", l->hints.self);
  }
  if (field_number(s, "damage_now") > 0 && !findings_have(l->all, "log-damaged", l->id)) {
    f = findings_add(l->all, "damage", FINDING_WARNING, l->id, "Node %s has unrepaired damage in its log", l->name);
    sentences_add(f->what, "%s", field_text(s, "scrub_result"));
    sentences_add(f->advice, "%s", problem_called("log-damaged")->advice);
  }
  if (field_number(s, "write_saturation_percent") >= 80) {
    f = findings_add(l->all, "overloaded", FINDING_WARNING, l->id,
                     "The write latency of node %s is close to --overload-target, or above it", l->name);
    sentences_add(f->advice, "Move reads to followers, use a faster disk, or split the data over several clusters");
  }
  if (field_true(s, "write_stalled")) {
    f = findings_add(l->all, "store-stalls", FINDING_WARNING, l->id, "The store of node %s is stalling writes",
                     l->name);
    sentences_add(f->advice,
                  "Compaction is not keeping up with writes. If this persists, the node needs a faster disk");
  }
  if (*hold) {
    f = findings_add(
        l->all, "held", FINDING_WARNING, l->id,
        "Node %s is a delayed follower that applies no commits beyond its stop point at %s, so its log keeps growing",
        l->name, hold);
    sentences_add(f->advice, "When you no longer need the node's old data, run 'dabbawal hold %s --release'",
                  or_else(l->hints.self, "HOST:PORT"));
  }
}

/* Copies the findings that only a newer release knows. Their commands are dropped, because this program has not
 * validated them. */
static void copy_newer_findings(const struct look *l) {
  const cJSON *one, *list = field_list(l->status, "findings");
  cJSON_ArrayForEach(one, list) {
    const char *name = field_text(one, "finding");
    const enum finding_level level = field_is(one, "level", "note")       ? FINDING_NOTE
                                     : field_is(one, "level", "critical") ? FINDING_CRITICAL
                                                                          : FINDING_WARNING;
    if (!*name || findings_have(l->all, name, NULL)) continue;
    struct finding *f =
        findings_add(l->all, name, level, field_id(one, "about"), "%s", or_else(field_text(one, "what"), name));
    sentences_add(f->advice, "%s", field_text(one, "advice"));
  }
}

/* @finding files-near-limit (warning): The number of open file descriptors has reached 90% of the limit.
 * @finding clients-near-limit (warning): The number of client connections has reached 90% of the limit. */
void findings_of_node(struct findings *all, const cJSON *status, const struct findings_hints *hints) {
  struct look l = {.all = all,
                   .status = status,
                   .hints = hints ? *hints : (struct findings_hints){0},
                   .id = or_else(field_id(status, "node_id"), "?"),
                   .primary = field_is(status, "role", "primary"),
                   .recorded = field_has_record(status)};
  l.name = field_node_label(status, l.id);
  const cJSON *self = field_find(status, "members", "node_id", l.id);
  l.hints.self = or_else(l.hints.self, address_or_none(field_text(self, "client_address")));
  l.hints.primary = or_else(l.hints.primary, "");
  l.hints.coordinator = or_else(l.hints.coordinator, "");
  l.hints.cluster = or_else(l.hints.cluster, "");
  findings_of_regions(all, status, l.hints.self);
  look_at_drill(&l);
  look_at_problems(&l);
  look_at_role_hook(&l);
  look_at_own_link(&l);
  look_at_disk(&l);
  look_at_rewrite(&l);
  look_at_followers(&l);
  findings_of_membership(all, status, l.hints.self);
  look_at_coordinator(&l);
  look_at_failover(&l);
  look_at_limit(&l, "files", "open", "files-near-limit", "files open",
                "Raise the limit on open files (LimitNOFILE in the systemd unit)");
  look_at_limit(&l, "clients", "connected", "clients-near-limit", "clients",
                "Use CLIENT LIST to find the clients that keep connections open, or raise --max-clients");
  look_at_memory(&l);
  look_at_data(&l);
  findings_of_links(all, status, l.hints.self);
  findings_of_prepared(all, status, l.hints.self);
  findings_of_erasures(all, status, l.hints.self);
  findings_of_migration(all, status);
  findings_of_shards(all, status, &l.hints);
  look_at_remarks(&l);
  copy_newer_findings(&l);
}

void findings_node_verdict(const struct findings *all, const cJSON *status, struct verdict *v) {
  const cJSON *one, *list = field_list(status, "followers");
  const char *name = field_node_label(status, or_else(field_id(status, "node_id"), "?"));
  const char *primary = field_node_label(status, field_id(status, "primary_node"));
  char well[200];
  size_t connected = 0;
  cJSON_ArrayForEach(one, list) connected += field_connected(one);
  if (!field_is(status, "role", "primary"))
    snprintf(well, sizeof well, "Node %s follows %s%s", name, *primary ? "node " : "its primary", primary);
  else if (field_false(status, "takes_writes")) /* used only if the node has no problem that explains it */
    snprintf(well, sizeof well, "Node %s is the primary and is shutting down", name);
  else
    snprintf(well, sizeof well, "Node %s is the primary and accepts writes, with %zu follower%s", name, connected,
             connected == 1 ? "" : "s");
  findings_verdict(all, well, v);
}
