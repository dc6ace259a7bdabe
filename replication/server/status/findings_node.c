/* What is found in one node's status, and the advice for each: see findings.h. The first sentence of each finding
 * stands alone, for it may become the verdict. */
#include <stdio.h>
#include <string.h>

#include "replication/server/status/findings.h"
#include "replication/server/status/status_fields.h"
#include "replication/stream/follower_reasons.h"

#define BEHIND_MS 10000.0        /* a follower's lag that is told of, ... */
#define FALLING_BEHIND_MS 3000.0 /* ... and one that grows */
#define CLOCK_APART_MS 5000.0    /* half of what makes clocks contradict each other */
#define FULL_WARNING_MS 86400e3
#define FULL_CRITICAL_MS 3600e3
#define DISK_LOW_PART 0.02 /* of a disk that does not grow steadily, and ... */
#define DISK_LOW_BYTES 5e9 /* ... no more than this */
#define NEAR_LIMIT_PART 0.9

struct look {
  struct findings *all;
  const cJSON *status;
  struct findings_hints hints; /* none is NULL */
  const char *id, *name;
  bool primary;
};

#define COMMAND(l, f, ...) COMMANDS_ADD(&(f)->commands, (l)->all->options, __VA_ARGS__)

static const char *address_or_none(const char *text) {
  return field_is_address(text) ? text : "";
}

static const char *or_else(const char *text, const char *other) {
  return text && *text ? text : other;
}

/* ---- what keeps it from its work: health.h -------------------------------------------------------- */

enum { LEFT_OUT = FINDING_CRITICAL + 1 }; /* critical, unless another node takes writes */

static const struct problem {
  const char *name;
  int level;
  const char *what, *advice;
} problems[] = {
    {"log-stopped", FINDING_CRITICAL, "has stopped after an error of its log or store",
     "See to its disk, then restart it. If it is the primary and the disk is lost, promote a follower"},
    {"disk-hangs", FINDING_CRITICAL, "gets no answer from its disk",
     "Look at the disk or volume. The node goes on when it answers; if it does not, kill the node, and if that was the "
     "primary promote a follower"},
    {"store-refuses", FINDING_CRITICAL, "can't write to its store",
     "Look at its disk and its log file. It opens the store anew by itself until that takes writes again"},
    {"log-damaged", FINDING_CRITICAL, "has a damaged log",
     "It repairs the log from its --peers or --repair-from: keep them running. Then have the disk checked"},
    {"disk-full", FINDING_CRITICAL, "has a full disk",
     "Delete keys, enlarge the disk, or remove other files from it, never any of the log or the store. Writes resume "
     "by "
     "themselves"},
    {"fenced", LEFT_OUT, "was the primary, and has been replaced",
     "Send writes to the new primary, and let this node follow it. What only this node has is kept in files"},
    {"lease-over", LEFT_OUT, "has lost its lease as the primary",
     "Look at etcd and the network to it. A primary is chosen by itself when etcd answers"},
    {"few-followers", FINDING_CRITICAL, "refuses writes, for too few followers are connected",
     "Start the followers that are away, or mend the network to them. Writes go on by themselves"},
    {"writes-in-doubt", FINDING_CRITICAL, "has writes in doubt",
     "Bring its followers back: then these writes commit. Until then clients must neither take them for lost nor send "
     "them again without a token"},
    {"degraded", FINDING_WARNING, "answers writes that no follower has",
     "Bring its followers back, and do not fail over meanwhile: those writes would be missing"},
    {"refused", LEFT_OUT, "is refused by its primary",
     "Mend what the reason names. If histories have parted let it rejoin: what only it has is kept in files"},
    {"not-following", LEFT_OUT, "gets nothing from a primary",
     "Its data gets older meanwhile. Ask all nodes whether there is a primary, and look at the network to it"},
    {"clock-wrong", FINDING_WARNING, "does not go by its own clock",
     "Set the clock right (timedatectl). In a restored cluster 'dabbawal go-on' lets time go on"},
    {"log-newer", FINDING_CRITICAL, "can't apply its log any further", "Upgrade dabbawal there, and restart the node"},
    {"certificate", FINDING_WARNING, "needs another certificate",
     "Renew it where the authority is ('dabbawal certs node NAME HOST --renew'), and copy the files to its --tls-dir: "
     "they are read without a restart"},
    {"archive-gap", FINDING_CRITICAL, "finds that the newest commits could not be restored from the archive",
     "Keep the archive within reach: a new base is made by itself. 'dabbawal backups URL' shows what is missing"},
    {"archive-behind", FINDING_WARNING, "has commits that wait for the archive",
     "See that the archive can be reached and has room, before the log that waits has to go"},
    {"archive-loss", FINDING_CRITICAL, "reports that objects were deleted from the archive",
     "Check the bucket's lifecycle rules and who may delete. 'dabbawal backups URL' shows what can still be restored. "
     "Then delete the object CLUSTER.loss from the archive to acknowledge the loss"},
    {"archive-maintenance", FINDING_WARNING, "cannot check or maintain the archive",
     "Fix the cause that the error names. The node must be allowed to list, read, write and delete objects there"},
};

