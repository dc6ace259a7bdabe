/* See erasure_action.h. */
#include "replication/archive/erasure_action.h"

#include <inttypes.h>
#include <stdio.h>

#include "engine/core/access.h"
#include "engine/erasure/lost.h"
#include "engine/role/history.h"
#include "engine/role/quorum.h"
#include "engine/role/withhold.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

#define PRIMARY_SEARCH_NS (10 * NS_PER_S) /* ample for the primary to act on an archive that has come back */
#define POLL_NS (200 * NS_PER_MS)

#define APPLYING                                                                                                       \
  "it runs on older data, and lacks an erasure that its archive has. A primary with that archive applies it again; "   \
  "if that takes long, see the primary's log"
#define DISPUTED "it lacks an erasure. An operator must decide; see the primary's log"

static size_t lost_count(const struct lost_at_start *lost) {
  return erasure_set_count(&lost->repair.set);
}

/* New commits would keep a former primary from simply following its successor. */
static bool leave_to_successor(dw_engine *e, const struct lost_at_start *lost) {
  char why[400];
  if (!lost->by_successor[0] || !engine_clustered(e)) return false;
  snprintf(why, sizeof why,
           "it lacks an erasure that its archive has. Let it follow the newer primary. If that one was rolled back "
           "too, stop this node and promote another, or restore the cluster from the archive. If a copy of this "
           "cluster has used the archive, delete the object erasures/%s there instead, and restart this node",
           lost->by_successor);
  withhold_begin(e, lost->last_lsn, why);
  return true;
}

/* Applying the erasure of a copy that shares the archive would delete live data, so only an operator can decide. */
static bool leave_to_operator(dw_engine *e, const struct lost_at_start *lost) {
  char why[400];
  if (!lost->doubtful[0]) return false;
  if (leave_to_successor(e, lost)) return true;
  snprintf(
      why, sizeof why,
      "it lacks an erasure that its archive has, and cannot tell why. (1) If another primary has replaced it, "
      "rejoin it. (2) If its disk was rolled back, stop it, run 'dabbawal declare-copy DIR' and start it. (3) If a "
      "copy of this cluster has used the archive, delete the object erasures/%s there, and restart this node",
      lost->doubtful);
  withhold_begin(e, lost->last_lsn, why);
  return true;
}

/* A primary that was promoted, or has served for long, is no former primary, and withholding would be an outage. */
static void log_unapplied(dw_engine *e, const struct lost_at_start *lost) {
  if (lost->doubtful[0] || lost->by_failover[0])
    engine_log(e, DW_LOG_ERROR,
               "the archive has the erasure %s, which this cluster lacks and does not apply, because a failover has "
               "lost it or a copy of this cluster has stored it. If it is this cluster's own, erase its keys again",
               lost->doubtful[0] ? lost->doubtful : lost->by_failover);
  if (lost->beyond_log)
    engine_log(e, DW_LOG_ERROR,
               "an earlier start has lost %zu erasures of linked clusters. If the links do not bring them again, erase "
               "the keys again; 'dabbawal doctor --compliance' lists the erasures",
               lost->beyond_log);
}

static void suspend_for_erasure(struct erasure_check *c, const char *why, bool refuses_checkpoints) {
  c->has_found_erasure = true;
  withhold_refuse_checkpoints(c->engine, refuses_checkpoints);
  withhold_suspend(c->engine, why);
}

static void log_question(struct erasure_check *c, const struct erasure *r) {
  const struct rfc3339_text requested = rfc3339_format(r->requested_ms * NS_PER_MS);
  char id[DW_ERASURE_ID_BYTES];
  hash128_hex(&r->id, id);
  if (erasure_set_find(&c->skipped, &r->id))
    engine_log(c->engine, DW_LOG_ERROR,
               "this node lacks an archived erasure that was requested at %s, and its log does not show which of its "
               "keys were written since. If a copy for tests has stored it, delete the object erasures/%s. Otherwise "
               "stop the clients, run 'dabbawal declare-copy HOST:PORT' on this node to keep all of those keys, and "
               "erase them again",
               requested.text, id);
  else
    engine_log(c->engine, DW_LOG_ERROR,
               "this node lacks an archived erasure that another copy of the cluster may have stored. It was requested "
               "at %s. If a copy for tests has stored it, give that copy its own --archive, and delete the object "
               "erasures/%s. If a node of this cluster has it, promote that node with --force while the others run, "
               "rejoin them, and replay their diverged writes. To apply all such erasures that remain, run 'dabbawal "
               "declare-copy HOST:PORT' on the running primary",
               requested.text, id);
}

