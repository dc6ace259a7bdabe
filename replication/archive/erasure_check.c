/* See erasure_check.h. */
#include "replication/archive/erasure_check.h"

#include <stdio.h>

#include "engine/core/access.h"
#include "engine/erasure/lost.h"
#include "engine/maintenance/archive_hooks.h"
#include "engine/role/history.h"
#include "engine/role/quorum.h"
#include "engine/role/withhold.h"
#include "replication/archive/erasure_action.h"
#include "replication/archive/log/archiver_run.h"
#include "replication/archive/log/loss_record.h"
#include "wal/base/hash.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define NO_TERM UINT64_MAX
#define FIRST_ANSWER_NS (3 * NS_PER_S)
#define OPENING_SEARCH_NS (60 * NS_PER_S)
#define REPAIR_POLL_NS (10 * NS_PER_S) /* between the looks of a node that serves despite an earlier failure */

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
  const uint64_t poll_ns = withhold_is_suspended(c->engine) ? ERASURE_RETRY_NS : REPAIR_POLL_NS;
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
    again_ns = erasure_check_act(c, c->searched == request);
    if (c->searched < request) again_ns = ERASURE_RETRY_NS;
    engine_archive_keep_log(c->engine, c->watches && again_ns); /* a repair needs the writes since the start */
    pthread_mutex_lock(&c->mu);
    c->phase = CHECK_IDLE;
    c->tried = request;
    c->has_failed = c->searched < request || c->is_incomplete || (again_ns && c->missing.len);
    pthread_cond_broadcast(&c->changed);
    pthread_mutex_unlock(&c->mu);
  } while (await_work(c, again_ns));
}

/* ---- requests -------------------------------------------------------------------------------------- */

/* Returns NO_TERM on a follower. */
static uint64_t own_term(dw_engine *e) {
  return engine_is_primary(e) ? epoch_term(history_last_epoch(e)) : NO_TERM;
}

/* The caller holds mu. */
static void request_if_due(struct erasure_check *c, bool is_due) {
  const uint64_t gap_epoch = history_gap_epoch(c->engine);
  /* An empty node learns that its source is a copy before it has any data to judge. */
  const bool is_unverified = history_unverified(c->engine) && history_last_epoch(c->engine);
  const uint64_t term = own_term(c->engine);
  if (is_due || gap_epoch != c->gap_epoch || (term != NO_TERM && term != c->term) ||
      (is_unverified && !c->is_unverified)) {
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
  *c = (struct erasure_check){.engine = e, .bucket = bucket, .is_opening = true, .term = NO_TERM};
  if (bucket) bucket->marker_absence = c->saved_absence = loss_load_marker_absence(e);
  c->has_used_archive = bucket && !is_new_archive(e);
  const uint64_t opened_epoch = erasures_opened_epoch(e); /* an election may have ended since then */
  if (own_term(e) == epoch_term(opened_epoch)) {
    c->opened_epoch = c->first_epoch = opened_epoch;
    c->term = epoch_term(opened_epoch);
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