static const struct problem *problem_called(const char *name) {
  static const struct problem newer = {"", FINDING_WARNING, "has a problem",
                                       "See docs/monitoring/health.md of its release"};
  for (size_t i = 0; i < sizeof problems / sizeof *problems; i++)
    if (strcmp(problems[i].name, name) == 0) return &problems[i];
  return &newer;
}

static const char *successor(const struct look *l) {
  const cJSON *peer =
      field_find(field_object(l->status, "quorum"), "peers", "node_id", field_id(l->status, "promised_node"));
  return or_else(l->hints.primary, address_or_none(field_text(peer, "address")));
}

static void problem_commands(const struct look *l, struct finding *f, const char *why) {
  const char *self = l->hints.self;
  const bool parted = strcmp(f->name, "refused") == 0 && strstr(why, "DW_DIVERGED");
  const bool alone = strcmp(f->name, "not-following") == 0;
  if (strcmp(f->name, "fenced") == 0 && *successor(l))
    COMMAND(l, f, "rejoin", self, "--primary", successor(l));
  else if (parted)
    COMMAND(l, f, "rejoin", self);
  else if (alone && *l->hints.primary && !field_is(l->status, "primary", l->hints.primary))
    COMMAND(l, f, "follow", self, l->hints.primary);
}

static void add_problem(const struct look *l, const char *name, const char *why) {
  const struct problem *p = problem_called(name);
  enum finding_level level = l->hints.others_write ? FINDING_WARNING : FINDING_CRITICAL;
  double days_left = 0;
  if (p->level != LEFT_OUT) level = (enum finding_level)p->level;
  field_signed(field_object(l->status, "tls"), "days_left", &days_left);
  if (strcmp(name, "certificate") == 0 && days_left < 0) level = FINDING_CRITICAL;
  struct finding *f = findings_add(l->all, name, level, l->id, "Node %s %s", l->name, p->what);
  if (*why) sentences_add(f->what, "It says: %s", why);
  sentences_add(f->advice, "%s", strstr(why, FOLLOWER_GAVE_UP) ? FOLLOWER_GAVE_UP_ADVICE : p->advice);
  problem_commands(l, f, why);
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
  if (field_is(follower, "behind", "network")) return "Look at the bandwidth and the losses of the network to it";
  if (field_is(follower, "behind", "disk")) return "Look at its disk (iostat -x): it needs a faster one, or less load";
  if (field_is(follower, "behind", "processor")) return "Give it more processor time, or send it fewer reads";
  return "Look at its disk, its processors and the network to it";
}

static bool is_behind(const cJSON *follower) {
  const double lag_ms = field_number(follower, "lag_ms");
  if (field_true(follower, "delayed") || field_is(follower, "behind", "commit")) return false;
  return lag_ms >= BEHIND_MS || (lag_ms >= FALLING_BEHIND_MS && field_false(follower, "catches_up"));
}

static void follower_away(const struct look *l, const cJSON *one, const char *id) {
  const cJSON *quorum = field_object(l->status, "quorum"), *peer = field_find(quorum, "peers", "node_id", id);
  const char *error = field_text(one, "error"), *name = field_node_label(l->status, id);
  const char *address = field_is(peer, "address", name) ? "" : field_text(peer, "address");
  const bool refused = field_is(one, "state", "refused");
  struct finding *f =
      findings_add(l->all, refused ? "follower-refused" : "follower-away", FINDING_WARNING, id, "Node %s%s%s%s %s",
                   name, *address ? " (" : "", address, *address ? ")" : "", refused ? "is refused" : "is away");
  if (*error) sentences_add(f->what, "Its last connection to node %s ended so: %s", l->name, error);
  if (strstr(error, FOLLOWER_GAVE_UP))
    sentences_add(f->advice, FOLLOWER_GAVE_UP_ADVICE);
  else
    sentences_add(f->advice, refused ? "Its own status says why" : "Start it, or repair the network to it");
  if (peer)
    sentences_add(f->advice, "If it is gone for good take its address out of --peers on all nodes");
  else /* no command: pasted without a thought it would end the warning, and leave the cause */
    sentences_add(f->advice, "If it is gone for good: 'dabbawal forget %s %s'", or_else(l->hints.self, "HOST:PORT"),
                  id);
}