/* Logs the erasures that the operator has not seen yet. Returns true if there are any. */
static bool ask_operator(struct erasure_check *c, const struct erasure_set *set) {
  struct erasure_set all = {0};
  bool has_new = false;
  for (size_t i = 0; i < erasure_set_count(set); i++) {
    const struct erasure *r = erasure_set_at(set, i);
    if (erasure_set_add(&all, r) == DW_OK && erasure_set_find(&c->asked, &r->id)) continue;
    has_new = true;
    log_question(c, r);
  }
  buf_free(&c->asked.bytes);
  erasure_set_sort_by_id(&all);
  c->asked = all;
  if (has_new) c->asked_epoch = history_last_epoch(c->engine);
  return has_new;
}

/* This is a new question, so an earlier declaration does not answer it. */
static void ask_about_skipped(struct erasure_check *c, const struct erasure_set *skipped) {
  (void)buf_append(&c->skipped.bytes, skipped->bytes.data, skipped->bytes.len);
  erasure_set_sort_by_id(&c->skipped);
  buf_free(&c->asked.bytes);
  suspend_for_erasure(c, DISPUTED, true);
  ask_operator(c, skipped);
}

/* Returns false if it must be tried again. */
static bool apply(struct erasure_check *c, struct lost_at_start *lost) {
  dw_engine *e = c->engine;
  struct erasure_repair_result result = {0};
  suspend_for_erasure(c, APPLYING, !c->has_logged_failure); /* the commit may need a new follower */
  const int rc = erasures_apply_lost(e, &lost->repair, &c->skipped, &result);
  const struct dw_message why = dw_error_keep();
  const bool has_skipped = rc == DW_OK && erasure_set_count(&result.skipped);
  if (rc == DW_OK && result.applied)
    engine_log(e, DW_LOG_WARN,
               "this node was started from older data, so it has applied %zu erasures from its archive again. %" PRIu64
               " of their keys stay, because they may have been written since",
               result.applied, result.kept);
  if (rc && rc != DW_CLOSED && !c->has_logged_failure)
    engine_log(e, DW_LOG_ERROR, "cannot apply the archive's erasures again; will retry: %s", why.text);
  c->has_logged_failure = rc != DW_OK;
  if (has_skipped)
    ask_about_skipped(c, &result.skipped);
  else
    withhold_refuse_checkpoints(e, false);
  buf_free(&result.skipped.bytes);
  if (rc || has_skipped) return false;
  withhold_end_upstream(e);
  return true;
}

/* Applying another copy's erasure would delete live keys, and skipping the cluster's own would serve erased ones. A
 * declaration confirms only the erasures that were named before it, and that a search has still found after it. */
static bool awaits_operator(struct erasure_check *c, const struct lost_at_start *lost, bool is_follower_copy) {
  dw_engine *e = c->engine;
  if (!lost_count(lost) || (!lost->is_disputed && !erasure_set_count(&c->asked))) return false;
  const bool has_new = ask_operator(c, &lost->repair.set);
  if (!has_new && engine_is_primary(e) && c->declared_epoch > c->asked_epoch) return false;
  suspend_for_erasure(c, DISPUTED, !is_follower_copy); /* a copy may need other nodes for its election */
  return true;
}

/* The suspension outlasts restarts and failovers, and makes each primary dispute the erasure. */
static void suspect_rollback(struct erasure_check *c, const struct lost_at_start *lost) {
  c->has_found_erasure = true;
  withhold_suspect_rollback(c->engine);
  engine_log(c->engine, DW_LOG_WARN, "this node lacks the archived erasure %s, so it may have been rolled back",
             lost->suspicious);
}

/* Returns true if nothing is left to do. */
static bool act_as_primary(struct erasure_check *c, struct lost_at_start *lost) {
  dw_engine *e = c->engine;
  const bool has_not_served = c->is_opening || (c->checks_opening && withhold_is_suspended(e));
  const bool applies = lost_count(lost) && (lost->by_copy || has_not_served || c->has_logged_failure);
  const bool has_just_opened = c->checks_opening && epoch_term(c->opened_epoch) == epoch_term(history_last_epoch(e));
  if (has_just_opened && (leave_to_operator(e, lost) || ((applies || lost->beyond_log) && leave_to_successor(e, lost))))
    return true;
  if (awaits_operator(c, lost, false) || (applies && !apply(c, lost))) return false;
  log_unapplied(e, lost);
  return true;
}

