/* See erasure_check.h. */
#include "replication/archive/erasure_check.h"

#include <inttypes.h>
#include <stdio.h>

#include "engine/core/access.h"
#include "engine/erasure/lost.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/role/history.h"
#include "engine/role/quorum.h"
#include "engine/role/withhold.h"
#include "replication/archive/log/archiver_run.h"
#include "replication/archive/log/loss_record.h"
#include "wal/base/hash.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define FIRST_ANSWER_NS (3 * NS_PER_S)
#define OPENING_SEARCH_NS (60 * NS_PER_S)
#define RETRY_NS NS_PER_S
#define REPAIR_POLL_NS (10 * NS_PER_S)    /* between the looks of a node that serves despite an earlier failure */
#define PRIMARY_SEARCH_NS (10 * NS_PER_S) /* ample for the primary to act on an archive that has come back */
#define POLL_NS (200 * NS_PER_MS)

#define APPLYING                                                                                                       \
  "it runs on older data, and lacks an erasure that its archive has. A primary with that archive applies it again; "   \
  "if that takes long, see the primary's log"
#define DISPUTED "it lacks an erasure. An operator must decide; see the primary's log"

/* ---- acting on the result -------------------------------------------------------------------------- */

static uint64_t current_epoch(dw_engine *e) {
  struct epoch_record last;
  return engine_last_epochs(e, &last, 1) ? last.epoch : 0;
}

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
               "erasures/%s. If a node of this cluster has it, move the others' data directories aside, and let them "
               "follow that node. To apply all such erasures that remain, run 'dabbawal declare-copy HOST:PORT' on the "
               "running primary",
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
  if (has_new) c->asked_epoch = current_epoch(c->engine);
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
  const bool has_just_opened = c->checks_opening && epoch_term(c->opened_epoch) == epoch_term(current_epoch(e));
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
  if (is_primary && !c->first_epoch) c->first_epoch = current_epoch(c->engine);
  return (struct node_start){.opened_epoch = c->opened_epoch,
                             .first_epoch = c->first_epoch,
                             .is_follower = !is_primary,
                             .is_copy = is_copy && !is_primary,
                             .may_lack_erasure = withhold_may_lack_erasure(c->engine),
                             .is_cold = c->is_cold && (is_primary || is_promoting),
                             .has_served = c->has_served,
                             .disputed = &c->asked};
}