static void look_at_follower(const struct look *l, const cJSON *one) {
  const char *id = or_else(field_id(one, "node_id"), "?"), *name = field_node_label(l->status, id);
  struct finding *f;
  double ahead_ms = 0;
  if (!field_connected(one)) {
    follower_away(l, one, id);
    return;
  }
  if (field_is(one, "state", "bootstrapping")) {
    f = findings_add(l->all, "bootstrapping", FINDING_WARNING, id, "Node %s is getting a copy of the data", name);
    sentences_add(f->advice, "Wait: until it has that it neither acknowledges writes nor could take over");
  } else if (is_behind(one)) {
    f = findings_add(l->all, "follower-behind", FINDING_WARNING, id, "Node %s is %s behind", name,
                     words_time(field_number(one, "lag_ms")).text);
    sentences_add(f->what, "%s", field_text(one, "behind_text"));
    sentences_add(f->advice, "%s", field_true(one, "catches_up") ? "Wait: it is catching up" : advice_for_lag(one));
  }
  if (l->primary && field_false(one, "counts")) {
    f = findings_add(l->all, "follower-not-counted", FINDING_NOTE, id,
                     "No write waits for node %s, and no promotion asks it", name);
    sentences_add(f->advice, "If it has just come, look again in a moment. Else put its address into --peers on all "
                             "nodes, unless it is only to serve reads");
  }
  if (field_signed(one, "clock_ahead_ms", &ahead_ms) && (ahead_ms >= CLOCK_APART_MS || ahead_ms <= -CLOCK_APART_MS)) {
    f = findings_add(l->all, "clock-differs", FINDING_WARNING, id, "The clock of node %s is %s %s that of node %s",
                     name, words_time(ahead_ms < 0 ? -ahead_ms : ahead_ms).text, ahead_ms < 0 ? "behind" : "ahead of",
                     l->name);
    sentences_add(f->advice, "Keep clocks together (timedatectl): after a failover deadlines go by the new primary's");
  }
}

static void look_at_followers(const struct look *l) {
  const cJSON *one, *list = field_list(l->status, "followers");
  if (l->primary && field_true(l->status, "fenced")) return; /* they have left it for good reason */
  cJSON_ArrayForEach(one, list) if (l->primary || field_connected(one)) look_at_follower(l, one);
  if (!l->primary || (list && list->child)) return;
  struct finding *f = findings_add(l->all, "no-followers", FINDING_NOTE, l->id, "No node follows node %s", l->name);
  sentences_add(f->advice, "If its disk is lost, only backups are left: start a follower on another machine");
}

static void look_at_own_link(const struct look *l) {
  const cJSON *s = l->status;
  const double staleness_ms = field_number(s, "staleness_ms");
  struct finding *f;
  if (l->primary || findings_have(l->all, "refused", l->id)) return;
  if (field_is(s, "primary_state", "bootstrapping")) {
    f = findings_add(l->all, "bootstrapping", FINDING_WARNING, l->id, "Node %s is getting a copy of the data", l->name);
    sentences_add(f->advice, "Wait, and send reads elsewhere meanwhile");
  } else if (!field_gets_log(s, "primary_state")) {
    add_problem(l, "not-following", field_text(s, "error"));
  } else if (staleness_ms >= BEHIND_MS && !field_object(s, "delay")) {
    f = findings_add(l->all, "follower-behind", FINDING_WARNING, l->id, "Node %s is %s behind", l->name,
                     words_time(staleness_ms).text);
    sentences_add(f->advice, "The status of its primary says why");
  }
}

/* ---- could another node take over? --------------------------------------------------------------- */

#define LOSS "; one more loss and nobody can take over: "