/* An erasure that has arrived in the log no longer counts as lost, but reads see it only once it is applied. */
static bool may_be_unapplied(struct erasure_check *c) {
  struct engine_positions now;
  engine_positions(c->engine, &now);
  if (!c->resume_lsn || c->resume_lsn > now.tail.lsn) c->resume_lsn = now.tail.lsn;
  return now.applied.lsn < c->resume_lsn;
}

/* A search that was requested during the last one may find more. */
static bool has_found_all(struct erasure_check *c) {
  pthread_mutex_lock(&c->mu);
  const bool is_current = c->searched == c->requested;
  pthread_mutex_unlock(&c->mu);
  return is_current && !c->is_incomplete;
}

/* A promotion clears the marks of a copy only after it has logged its epoch, so they are read before the role. */
static struct node_start describe_start(struct erasure_check *c, bool is_promoting) {
  const bool is_copy = c->is_candidate || history_unverified(c->engine);
  const bool is_primary = engine_is_primary(c->engine);
  if (is_primary && !c->first_epoch) c->first_epoch = history_last_epoch(c->engine);
  return (struct node_start){.opened_epoch = c->opened_epoch,
                             .first_epoch = c->first_epoch,
                             .is_follower = !is_primary,
                             .is_copy = is_copy && !is_primary,
                             .may_lack_erasure = withhold_may_lack_erasure(c->engine),
                             .is_cold = c->is_cold && (is_primary || is_promoting),
                             .has_served = c->has_served,
                             .disputed = &c->asked};
}

uint64_t erasure_check_act(struct erasure_check *c, bool has_searched) {
  dw_engine *e = c->engine;
  struct lost_at_start lost = {0};
  const bool is_promoting = c->is_promoting;
  const struct node_start start = describe_start(c, is_promoting);
  const bool is_primary = !start.is_follower;
  uint64_t again_ns = 0;
  if (withhold_check_role(e)) c->missing.len = 0;
  const bool may_hide_dispute = c->is_incomplete && erasure_set_count(&c->asked); /* its record may be damaged */
  if (lost_erasures_at_start(e, &c->missing, start, &lost) || (may_hide_dispute && !lost_count(&lost))) {
    again_ns = ERASURE_RETRY_NS;
  } else if (lost.suspicious[0] && !start.may_lack_erasure) {
    suspect_rollback(c, &lost);
    again_ns = 1;
  } else if (!lost_count(&lost) && (c->missing.len || c->has_found_erasure) && withhold_is_suspended(e) &&
             may_be_unapplied(c)) {
    again_ns = POLL_NS;
  } else if (is_primary) {
    again_ns = act_as_primary(c, &lost) ? 0 : ERASURE_RETRY_NS;
    /* An archive that has never shown an erasure may not be the one that the former upstream node has searched. */
    if (!again_ns && has_found_all(c) && c->has_found_erasure && !lost.beyond_log && !lost.doubtful[0])
      withhold_end_upstream(e);
  } else if (lost.by_copy) { /* unless it is a copy, any later erasure ends this too, because it trims the log */
    if (!awaits_operator(c, &lost, start.is_copy)) suspend_for_erasure(c, APPLYING, false);
    again_ns = ERASURE_RETRY_NS;
  } else if (lost.doubtful[0] && c->was_unverified && has_found_all(c)) {
    /* This copy has caught up with a primary that may be an undeclared copy, and that needs time to find that out. */
    (void)history_suspect_for(e, PRIMARY_SEARCH_NS); /* the mark holds even without its file */
    c->was_unverified = false;
    again_ns = 1;
  }
  if (lost_count(&lost) || !again_ns) c->resume_lsn = 0;
  erasure_repair_free(&lost.repair);
  if (again_ns) return again_ns;
  if (has_found_all(c)) c->checks_opening = c->was_unverified = false;
  if (has_found_all(c) && is_primary) c->is_cold = false;
  buf_free(&c->asked.bytes);
  buf_free(&c->skipped.bytes);
  if (is_primary || !is_promoting) buf_free(&c->missing); /* a new primary decides again */
  /* A search that has succeeded must not suspend the keys only because another one is due. */
  const bool is_complete = has_found_all(c);
  if (is_complete || !has_searched || c->is_incomplete || withhold_is_suspended(e)) withhold_resume(e, is_complete);
  if (!withhold_is_suspended(e)) c->has_found_erasure = false;
  return 0;
}
