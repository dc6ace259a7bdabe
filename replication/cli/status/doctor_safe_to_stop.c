/* Decides whether a node can be restarted or permanently removed. See doctor_checks.h.
 *
 * A node is safe to restart if writes continue while it is down, with as many copies as their mode guarantees, and
 * no
 * known problem would keep it from starting. It is safe to remove if, in addition, no data exists only on this node
 * and the remaining nodes can still archive and fail over.
 *
 * Each rule contributes a result and a sentence. The most serious result wins, and its sentences form the
 * explanation. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "replication/cli/status/doctor_internal.h"
#include "replication/cli/status/doctor_regions.h"

#define KEEPS_UP_MS 1000.0 /* the lag that a stopping primary accepts in its successor */

struct question {
  const struct diagnosis *d;
  const struct doctor_node *x;
  const cJSON *primary; /* the primary's status */
  const cJSON *entry;   /* the entry of x in the primary's `followers`, or NULL */
  bool removing;
  struct stop_answer *answer;
};

static void weigh(const struct question *q, enum safety safety, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
static void weigh(const struct question *q, enum safety safety, const char *fmt, ...) {
  char text[SENTENCES_BYTES];
  va_list ap;
  if (safety < q->answer->safety) return;
  if (safety > q->answer->safety) q->answer->why[0] = '\0';
  q->answer->safety = safety;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  sentences_add(q->answer->why, "%s", text);
}

/* ---- the other followers ------------------------------------------------------------------------- */

static bool gets_log(const cJSON *entry) {
  return field_gets_log(entry, "state");
}

static bool counts(const struct question *q, const cJSON *entry) {
  return gets_log(entry) && !field_false(entry, "counts") &&
         !doctor_out_of_sync(q->primary, field_id(entry, "node_id"));
}

static bool is_unhealthy(const struct doctor_node *n) {
  static const char *const bad[] = {"log-stopped", "disk-hangs", "store-refuses", "log-damaged",
                                    "disk-full",   "log-newer",  "store-damaged"};
  for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
    if (doctor_has_problem(n, bad[i])) return true;
  return field_true(n->status, "failed") || !field_is(n->status, "primary_state", "streaming");
}

/* Would this follower acknowledge the next write in time? The follower itself must respond, because the primary
 * shows a hung follower as streaming until the peer timeout.
 *
 * @note keeps_up: A follower keeps up if its acknowledgements count, it streams from the primary, it responds to the
 *   doctor and reports no problem with its disk or log, and it has every commit or lags by less than both one second
 *   and half of `--ack-timeout`. Learners do not count, nor do delayed followers with `--ack applied`. Voters in a
 *   region that is out of sync count neither for writes nor for promotions. */
static enum safety keeps_up(const struct question *q, const cJSON *entry) {
  const struct doctor_node *n = doctor_node_by_id(q->d, field_id(entry, "node_id"));
  const double timeout_ms = field_number(field_object(q->primary, "quorum"), "ack_timeout_ms");
  const double most_ms = timeout_ms > 0 && timeout_ms / 2 < KEEPS_UP_MS ? timeout_ms / 2 : KEEPS_UP_MS;
  const char *mark =
      field_is(q->primary, "ack", "applied") && !field_true(entry, "delayed") ? "applied_lsn" : "durable_lsn";
  const double has = field_number(entry, mark), lag_ms = field_number(entry, "lag_ms");
  const double commit = field_number(q->primary, "commit_lsn");
  if (!field_is(entry, "state", "streaming") || (n && n->status && is_unhealthy(n))) return SAFETY_NO;
  if (has < 0 || lag_ms < 0 || commit < 0) return SAFETY_UNKNOWN;
  if (has < commit && lag_ms >= most_ms) /* for a delayed follower, lag_ms measures only applying */
    return field_true(entry, "delayed") ? SAFETY_UNKNOWN : SAFETY_NO;
  return n && n->status ? SAFETY_YES : SAFETY_UNKNOWN;
}

/* Counts of the primary's followers other than x. */
struct others {
  double ready, unsure;         /* counted followers that keep up, and those that might */
  double prompt;                /* ready followers that are not delayed */
  double copies, unsure_copies; /* the same as ready and unsure, including uncounted followers */
  double promisers, eligible;   /* followers that can vote, and those that automatic failover could choose */
  char ready_names[SENTENCES_BYTES], unsure_names[SENTENCES_BYTES];
  /* For ack-regions. The first two include the primary unless it is x. */
  struct voter_group sure, possible; /* the ready followers, and those together with the unsure ones */
  struct voter_group silent;         /* the followers that cannot vote */
};

/* Prefers the node's own report, because the primary learns the priority only when the node connects. */
static double priority_of(const struct question *q, const struct doctor_node *n) {
  const cJSON *own = field_find(n->status, "members", "node_id", n->id);
  return field_number(own ? own : field_find(q->primary, "members", "node_id", n->id), "priority");
}

static void count_others(const struct question *q, struct others *o) {
  const cJSON *peers = field_object(q->primary, "quorum");
  *o = (struct others){0};
  if (q->x != q->d->leader) voter_group_add(&o->sure, q->primary, q->d->leader->id);
  o->possible = o->sure;
  EACH_NODE(n, q->d) {
    const cJSON *entry = field_find(q->primary, "followers", "node_id", n->id);
    if (n == q->x || n == q->d->leader) continue;
    if (field_find(peers, "peers", "node_id", n->id) && (gets_log(entry) || doctor_follows(n)) &&
        !doctor_out_of_sync(q->primary, n->id)) {
      o->promisers++;
      o->eligible += priority_of(q, n) != 0;
    } else {
      voter_group_add(&o->silent, q->primary, n->id);
    }
    const enum safety keeps = keeps_up(q, entry);
    o->copies += keeps == SAFETY_YES;
    o->unsure_copies += keeps == SAFETY_UNKNOWN;
    if (keeps == SAFETY_NO || !counts(q, entry) ||
        (field_true(entry, "delayed") && field_is(q->primary, "ack", "applied")))
      continue;
    *(keeps == SAFETY_YES ? &o->ready : &o->unsure) += 1;
    voter_group_add(&o->possible, q->primary, n->id);
    if (keeps == SAFETY_YES) voter_group_add(&o->sure, q->primary, n->id);
    o->prompt += keeps == SAFETY_YES && !field_true(entry, "delayed");
    doctor_list_add(keeps == SAFETY_YES ? o->ready_names : o->unsure_names, n->name);
  }
}

/* The higher of the primary's setting and the number that individual writes have recently requested. */
static double acks_asked(const cJSON *primary) {
  const double own = field_is(primary, "mode", "async") ? 0 : field_number(primary, "acks");
  const double recent = field_number(field_object(primary, "quorum"), "sync_acks_lately");
  return own < 0 || own > recent ? own : recent;
}

/* While a region is out of sync, the cluster's `acks` is lowered to the followers that remain.
 *
 * @note acks_needed: In `sync` and `semi-sync` mode, `--acks` other followers must keep up. If a synchronous write
 *   has asked for more in the last one to two minutes, the doctor uses that number. */
static double acks_needed(const cJSON *primary) {
  const double asked = acks_asked(primary), remaining = (double)voter_set_of(primary, "").voters - 1;
  const bool lowered = field_uses_regions(primary) && asked <= field_number(primary, "acks") && remaining < asked;
  return lowered ? remaining : asked;
}

/* Returns the number of regions that a write must reach, including the primary's, or 0 if regions do not matter. */
static unsigned regions_needed(const cJSON *primary) {
  return field_uses_regions(primary) && acks_asked(primary) > 0 ? voter_set_of(primary, "").regions.acks + 1u : 0;
}

/* Would a promotion get enough votes if the primary failed while x is down, or after x has been removed? */
static bool could_fail_over(const struct question *q, const struct others *o, double votes_needed) {
  if (!field_uses_regions(q->primary) || field_is(q->primary, "mode", "async")) return o->promisers >= votes_needed;
  const struct voter_set all = voter_set_of(q->primary, q->removing ? q->x->id : "");
  struct voter_group silent = o->silent;
  voter_group_add(&silent, q->primary, q->d->leader->id);
  if (!q->removing) voter_group_add(&silent, q->primary, q->x->id);
  return !voter_group_is_quorum(&silent, &all);
}

/* ---- rules for a follower ------------------------------------------------------------------------ */

static void weigh_too_few(const struct question *q, const struct others *o, double need) {
  const bool refused = field_is(q->primary, "mode", "sync") ||
                       field_number(field_object(q->primary, "quorum"), "sync_acks_lately") > o->ready + o->unsure;
  weigh(q, SAFETY_NO,
        "Writes wait for %.0f follower%s, but stopping this node would leave %.0f that can keep up, so %s", need,
        need == 1 ? "" : "s", o->ready + o->unsure,
        refused ? "writes would fail" : "writes would stall, and then succeed without enough acknowledgements");
}

static const char *after_region_loss(const cJSON *primary) {
  return field_is(field_object(primary, "membership"), "on_region_loss", "continue")
             ? "writes would pause, and then continue with reduced protection"
             : "writes would fail";
}

/* @stop (restart: not safe, remove: not safe): Too few regions would have a voter that keeps up, so writes would
 *   fail or continue with reduced protection. */
static void weigh_too_few_regions(const struct question *q, const struct others *o) {
  const unsigned need = regions_needed(q->primary) - 1;
  weigh(
      q, SAFETY_NO,
      "Sync writes wait for voters in %u other region%s, but without this node only %.0f would have a voter that keeps "
      "up, so %s",
      need, need == 1 ? "" : "s", o->possible.regions - 1.0, after_region_loss(q->primary));
}

/* @stop (restart: not safe, remove: not safe): Too few other followers keep up, or writes are already in doubt, or a
 *   `semi-sync` primary has fallen back to `async`.
 * @stop (restart: not safe, remove: not safe): The protection is `unknown`, so writes can need every voter. */
static void weigh_writes(const struct question *q, const struct others *o) {
  const double need = acks_needed(q->primary);
  const bool just_came = doctor_follows(q->x) && !doctor_relay_of(q->d, q->x); /* or its relay does not respond */
  const bool away = (!q->entry || field_is(q->entry, "state", "disconnected")) && !just_came;
  if (away && !q->removing) {
    weigh(q, SAFETY_YES, "The node is not connected to the primary, so no write depends on it now");
    if (o->ready + o->unsure < need || o->possible.regions < regions_needed(q->primary))
      weigh(q, SAFETY_YES, "Too few %s are left to acknowledge writes, so bring the node back soon",
            o->possible.regions < regions_needed(q->primary) ? "regions" : "followers");
  } else if (field_is(field_object(q->primary, "regions"), "protection", "unknown") &&
             !field_false(q->entry, "counts")) {
    weigh(q, SAFETY_NO,
          "The primary lacks etcd's record of the regions that are in sync, so writes can need every voter");
  } else if (o->possible.regions < regions_needed(q->primary)) {
    weigh_too_few_regions(q, o);
  } else if (need < 0) {
    weigh(q, SAFETY_UNKNOWN, "The primary does not report how many followers writes wait for");
  } else if (o->ready + o->unsure < need) {
    weigh_too_few(q, o, need);
  } else if (doctor_has_problem(q->d->leader, "writes-in-doubt") || field_true(q->primary, "degraded")) {
    weigh(q, SAFETY_NO, "Writes are already missing acknowledgements from followers, so no follower can be spared");
  } else if (o->ready < need || o->sure.regions < regions_needed(q->primary)) {
    weigh(q, SAFETY_UNKNOWN, "Writes would depend on %s %s, whose state could not be verified",
          doctor_noun(o->unsure_names), o->unsure_names);
  } else if (!field_object(q->primary, "quorum")) {
    weigh(q, SAFETY_UNKNOWN,
          "The primary's settings would let writes continue, but its release does not report whether individual writes "
          "wait for more followers");
  } else if (need == 0) {
    weigh(q, SAFETY_YES, "No write waits for a follower's acknowledgement");
  } else {
    weigh(q, SAFETY_YES, "Writes wait for %.0f follower%s and can continue, because %s %s %s up", need,
          need == 1 ? "" : "s", doctor_noun(o->ready_names), o->ready_names, o->ready == 1 ? "keeps" : "keep");
    if (o->prompt < need)
      weigh(q, SAFETY_YES,
            "Without this node, individual writes that request the acknowledgement level 'applied' would time out, "
            "because too few followers without --apply-delay would remain");
  }
}

/* @stop (restart: safe with a note, remove: not safe): Another follower replicates from the node. */
static void weigh_its_followers(const struct question *q) {
  char list[SENTENCES_BYTES] = "";
  EACH_NODE(n, q->d) {
    if (field_connected(field_find(q->x->status, "followers", "node_id", n->id))) doctor_list_add(list, n->name);
  }
  if (list[0] && q->removing)
    weigh(q, SAFETY_NO, "The node relays the log to %s %s, which must first be pointed at another node",
          doctor_noun(list), list);
  else if (list[0])
    weigh(q, SAFETY_YES, "The node relays the log to %s %s, which will fall behind during the restart",
          doctor_noun(list), list);
}

/* Another node takes over archiving if it can reach the same archive and still has the unarchived log.
 *
 * @stop (restart: safe with a note, remove: not safe): No other node can take over archiving. */
static void weigh_archive(const struct question *q) {
  const cJSON *archive = field_object(q->x->status, "archive");
  const double next_lsn = field_number(archive, "archived_lsn") + 1;
  const char *url = doctor_setting(q->x, "archive");
  const bool holds_next = field_number(q->x->status, "oldest_lsn") <= next_lsn;
  bool another = false, silent = false;
  if (!archive) return;
  EACH_NODE(n, q->d) {
    const cJSON *its = field_object(n->status, "archive");
    const char *its_url = doctor_setting(n, "archive");
    silent |= !n->status;
    if (n == q->x || !its || *field_text(its, "last_error") || (*url && *its_url && strcmp(url, its_url) != 0))
      continue;
    const double its_next = field_number(its, "archived_lsn") + 1, oldest = field_number(n->status, "oldest_lsn");
    another |= (n == q->d->leader || doctor_follows(n)) && (!holds_next || oldest <= next_lsn || oldest <= its_next);
  }
  if (another && field_is(archive, "state", "active"))
    weigh(q, SAFETY_YES, "The node writes the archive, and another node will take over that work");
  else if (!another && q->removing)
    weigh(q, silent ? SAFETY_UNKNOWN : SAFETY_NO,
          "Archiving depends on this node: no other responding node both reaches the same archive and still has the "
          "log that is not yet archived");
  else if (!another)
    weigh(q, SAFETY_YES, "Nothing is archived until the node is back");
}

static bool certificate_expired(const cJSON *status) {
  double days;
  return field_signed(field_object(status, "tls"), "days_left", &days) && days < 0;
}

/* @stop (restart: not safe, remove: no effect): The certificate of the node or of the primary has expired.
 * @stop (restart: unknown, remove: no effect): The node's log is damaged, its last configuration reload failed, or
 *   it cannot reach etcd. */
static void weigh_coming_back(const struct question *q) {
  const cJSON *one, *settings = field_list(q->x->config, "settings");
  char list[SENTENCES_BYTES] = "";
  if (certificate_expired(q->x->status) || certificate_expired(q->primary))
    weigh(q, SAFETY_NO, "After a restart, the node would be unable to reconnect, because %s certificate has expired",
          certificate_expired(q->primary) ? "the primary's" : "its");
  if (field_number(q->x->status, "damage_now") > 0 || doctor_has_problem(q->x, "log-damaged"))
    weigh(q, SAFETY_UNKNOWN,
          "The node's log is damaged, so it can start again only if another node can repair the log");
  if (*field_text(q->x->config, "reload_error"))
    weigh(q, SAFETY_UNKNOWN, "The node may fail to start, because its last configuration reload failed: %s",
          field_text(q->x->config, "reload_error"));
  if (field_false(field_object(q->x->status, "coordinator"), "reachable"))
    weigh(q, SAFETY_UNKNOWN, "The node cannot reach etcd, so it may not find the primary after a restart");
  cJSON_ArrayForEach(one, settings) {
    if (cJSON_IsObject(one) && cJSON_HasObjectItem(one, "after_restart"))
      doctor_list_add(list, field_text(one, "name"));
  }
  if (list[0]) weigh(q, SAFETY_YES, "The restart will change these settings: %s", list);
}

static void weigh_meanwhile(const struct question *q, const struct others *o) {
  const cJSON *quorum = field_object(q->primary, "quorum");
  if (!gets_log(q->entry)) return;
  if (doctor_out_of_sync(q->primary, q->x->id)) {
    weigh(q, SAFETY_YES, "The node's region is out of sync, and a restart may delay its return");
    return;
  }
  if (o->copies + o->unsure_copies == 0)
    weigh(q, SAFETY_YES, "While this node is down, new writes exist only on the primary");
  else if (field_find(quorum, "peers", "node_id", q->x->id) &&
           !could_fail_over(q, o, field_number(quorum, "promises_needed")))
    weigh(q, SAFETY_YES, "While this node is down, no failover is possible");
}

/* ---- rules for removing a follower ---- */

/* @stop (restart: no effect, remove: not safe): The node has unreplicated writes saved in `diverged/`, has commits
 *   that the primary lacks, or is a [delayed follower with a stop
 *   point](docs/operations/backup/delayed-follower.md). */
static void weigh_only_copy(const struct question *q) {
  const cJSON *s = q->x->status;
  const struct rejoin_risk risk = doctor_rejoin_risk(s, q->primary);
  const double written = field_number(s, "written_lsn"), shared = risk.shared_lsn;
  const bool same_history =
      doctor_follows(q->x) && (gets_log(q->entry) || field_number(s, "epoch") == field_number(q->primary, "epoch"));
  if (field_number(s, "diverged_files") > 0)
    weigh(q, SAFETY_NO,
          "The node's diverged/ directory has the only copy of commits that the current primary does not have");
  if (*field_text(field_object(s, "delay"), "hold"))
    weigh(q, SAFETY_NO, "This delayed follower has a stop point at %s, so someone may need its old data",
          field_text(field_object(s, "delay"), "hold"));
  else if (field_object(s, "delay"))
    weigh(
        q, SAFETY_YES,
        "The node is a delayed follower, so after its removal you can no longer use its older data to undo a mistake");
  if (same_history || written == 0) return;
  if (shared >= 0 && written > shared)
    weigh(q, SAFETY_NO, "The node has LSNs %.0f to %.0f, which the primary does not have%s", shared + 1, written,
          risk.last_lost_lsn > 0 || risk.has_erasure || risk.has_slots
              ? ""
              : ". Run 'dabbawal rejoin' first to save those commits to files");
  else if (shared < 0 || written < 0 || field_is(s, "primary_state", "refused"))
    weigh(q, SAFETY_UNKNOWN,
          "The node is not replicating, and its log may have commits that the primary does not have");
}

/* A removal is permanent, but a mode that was set at run time lasts only until the primary restarts.
 *
 * @stop (restart: no effect, remove: not safe): The primary is in `async` mode only until its next restart, and too
 *   few followers would remain for its configured mode. */
static void weigh_mode_to_come(const struct question *q, const struct others *o) {
  const char *later = field_text(field_find(q->d->leader->config, "settings", "name", "mode"), "after_restart");
  const double acks = field_number(q->primary, "acks");
  if (field_is(q->primary, "mode", "async") && *later && o->ready + o->unsure < acks)
    weigh(q, SAFETY_NO,
          "The primary is in async mode only until it restarts. In %s mode, writes will then wait for %.0f of its "
          "followers, but without this node only %.0f would keep up",
          later, acks, o->ready + o->unsure);
}

/* @stop (restart: no effect, remove: not safe): No other follower keeps up. This rule also applies in `async` mode.
 * @stop (restart: no effect, remove: not safe): Too few nodes would remain for a promotion. With automatic failover,
 *   this includes the case that all remaining followers have priority 0 (never promoted automatically).
 * @stop (restart: no effect, remove: unknown): Another node's log is damaged, so this node may have the only intact
 *   copy. */
static void weigh_those_left(const struct question *q, const struct others *o) {
  const cJSON *quorum = field_object(q->primary, "quorum");
  const bool peer = field_find(quorum, "peers", "node_id", q->x->id) != NULL;
  const bool there = gets_log(q->entry) || doctor_follows(q->x);
  const double need = field_number(quorum, "promises_needed"), need_then = need > 1 ? need - 1 : 1;
  if (there && o->copies == 0)
    weigh(q, o->unsure_copies > 0 ? SAFETY_UNKNOWN : SAFETY_NO,
          "No other follower is known to keep up, so without this node the primary would have the only copy of the "
          "newest writes");
  else if (peer && there && field_uses_regions(q->primary) && !could_fail_over(q, o, need_then))
    weigh(q, SAFETY_NO,
          "Failover would become impossible, because too few voters in regions that are in sync could vote");
  else if (peer && there && !could_fail_over(q, o, need_then))
    weigh(q, SAFETY_NO,
          "Failover would become impossible: a promotion would need votes from %.0f nodes, and only %.0f could vote",
          need_then, o->promisers);
  else if (peer && there && field_object(q->primary, "coordinator") && o->eligible == 0 && priority_of(q, q->x) != 0)
    weigh(q, SAFETY_NO, "Automatic failover would become impossible, because all other followers have priority 0");
  EACH_NODE(n, q->d) {
    if (n != q->x && (field_number(n->status, "damage_now") > 0 || doctor_has_problem(n, "log-damaged")))
      weigh(q, SAFETY_UNKNOWN,
            "The log of node %s is damaged, and the node that you want to remove may have the only intact copy",
            n->name);
  }
  if (o->ready > 0 && o->ready == acks_needed(q->primary))
    weigh(q, SAFETY_YES, "After the removal, restarting any node will block writes");
}

/* The primary refuses a removal after which the voters could not satisfy ack-regions, even if all were in sync.
 *
 * @stop (restart: no effect, remove: not safe): The node is the last voter of a region that `ack-regions` needs. */
static void weigh_regions_left(const struct question *q) {
  const cJSON *regions = field_object(q->primary, "regions"), *member = field_membership_entry(q->primary, q->x->id);
  const cJSON *region = field_find(regions, "list", "name", field_text(member, "region"));
  const double others = cJSON_GetArraySize(field_list(regions, "list")) - 1;
  if (field_uses_regions(q->primary) && field_is(member, "state", "voter") && field_number(region, "voters") == 1 &&
      others <= field_number(field_object(q->primary, "membership"), "ack_regions"))
    weigh(q, SAFETY_NO,
          "The node is the last voter of region %s, which ack-regions needs. Add a voter there or lower ack-regions "
          "first",
          field_text(member, "region"));
}

/* Appends the removal steps unless the result is "not safe". Does not change the result. */
static void add_removal_steps(const struct question *q) {
  const cJSON *peer = field_member(q->primary, q->x->id);
  if (q->answer->safety == SAFETY_NO) return;
  if (peer && field_has_record(q->primary)) {
    sentences_add(q->answer->why, "To remove the node, run 'dabbawal member remove' and then stop it");
    COMMANDS_ADD(&q->answer->commands, q->d->findings->options, "member", "remove", q->d->leader->resp,
                 field_text(peer, "address"));
  } else if (peer) {
    sentences_add(q->answer->why,
                  "To remove the node, stop it, wait until the other followers have no lag, and delete %s from --peers "
                  "on all nodes",
                  field_text(peer, "address"));
  } else if (!field_object(q->primary, "quorum")) {
    sentences_add(q->answer->why, "To remove the node, stop it, wait until the other followers have no lag, and delete "
                                  "its address from --peers on all nodes");
  } else if (q->entry) {
    sentences_add(q->answer->why, "To remove the node, stop it and then run 'dabbawal forget'");
    COMMANDS_ADD(&q->answer->commands, q->d->findings->options, "forget", q->d->leader->resp, q->x->id);
  }
}

/* @stop (restart: safe, remove: unknown): The node is disconnected from the primary and does not respond, so the
 *   doctor cannot check what data it holds.
 * @stop (restart: unknown, remove: unknown): The node is connected to the primary but does not respond, or writes
 *   would depend on another follower that is connected but does not respond. */
static void weigh_follower(const struct question *q) {
  struct others o;
  count_others(q, &o);
  weigh_writes(q, &o);
  if (!q->x->status && q->removing)
    weigh(q, SAFETY_UNKNOWN,
          "The node does not respond, and it may hold commits that no other node has. Keep its data directory if you "
          "can");
  else if (!q->x->status && !field_is(q->entry, "state", "disconnected"))
    weigh(q, SAFETY_UNKNOWN, "The node does not respond, so it is unknown what else depends on it");
  weigh_its_followers(q);
  weigh_archive(q);
  if (q->removing) {
    if (q->x->status) weigh_only_copy(q);
    weigh_those_left(q, &o);
    weigh_regions_left(q);
    weigh_mode_to_come(q, &o);
    add_removal_steps(q);
  } else {
    weigh_coming_back(q);
    weigh_meanwhile(q, &o);
  }
}

/* ---- the primary --------------------------------------------------------------------------------- */

static int mode_strictness(const cJSON *status) {
  return field_is(status, "mode", "sync") ? 2 : field_is(status, "mode", "semi-sync");
}

/* @note could_lead: The doctor suggests a switchover only to a follower whose mode is at least as strict as the
 *   primary's, that would have enough followers for its mode, and whose region is in sync. Among equal priorities,
 *   it prefers the primary's region. */
static bool could_lead(const struct question *q, const struct doctor_node *n) {
  const cJSON *entry = field_find(q->primary, "followers", "node_id", n->id);
  const cJSON *peers = field_list(field_object(n->status, "quorum"), "peers");
  return n != q->x && counts(q, entry) && keeps_up(q, entry) == SAFETY_YES && !field_true(entry, "delayed") &&
         priority_of(q, n) != 0 && *n->resp && field_number(n->status, "listen_port") > 0 && (!peers || peers->child) &&
         mode_strictness(n->status) >= mode_strictness(q->primary);
}

/* Among equal priorities, the primary should stay in its region. */
static double rank_of(const struct question *q, const struct doctor_node *n) {
  const char *region = doctor_region_of(q->primary, n->id);
  return 2 * priority_of(q, n) + (*region && field_is(q->primary, "region", region));
}

/* With a coordinator, SIGTERM also triggers a switchover, but the doctor cannot tell whether that would succeed.
 *
 * @stop (restart: not safe, remove: not safe): The node is the primary. Switch over to another node first. */
static void weigh_primary(const struct question *q) {
  const struct doctor_node *successor = NULL;
  const char *options = q->d->findings->options;
  struct others o;
  count_others(q, &o);
  EACH_NODE(n, q->d) {
    if (could_lead(q, n) && (!successor || rank_of(q, n) > rank_of(q, successor))) successor = n;
  }
  weigh(q, SAFETY_NO, "The node is the primary, so writes would fail until %sanother node has taken over",
        q->removing ? "" : "it is back or ");
  if (!successor) {
    weigh(q, SAFETY_NO,
          "No follower is ready to take over. A follower must respond, keep up, %s, and use a --mode at least as "
          "strict as the primary's",
          field_uses_regions(q->primary) ? "be a voter in a region that is in sync"
          : field_has_record(q->primary) ? "be a voter"
                                         : "have --listen and --peers");
  } else if (o.possible.regions < regions_needed(q->primary)) {
    weigh(q, SAFETY_NO,
          "A switchover would not help, because without this node too few regions would have a voter that keeps up, so "
          "%s",
          after_region_loss(q->primary));
  } else if (o.ready + o.unsure - 1 < acks_needed(q->primary) ||
             o.ready + o.unsure - 1 < acks_needed(successor->status)) {
    weigh(q, SAFETY_NO,
          "A switchover would not help, because without this node the new primary would have too few followers to "
          "acknowledge writes");
  } else {
    weigh(q, SAFETY_NO, "Switch over to node %s first, then check again", successor->name);
    COMMANDS_ADD(&q->answer->commands, options, "switchover", q->x->resp, successor->resp);
    if (q->answer->commands.count)
      COMMANDS_ADD(&q->answer->commands, options, "doctor", successor->resp, q->removing ? "--remove" : "--restart",
                   doctor_node_argument(q->d, q->x));
  }
}

/* ---- the cluster as a whole ---------------------------------------------------------------------- */

/* @stop (restart: not safe, remove: not safe): The cluster has no primary, so a promotion may need the node's
 *   promise (vote) or its log. */
static void weigh_without_leader(const struct question *q) {
  if (q->d->leaders)
    weigh(q, SAFETY_UNKNOWN, "More than one node acts as the primary");
  else if (!q->x->status || doctor_find_connected_follower(q->d))
    weigh(q, SAFETY_UNKNOWN, "No primary responds, and only the primary knows which followers writes wait for");
  else if (!q->removing && doctor_has_problem(q->x, "log-stopped"))
    weigh(q, SAFETY_UNKNOWN, "The node needs a restart to recover, but fix its disk first or it may fail to start");
  else
    weigh(q, SAFETY_NO, "The cluster has no primary, and promoting one may need this node's vote or its log");
}

static bool changes_primary(const struct diagnosis *d) {
  const double epoch = field_number(d->leader->status, "epoch");
  const cJSON *coordinator = field_object(d->leader->status, "coordinator");
  EACH_NODE(n, d) {
    if (field_number(n->status, "promised_epoch") > epoch || field_number(n->status, "epoch") > epoch) return true;
  }
  return coordinator && !field_is(coordinator, "state", "kept") &&
         !(field_is(coordinator, "state", "leading") && field_true(coordinator, "reachable"));
}

/* @stop (restart: unknown, remove: unknown): The primary does not respond, is about to be replaced, or runs a
 *   release that does not report how many followers its writes wait for.
 * @stop (restart: unknown, remove: unknown): A [membership change](docs/operations/members.md) is pending. */
static void answer(const struct diagnosis *d, const struct doctor_node *x, bool removing, struct stop_answer *out) {
  const cJSON *primary = d->leader ? d->leader->status : NULL;
  const struct question q = {d, x, primary, field_find(primary, "followers", "node_id", x->id), removing, out};
  if (!*x->id)
    weigh(&q, SAFETY_UNKNOWN,
          "The node at this address cannot be identified, because no responding node knows the address. Use the node "
          "id instead");
  else if (d->duplicate_id)
    weigh(&q, SAFETY_UNKNOWN, "Two nodes have the same node id, so the doctor cannot tell them apart");
  else if (!d->leader)
    weigh_without_leader(&q);
  else if (x == d->leader)
    weigh_primary(&q);
  else if (changes_primary(d))
    weigh(&q, SAFETY_UNKNOWN,
          "The primary may be about to change: a node knows of a newer epoch, or etcd has not confirmed the current "
          "primary");
  else if (field_true(field_object(primary, "membership"), "pending"))
    weigh(&q, SAFETY_UNKNOWN, "A membership change is pending, and it may need this node in order to commit");
  else
    weigh_follower(&q);
}

void doctor_check_stops(struct diagnosis *d) {
  for (struct doctor_node *n = d->node; n < d->node + d->count; n++) {
    answer(d, n, false, &n->restart);
    answer(d, n, true, &n->remove);
  }
}