static void look_at_failover(const struct look *l) {
  const char *text = field_text(l->status, "failover");
  const cJSON *followers = field_list(l->status, "followers");
  struct finding *f;
  if (!*text || strncmp(text, "ready", 5) == 0 || strncmp(text, "unknown", 7) == 0 || field_true(l->status, "fenced"))
    return;
  if (strncmp(text, "no --peers", 10) != 0) {
    f = findings_add(l->all, "no-failover", FINDING_WARNING, "", "No node could take over if the primary were lost");
    const char *loss = strstr(text, LOSS); /* that is said already */
    if (loss)
      sentences_add(f->what, "Node %s says: %.*s; %s", l->name, (int)(loss - text), text, loss + strlen(LOSS));
    else
      sentences_add(f->what, "Node %s says: %s", l->name, text);
    sentences_add(f->advice, "Nodes that have just been started are found in a moment. Bring others back, or take "
                             "those that are gone for good out of --peers");
  } else if (!l->primary || (followers && followers->child)) {
    f = findings_add(l->all, "no-peers", FINDING_NOTE, l->id, "Node %s has no --peers", l->name);
    sentences_add(f->advice, "To allow a promotion without --force, list all nodes in --peers on every node");
  }
}

static void look_at_coordinator(const struct look *l) {
  const cJSON *c = field_object(l->status, "coordinator");
  struct finding *f;
  if (field_true(c, "stranger")) {
    f = findings_add(l->all, "coordinator-stranger", FINDING_CRITICAL, l->id,
                     "Node %s takes no part, for another cluster has its --cluster-name", l->name);
    sentences_add(f->advice, "Check its --data and --cluster-name. If the other cluster is gone for good, "
                             "'dabbawal release' frees the name");
  } else if (field_false(c, "reachable")) {
    f = findings_add(l->all, "coordinator-away", FINDING_WARNING, l->id, "Node %s can't reach etcd", l->name);
    if (field_true(c, "restricted")) sentences_add(f->what, "It refuses writes that do not wait for followers");
    sentences_add(f->advice, "Look at etcd and the network to it: meanwhile this node can't take or renew the lease");
  } else if (field_false(c, "writable")) {
    f = findings_add(l->all, "coordinator-full", FINDING_WARNING, "",
                     "No failover is possible, for etcd takes no writes");
    sentences_add(f->advice, "Make room there: 'etcdctl compact REVISION', 'etcdctl defrag --cluster', "
                             "'etcdctl alarm disarm'");
  }
  if (!field_true(c, "paused")) return;
  f = findings_add(l->all, "failover-paused", FINDING_WARNING, "", "Automatic failover is paused");
  sentences_add(f->advice, "Let it go on with 'dabbawal resume' when the maintenance is over");
  COMMAND(l, f, "resume", "--coordinator", l->hints.coordinator, "--cluster-name", l->hints.cluster);
}

/* ---- what runs out ------------------------------------------------------------------------------- */

static void look_at_disk(const struct look *l) {
  const cJSON *disk = field_object(l->status, "disk");
  const double in_ms = field_number(disk, "full_in_ms"), left = field_number(disk, "left_bytes");
  struct finding *f;
  if (findings_have(l->all, "disk-full", l->id)) return;
  if (in_ms >= 0 && in_ms < FULL_WARNING_MS)
    f = findings_add(l->all, "disk-soon-full", in_ms < FULL_CRITICAL_MS ? FINDING_CRITICAL : FINDING_WARNING, l->id,
                     "The disk of node %s will be full in about %s. %s are left", l->name, words_time(in_ms).text,
                     words_bytes(left).text);
  else if (left >= 0 && left < DISK_LOW_BYTES && left < field_number(disk, "total_bytes") * DISK_LOW_PART)
    f = findings_add(l->all, "disk-soon-full", FINDING_WARNING, l->id, "The disk of node %s has only %s left", l->name,
                     words_bytes(left).text);
  else
    return;
  sentences_add(f->advice, "Enlarge the disk, remove other files from it, or delete keys: a full one takes no writes");
  if (*field_text(field_object(l->status, "delay"), "hold"))
    sentences_add(f->advice, "Its log grows for as long as it is held");
}

static void look_at_limit(const struct look *l, const char *object, const char *used, const char *name,
                          const char *things, const char *advice) {
  const cJSON *o = field_object(l->status, object);
  const double has = field_number(o, used), limit = field_number(o, "limit");
  if (limit <= 0 || has < limit * NEAR_LIMIT_PART) return;
  struct finding *f = findings_add(l->all, name, FINDING_WARNING, l->id, "Node %s has %.0f of at most %.0f %s", l->name,
                                   has, limit, things);
  sentences_add(f->advice, "%s", advice);
}

/* ---- the rest ------------------------------------------------------------------------------------ */