/* Returns the time until the next attempt, or 0 if none is needed. */
static uint64_t act(struct erasure_check *c, bool has_searched) {
  dw_engine *e = c->engine;
  struct lost_at_start lost = {0};
  const bool is_promoting = c->is_promoting;
  const struct node_start start = describe_start(c, is_promoting);
  const bool is_primary = !start.is_follower;
  uint64_t again_ns = 0;
  if (withhold_check_role(e)) c->missing.len = 0;
  const bool may_hide_dispute = c->is_incomplete && erasure_set_count(&c->asked); /* its record may be damaged */
  if (lost_erasures_at_start(e, &c->missing, start, &lost) || (may_hide_dispute && !lost_count(&lost))) {
    again_ns = RETRY_NS;
  } else if (lost.suspicious[0] && !start.may_lack_erasure) {
    suspect_rollback(c, &lost);
    again_ns = 1;
  } else if (!lost_count(&lost) && (c->missing.len || c->has_found_erasure) && withhold_is_suspended(e) &&
             may_be_unapplied(c)) {
    again_ns = POLL_NS;
  } else if (is_primary) {
    again_ns = act_as_primary(c, &lost) ? 0 : RETRY_NS;
    /* An archive that has never shown an erasure may not be the one that the former upstream node has searched. */
    if (!again_ns && has_found_all(c) && c->has_found_erasure && !lost.beyond_log && !lost.doubtful[0])
      withhold_end_upstream(e);
  } else if (lost.by_copy) { /* unless it is a copy, any later erasure ends this too, because it trims the log */
    if (!awaits_operator(c, &lost, start.is_copy)) suspend_for_erasure(c, APPLYING, false);
    again_ns = RETRY_NS;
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

/* ---- the thread ------------------------------------------------------------------------------------ */

static void set_phase(struct erasure_check *c, enum erasure_check_phase phase) {
  pthread_mutex_lock(&c->mu);
  c->phase = phase;
  if (phase == CHECK_ASKING) c->asked_ns = env_mono_ns(engine_env(c->engine));
  pthread_cond_broadcast(&c->changed);
  pthread_mutex_unlock(&c->mu);
}

static void note_if_serving(struct erasure_check *c) {
  if (!c->is_opening && !withhold_is_suspended(c->engine)) c->has_served = true;
}

static bool is_new_archive(dw_engine *e) {
  bool is_known = true;
  return engine_archive_met(e, &is_known) == DW_OK && !is_known;
}

static bool may_be_copy(struct erasure_check *c) {
  dw_engine *e = c->engine;
  return c->is_candidate || history_unverified(e) || withhold_is_inherited(e) || withhold_is_unchecked(e);
}

/* An archive that has lost objects may have lost erasures, which matters only after a rollback. */
static bool minds_loss(struct erasure_check *c) {
  return c->is_incomplete || may_be_copy(c);
}

/* Only the operator knows when a directory that is being copied back is complete. */
static int record_if_replaced(struct erasure_check *c, const struct hash128 *cluster) {
  const int rc = c->bucket->has_new_marker && c->has_used_archive
                     ? loss_record_write(c->bucket, cluster, env_wall_ns(engine_env(c->engine)),
                                         "the archive was missing, and has been copied back or initialized again")
                     : DW_OK;
  if (rc == DW_OK) c->bucket->has_new_marker = false;
  return rc;
}

/* A restart must not forget that the marker was missing until the archive has the loss record. A failure to save that
 * is tried again after the next search. */
static void remember_marker(struct erasure_check *c) {
  const bool minds = minds_loss(c);
  const struct marker_absence absence = minds ? c->bucket->marker_absence : (struct marker_absence){0};
  if (!minds) c->bucket->has_new_marker = false; /* it must not count against a later declaration */
  if (c->bucket->has_new_marker || memcmp(&absence, &c->saved_absence, sizeof absence) == 0) return;
  if (loss_save_marker_absence(c->engine, absence) == DW_OK) c->saved_absence = absence;
}

/* The loss records are read last, because a node writes one before it puts the marker or its log back. That node may
 * belong to another cluster. */
static int find_loss(struct erasure_check *c, const struct hash128 *cluster, struct dw_message *why) {
  dw_engine *e = c->engine;
  struct loss_name record = {0};
  bool lacks_marker = false;
  if (!minds_loss(c)) return DW_OK;
  int rc = loss_marker_missing(c->bucket, &lacks_marker);
  if (rc == DW_OK && lacks_marker && is_new_archive(e)) return archiver_initialize(e, c->bucket);
  if (rc == DW_OK) rc = record_if_replaced(c, cluster);
  if (rc == DW_OK && !lacks_marker) rc = loss_record_if_emptied(e, c->bucket, cluster);
  if (rc == DW_OK && !lacks_marker) rc = loss_record_find_any(c->bucket, &record);
  if (rc == DW_OK && (lacks_marker || record.text[0]))
    snprintf(why->text, sizeof why->text,
             "the archive has lost objects, and may have lost erasures. Put them back if you can. Then delete %s from "
             "the archive",
             lacks_marker ? "every CLUSTER.loss" : record.text);
  return rc;
}

static uint64_t hash_of(const struct buf *names) {
  return names->len ? hash64(names->data, names->len) : 0;
}

static bool has_other_records(struct erasure_check *c) {
  const struct hash128 cluster = engine_cluster_id(c->engine);
  struct buf names = {0};
  const bool differs = archive_erasures_list(c->bucket, &cluster, &names) == DW_OK && hash_of(&names) != c->names_hash;
  buf_free(&names);
  return differs;
}

/* A failure keeps what the last search has found. */
static int search(struct erasure_check *c) {
  const struct hash128 cluster = engine_cluster_id(c->engine);
  const uint64_t declared_epoch = history_declared_epoch(c->engine);
  struct buf names = {0}, found = {0};
  struct dw_message loss = {0}, unreadable = {0};
  set_phase(c, CHECK_ASKING);
  int rc = archive_erasures_find(c->bucket, &cluster, &(struct hash128){{0}});
  /* The archiver would initialize a new archive only after the node has opened. */
  if (rc && rc != DW_NOT_FOUND && is_new_archive(c->engine)) rc = archiver_initialize(c->engine, c->bucket);
  if (rc && rc != DW_NOT_FOUND) return rc;
  set_phase(c, CHECK_READING);
  rc = find_loss(c, &cluster, &loss);
  if (rc == DW_OK) rc = archive_erasures_list(c->bucket, &cluster, &names);
  if (rc == DW_OK) rc = missing_erasures_read(c->engine, c->bucket, &names, &found, &unreadable);
  if (rc == DW_OK) c->names_hash = hash_of(&names);
  buf_free(&names);
  buf_free(rc ? &found : &c->missing);
  if (rc) return rc;
  if (unreadable.text[0] && !c->is_incomplete)
    engine_log(c->engine, DW_LOG_WARN,
               "cannot read an archived erasure that this node lacks, so its keys may be back: %s", unreadable.text);
  if (loss.text[0] && !c->is_incomplete) engine_log(c->engine, DW_LOG_WARN, "%s", loss.text);
  c->is_incomplete = unreadable.text[0] || loss.text[0];
  c->missing = found;
  c->declared_epoch = declared_epoch;
  return DW_OK;
}

/* The operator may delete a disputed record, repair a damaged one, acknowledge a loss, or bring records back. */
static bool is_search_due(struct erasure_check *c, uint64_t request) {
  if (c->searched < request || erasure_set_count(&c->asked) || c->is_incomplete) return true;
  return c->watches && has_other_records(c);
}

/* Returns false if the thread must end. */
static bool await_work(struct erasure_check *c, uint64_t again_ns) {
  if (again_ns) return service_sleep(&c->thread, again_ns);
  const uint64_t poll_ns = withhold_is_suspended(c->engine) ? RETRY_NS : REPAIR_POLL_NS;
  return service_wait(&c->thread,
                      c->is_incomplete || c->watches ? env_mono_ns(engine_env(c->engine)) + poll_ns : UINT64_MAX);
}

static void run(void *arg) {
  struct erasure_check *c = arg;
  struct env *env = engine_env(c->engine);
  uint64_t again_ns;
  do {
    const bool was_unverified = history_unverified(c->engine);
    const uint64_t began_ns = env_mono_ns(env);
    pthread_mutex_lock(&c->mu);
    const uint64_t request = c->requested;
    pthread_mutex_unlock(&c->mu);
    if (is_search_due(c, request)) {
      note_if_serving(c);
      c->watches |= may_be_copy(c) || history_runs_on_copy(c->engine);
      if (search(c) == DW_OK) c->searched = request;
    }
    remember_marker(c);
    if (c->searched < request || c->is_incomplete || env_mono_ns(env) - began_ns >= FIRST_ANSWER_NS)
      c->was_unverified |= was_unverified;
    set_phase(c, CHECK_ACTING);
    again_ns = act(c, c->searched == request);
    if (c->searched < request) again_ns = RETRY_NS;
    pthread_mutex_lock(&c->mu);
    c->phase = CHECK_IDLE;
    c->tried = request;
    c->has_failed = c->searched < request || c->is_incomplete || (again_ns && c->missing.len);
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->mu);
  } while (await_work(c, again_ns));
}

/* ---- requests -------------------------------------------------------------------------------------- */

/* Returns 0 on a follower. The first term counts as 1. */
static uint64_t own_term(dw_engine *e) {
  return engine_is_primary(e) ? epoch_term(current_epoch(e)) + 1 : 0;
}

/* The caller holds mu. */
static void request_if_due(struct erasure_check *c, bool is_due) {
  const uint64_t gap_epoch = history_gap_epoch(c->engine);
  /* An empty node learns that its source is a copy before it has any data to judge. */
  const bool is_unverified = history_unverified(c->engine) && current_epoch(c->engine);
  const uint64_t term = own_term(c->engine);
  if (is_due || gap_epoch != c->gap_epoch || (term && term != c->term) || (is_unverified && !c->is_unverified)) {
    c->requested++;
    service_wake(&c->thread);
  }
  c->gap_epoch = gap_epoch;
  c->term = term;
  c->is_unverified = is_unverified;
}

/* Waits for the requested search, which may take `reading_ns` if the archive answers in time. An archive that hangs
 * must not keep a cluster from having a primary. */
static void await_search(struct erasure_check *c, bool is_due, uint64_t reading_ns, bool is_copy) {
  struct env *env = engine_env(c->engine);
  note_if_serving(c); /* the thread may be stuck in a search until the keys are suspended */
  pthread_mutex_lock(&c->mu);
  request_if_due(c, is_due);
  const uint64_t request = c->requested, began_ns = c->phase == CHECK_ASKING ? c->asked_ns : env_mono_ns(env);
  while (c->tried < request) {
    const uint64_t until_ns = c->phase == CHECK_ACTING && c->is_opening
                                  ? UINT64_MAX
                                  : began_ns + (c->phase == CHECK_READING ? reading_ns : FIRST_ANSWER_NS);
    if (env_mono_ns(env) >= until_ns) break;
    env_cond_wait(env, &c->changed, &c->mu, until_ns);
  }
  if (is_copy && (c->tried < request || c->has_failed)) {
    withhold_await_archive(c->engine);
    service_wake(&c->thread);
  }
  pthread_mutex_unlock(&c->mu);
}

void erasure_check_init(struct erasure_check *c, dw_engine *e, struct bucket *bucket) {
  *c = (struct erasure_check){.engine = e, .bucket = bucket, .is_opening = true};
  if (bucket) bucket->marker_absence = c->saved_absence = loss_load_marker_absence(e);
  c->has_used_archive = bucket && !is_new_archive(e);
  const uint64_t opened_epoch = erasures_opened_epoch(e); /* an election may have ended since then */
  if (own_term(e) == epoch_term(opened_epoch) + 1) {
    c->opened_epoch = c->first_epoch = opened_epoch;
    c->term = epoch_term(opened_epoch) + 1;
  }
  c->is_cold = !c->opened_epoch; /* for a promotion that has begun before this service */
  c->has_found_erasure = c->has_used_archive && withhold_has_lacked(e) && withhold_may_lack_erasure(e);
  c->checks_opening = c->opened_epoch && engine_epochs(e, NULL, 0) > 1;
  service_init(&c->thread, engine_env(e));
  pthread_mutex_init(&c->mu, NULL);
  pthread_cond_init(&c->changed, NULL);
}

int erasure_check_start(struct erasure_check *c) {
  dw_engine *e = c->engine;
  const bool is_unverified = history_unverified(e); /* first, because a promotion replaces this mark with the next */
  /* The disk may have had no room for the file. */
  const bool has_opened_copy = c->opened_epoch && history_last_copy(e).epoch == c->opened_epoch;
  const bool is_unchecked = has_opened_copy || withhold_is_unchecked(e);
  if (is_unchecked && is_new_archive(e))
    engine_log(e, DW_LOG_WARN,
               "this node runs on older data, and has never used this archive. Erased keys may be back, "
               "unless this is the archive that its cluster has used");
  pthread_mutex_lock(&c->mu);
  request_if_due(c, c->checks_opening || is_unchecked); /* first, or the thread would find nothing to do, and resume */
  pthread_mutex_unlock(&c->mu);
  const int rc = service_start(&c->thread, run, c, "dw-erasures");
  if (rc == DW_OK) await_search(c, false, OPENING_SEARCH_NS, is_unverified || is_unchecked);
  c->is_opening = false;
  withhold_refuse_followers(e, false);
  return rc;
}

void erasure_check_poll(struct erasure_check *c) {
  pthread_mutex_lock(&c->mu);
  request_if_due(c, false);
  pthread_mutex_unlock(&c->mu);
  /* A promotion that has begun before this service does not report its end. */
  if (engine_is_primary(c->engine) && withhold_is_suspended(c->engine)) service_wake(&c->thread);
}

void erasure_check_running_copy(struct erasure_check *c) {
  await_search(c, true, FIRST_ANSWER_NS, true);
}

void erasure_check_before_promotion(struct erasure_check *c, dw_history_gap gap) {
  c->is_cold = !history_has_had_primary(c->engine);
  c->is_promoting = true;
  c->is_candidate = gap == DW_GAP_COPY;
  await_search(c, gap == DW_GAP_COPY || c->is_cold, FIRST_ANSWER_NS, gap == DW_GAP_COPY);
}

void erasure_check_after_promotion(struct erasure_check *c) {
  pthread_mutex_lock(&c->mu);
  if (c->is_candidate) { /* this gap and this term have had their search */
    c->gap_epoch = history_gap_epoch(c->engine);
    c->term = own_term(c->engine);
  }
  c->is_candidate = c->is_promoting = false;
  request_if_due(c, withhold_is_suspended(c->engine)); /* its upstream node may have found a newer erasure */
  pthread_mutex_unlock(&c->mu);
  service_wake(&c->thread);
}

void erasure_check_stop(struct erasure_check *c) {
  if (c->bucket) bucket_cancel(c->bucket);
  service_stop(&c->thread);
  pthread_mutex_lock(&c->mu);
  c->tried = UINT64_MAX; /* a promotion must not wait for the thread any more */
  pthread_cond_broadcast(&c->changed);
  pthread_mutex_unlock(&c->mu);
}

void erasure_check_free(struct erasure_check *c) {
  service_destroy(&c->thread);
  bucket_close(c->bucket);
  buf_free(&c->missing);
  buf_free(&c->asked.bytes);
  buf_free(&c->skipped.bytes);
  pthread_cond_destroy(&c->changed);
  pthread_mutex_destroy(&c->mu);
}