static const struct remark {
  const char *field, *name;
  enum finding_level level;
  const char *what, *advice;
} remarks[] = {
    {"settings_differ", "settings-differ", FINDING_WARNING, "finds that nodes have different settings",
     "Give all nodes the same --mode, --acks and --peers, while all are connected"},
    {"security_warning", "insecure", FINDING_WARNING, "is open to others",
     "Give the nodes certificates and the cluster users: docs/operations/security/README.md"},
    {"audit_problem", "no-audit", FINDING_WARNING, "can't write its audit log",
     "Look at its disk, and at DIR/audit.log"},
    {"upgrade_waits_for", "upgrade-waits", FINDING_NOTE, "can't go over to the next format yet",
     "Start or upgrade the nodes that it waits for"},
};

static void look_at_remarks(const struct look *l) {
  for (size_t i = 0; i < sizeof remarks / sizeof *remarks; i++) {
    const struct remark *r = &remarks[i];
    const char *text = field_text(l->status, r->field);
    const bool of_all = strcmp(r->name, "settings-differ") == 0, waits = strcmp(r->name, "upgrade-waits") == 0;
    if (!*text || (waits && !l->primary)) continue;
    struct finding *f = findings_add(l->all, r->name, r->level, of_all ? "" : l->id, "Node %s %s. It %s %s", l->name,
                                     r->what, waits ? "waits for" : "says:", text);
    sentences_add(f->advice, "%s", r->advice);
  }
}

static void look_at_data(const struct look *l) {
  const cJSON *s = l->status;
  const char *hold = field_text(field_object(s, "delay"), "hold");
  struct finding *f;
  if (field_number(s, "diverged_files") > 0) {
    f = findings_add(l->all, "diverged", FINDING_WARNING, l->id,
                     "Node %s keeps commits that are not in the cluster's history: %.0f", l->name,
                     field_number(s, "diverged_commits"));
    sentences_add(f->advice, "Some may have been answered OK. Look at them, write again what is needed with "
                             "'dabbawal diverged replay', then remove the files");
    COMMAND(l, f, "diverged", "list", l->hints.self);
  }
  if (field_number(s, "damage_now") > 0 && !findings_have(l->all, "log-damaged", l->id)) {
    f = findings_add(l->all, "damage", FINDING_WARNING, l->id, "Node %s has damage in its log that is not repaired",
                     l->name);
    sentences_add(f->what, "%s", field_text(s, "scrub_result"));
    sentences_add(f->advice, "%s", problem_called("log-damaged")->advice);
  }
  if (field_true(s, "write_stalled")) {
    f = findings_add(l->all, "store-stalls", FINDING_WARNING, l->id, "The store of node %s holds writes back", l->name);
    sentences_add(f->advice, "It merges slower than it is written to. If that lasts it needs a faster disk");
  }
  if (*hold) {
    f = findings_add(l->all, "held", FINDING_WARNING, l->id, "Node %s is held at %s, and its log grows", l->name, hold);
    sentences_add(f->advice, "When its old data is needed no more: 'dabbawal hold %s --release'",
                  or_else(l->hints.self, "HOST:PORT"));
  }
}

/* A newer release finds more than this one. Its commands are not passed on: nobody here has checked them. */
static void adopt_its_own(const struct look *l) {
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

void findings_of_node(struct findings *all, const cJSON *status, const struct findings_hints *hints) {
  struct look l = {.all = all,
                   .status = status,
                   .hints = hints ? *hints : (struct findings_hints){0},
                   .id = or_else(field_id(status, "node_id"), "?"),
                   .primary = field_is(status, "role", "primary")};
  l.name = field_node_label(status, l.id);
  const cJSON *self = field_find(status, "members", "node_id", l.id);
  l.hints.self = or_else(l.hints.self, address_or_none(field_text(self, "client_address")));
  l.hints.primary = or_else(l.hints.primary, "");
  l.hints.coordinator = or_else(l.hints.coordinator, "");
  l.hints.cluster = or_else(l.hints.cluster, "");
  look_at_problems(&l);
  look_at_own_link(&l);
  look_at_disk(&l);
  look_at_followers(&l);
  look_at_coordinator(&l);
  look_at_failover(&l);
  look_at_limit(&l, "files", "open", "files-near-limit", "files open", "Raise its limit (LimitNOFILE of the unit)");
  look_at_limit(&l, "clients", "connected", "clients-near-limit", "clients",
                "Find who keeps connections open (CLIENT LIST), or raise --max-clients");
  look_at_data(&l);
  look_at_remarks(&l);
  adopt_its_own(&l);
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
  else if (field_false(status, "takes_writes")) /* and has no problem */
    snprintf(well, sizeof well, "Node %s is the primary, and is stopping", name);
  else
    snprintf(well, sizeof well, "Node %s is the primary and takes writes, with %zu follower%s", name, connected,
             connected == 1 ? "" : "s");
  findings_verdict(all, well, v);
}
