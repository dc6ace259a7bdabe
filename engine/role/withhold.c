/* See withhold.h. */
#include "engine/role/withhold.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/commit/pipeline.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/core/internal.h"
#include "engine/role/role.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define FILE_NAME "WITHHELD" /* one line: the LSN, and the reason for an operator */
/* These two record a cause. A file is empty for CAUSE_UNREAD_ARCHIVE, and absent for CAUSE_NONE. */
#define UPSTREAM_FILE "SUSPENDED" /* that of the upstream node's suspension */
#define OWN_FILE "UNCHECKED"      /* the one for which a start must read the archive */
#define FILE_MAX_BYTES 4096u
#define BY_UPSTREAM "its data comes from a node that may lack an erasure; see the primary's log"
#define SUSPENDED UINT64_MAX /* in place of the LSN, so that a read needs only one test */

/* The reasons of a node that awaits its archive. They are compared by their addresses. */
static const char UNREAD[] =
    "it runs on a copy, and has not read all erasures in its archive. Repair the archive. To serve keys that may have "
    "been erased instead, run 'dabbawal declare-copy HOST:PORT' on the primary";
static const char STILL_LACKING[] =
    "it lacked an erasure before its restart, and has not read all erasures in its archive since. Repair the archive. "
    "To serve the erased keys instead, start it without --archive";

/* Returns 0 unless the data is withheld. */
static dw_lsn withheld_lsn(const dw_engine *e) {
  const dw_lsn lsn = e->tenure.withheld_lsn;
  return lsn == SUSPENDED ? 0 : lsn;
}

static void begin(dw_engine *e, dw_lsn lsn, const char *why, bool also_follower) {
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  if ((also_follower || is_primary(e)) && !withheld_lsn(e)) {
    snprintf(e->tenure.withheld_why, sizeof e->tenure.withheld_why, "%s", why);
    e->tenure.withheld_lsn = least(lsn, SUSPENDED - 1);
    engine_log(e, DW_LOG_ERROR, "this node refuses all reads and writes: %s", why);
    if (is_primary(e)) role_cease(e, "this primary lacks a part of the cluster's history", &done);
  }
  engine_unlock(e);
  pipeline_wake(&done);
}

void withhold_begin(dw_engine *e, dw_lsn lsn, const char *why) {
  begin(e, lsn, why, false);
}

void withhold_save(dw_engine *e) {
  char text[24 + sizeof e->tenure.withheld_why];
  pthread_mutex_lock(&e->node_mu);
  const unsigned long long lsn = withheld_lsn(e);
  if (lsn) snprintf(text, sizeof text, "%llu %s\n", lsn, e->tenure.withheld_why);
  if (lsn && env_write_file_atomic(e->env, e->dir, FILE_NAME, text, strlen(text)))
    engine_log(e, DW_LOG_ERROR, "a restart will serve the data again: %s", dw_error_keep().text);
  pthread_mutex_unlock(&e->node_mu);
}

/* A file that cannot be read counts too. */
static int load_withheld(dw_engine *e) {
  char number[24] = "";
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool exists = false;
  char *path = path_join(e->dir, FILE_NAME);
  const int rc = path ? e->env->ops->exists(e->env, path, &exists) : DW_NO_MEMORY;
  if (exists && env_read_file(e->env, path, FILE_MAX_BYTES, &bytes, &n) == DW_OK && n)
    memcpy(number, bytes, least(n, sizeof number - 1));
  if (exists)
    begin(e, greatest((dw_lsn)strtoull(number, NULL, 10), (dw_lsn)1),
          "it was started from older data, as the file " FILE_NAME " in its directory explains. Rejoin it as a "
          "follower. To serve that data anyway, stop it and run 'dabbawal declare-copy DIR'",
          true);
  free(bytes);
  free(path);
  return rc;
}

static int delete_file(struct env *env, const char *dir, const char *name) {
  char *path = path_join(dir, name);
  const int rc = path ? env->ops->unlink(env, path) : DW_NO_MEMORY;
  free(path);
  return rc == DW_NOT_FOUND ? DW_OK : rc ? rc : env->ops->sync_dir(env, dir);
}

int withhold_forget(struct env *env, const char *dir) {
  return delete_file(env, dir, FILE_NAME);
}

/* ---- the files of a suspension --------------------------------------------------------------------- */

static enum suspension_cause worse(enum suspension_cause a, enum suspension_cause b) {
  return a > b ? a : b;
}

static int find_file(dw_engine *e, const char *name, bool *exists) {
  char *path = path_join(e->dir, name);
  const int rc = path ? e->env->ops->exists(e->env, path, exists) : DW_NO_MEMORY;
  free(path);
  return rc;
}

/* A file that cannot be read counts as the worse cause. */
static enum suspension_cause load_cause(dw_engine *e, const char *name) {
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool exists = false;
  if (!e->env->ops->place || (find_file(e, name, &exists) == DW_OK && !exists)) return CAUSE_NONE;
  char *path = path_join(e->dir, name);
  const int rc = path ? env_read_file(e->env, path, FILE_MAX_BYTES, &bytes, &n) : DW_NO_MEMORY;
  free(bytes);
  free(path);
  return rc == DW_NOT_FOUND ? CAUSE_NONE : rc == DW_OK && !n ? CAUSE_UNREAD_ARCHIVE : CAUSE_MISSING_ERASURE;
}

/* Callers repeat this while a suspension lasts, in case the disk was full. Only the first failure is logged. */
static void save_cause(dw_engine *e, const char *name, enum suspension_cause cause, bool is_first) {
  if (!e->env->ops->place || e->read_only || load_cause(e, name) == cause) return;
  const int rc = cause ? env_write_file_atomic(e->env, e->dir, name, "\n", cause == CAUSE_MISSING_ERASURE ? 1 : 0)
                       : delete_file(e->env, e->dir, name);
  if (rc && is_first)
    engine_log(e, DW_LOG_WARN, "cannot record whether this node's keys are suspended: %s", dw_error_keep().text);
}

/* ---- a node's own suspension ----------------------------------------------------------------------- */

/* Returns the reason, or NULL. This function and the next require the engine's mutex. */
static const char *suspension(const dw_engine *e) {
  return e->tenure.own_suspension ? e->tenure.own_suspension : e->tenure.upstream_resumed_ns ? BY_UPSTREAM : NULL;
}

static void update_suspension(dw_engine *e) {
  const char *why = suspension(e);
  uint_fast64_t none = 0, suspended = SUSPENDED;
  if (why) e->tenure.suspended_why = why;
  key_restriction_set(e, RESTRICTION_SUSPENDED | RESTRICTION_SUSPENDED_COMMITS, why != NULL);
  if (why && atomic_compare_exchange_strong(&e->tenure.withheld_lsn, &none, SUSPENDED))
    engine_log(e, DW_LOG_WARN, "this node serves no keys for now: %s", why);
  if (!why && atomic_compare_exchange_strong(&e->tenure.withheld_lsn, &suspended, 0))
    engine_log(e, DW_LOG_INFO, "this node serves its keys again");
}

/* A primary with a suspension of its own is still dealing with the erasure. Requires the engine's mutex. */
static void advise_if_left_suspended(dw_engine *e) {
  if (e->tenure.upstream_resumed_ns && !e->tenure.own_suspension)
    engine_log(e, DW_LOG_ERROR,
               "this primary may have erased keys: the node that it followed may lack an erasure that this node has "
               "not applied. Switch over to a node that has the cluster's --archive. Or run 'dabbawal declare-copy "
               "HOST:PORT' on this node to serve the keys, and erase them again");
}

static const char *own_suspension(dw_engine *e) {
  engine_lock(e);
  const char *why = e->tenure.own_suspension;
  engine_unlock(e);
  return why;
}

static enum suspension_cause cause_of(const char *why) {
  return !why ? CAUSE_NONE : why == UNREAD ? CAUSE_UNREAD_ARCHIVE : CAUSE_MISSING_ERASURE;
}

static bool awaits_archive(const char *why) {
  return why == UNREAD || why == STILL_LACKING;
}

/* This function and the next require node_mu, which keeps the suspension and OWN_FILE in step. */
static void set_own_suspension(dw_engine *e, const char *why, enum suspension_cause saved) {
  engine_lock(e);
  const char *before = e->tenure.own_suspension;
  e->tenure.own_suspension = why;
  if (before && is_primary(e)) advise_if_left_suspended(e);
  update_suspension(e);
  engine_unlock(e);
  withhold_refuse_followers(e, false); /* they learn of the suspension now */
  if (!why) withhold_refuse_checkpoints(e, false);
  save_cause(e, OWN_FILE, saved, why != before);
}

static void await_archive(dw_engine *e) {
  const char *why = own_suspension(e);
  if (!why) why = load_cause(e, OWN_FILE) == CAUSE_MISSING_ERASURE ? STILL_LACKING : UNREAD;
  set_own_suspension(e, why, cause_of(why));
}

void withhold_await_archive(dw_engine *e) {
  pthread_mutex_lock(&e->node_mu);
  await_archive(e);
  pthread_mutex_unlock(&e->node_mu);
}

void withhold_suspend(dw_engine *e, const char *why) {
  pthread_mutex_lock(&e->node_mu);
  set_own_suspension(e, why, CAUSE_MISSING_ERASURE);
  pthread_mutex_unlock(&e->node_mu);
}

/* The file goes on saying that an erasure is missing until that erasure is on the disk, and while the node withholds
 * its data. */
void withhold_resume(dw_engine *e, bool has_found_all) {
  const char *own = own_suspension(e), *why = has_found_all ? NULL : UNREAD;
  const bool has_ended = has_found_all || (own && !awaits_archive(own));
  const bool has_lacked = load_cause(e, OWN_FILE) == CAUSE_MISSING_ERASURE;
  const bool may_lack = withheld_lsn(e) || (has_ended && has_lacked && dw_sync(e, NULL) != DW_OK);
  pthread_mutex_lock(&e->node_mu);
  if (has_ended)
    set_own_suspension(e, why, may_lack ? CAUSE_MISSING_ERASURE : cause_of(why));
  else if (own_suspension(e) || withhold_is_unchecked(e))
    await_archive(e);
  pthread_mutex_unlock(&e->node_mu);
}

void withhold_overrule(dw_engine *e) {
  withhold_end_upstream(e);
  pthread_mutex_lock(&e->node_mu);
  if (worse(cause_of(own_suspension(e)), load_cause(e, OWN_FILE)) == CAUSE_UNREAD_ARCHIVE) {
    engine_log(e, DW_LOG_WARN, "this node runs on a copy, and may serve erased keys until it has read its archive");
    set_own_suspension(e, NULL, CAUSE_NONE);
  }
  pthread_mutex_unlock(&e->node_mu);
}

/* A copy may be started without its archive first, in order to inspect it. */
void withhold_note_copy(dw_engine *e) {
  bool has_archive = e->opt.archive;
  if (!e->env->ops->place || (!has_archive && engine_archive_met(e, &has_archive) == DW_OK && !has_archive)) return;
  pthread_mutex_lock(&e->node_mu);
  if (!withhold_is_unchecked(e)) save_cause(e, OWN_FILE, CAUSE_UNREAD_ARCHIVE, true);
  pthread_mutex_unlock(&e->node_mu);
}

bool withhold_is_unchecked(dw_engine *e) {
  return load_cause(e, OWN_FILE) != CAUSE_NONE;
}

/* ---- an inherited suspension ----------------------------------------------------------------------- */

static enum suspension_cause inherited_cause(dw_engine *e) {
  engine_lock(e);
  const bool is_inherited = e->tenure.upstream_resumed_ns;
  engine_unlock(e);
  if (!is_inherited) return CAUSE_NONE;
  return load_cause(e, UPSTREAM_FILE) == CAUSE_UNREAD_ARCHIVE ? CAUSE_UNREAD_ARCHIVE : CAUSE_MISSING_ERASURE;
}

/* The suspension lasts until this follower has applied what the primary has committed at `resumed_ns` or later. It
 * keeps its worst cause. Returns false on a primary. */
static bool inherit(dw_engine *e, enum suspension_cause cause, uint64_t resumed_ns) {
  const enum suspension_cause before = inherited_cause(e);
  engine_lock(e);
  const bool follows = !is_primary(e);
  if (follows) {
    e->tenure.upstream_resumed_ns = greatest(e->tenure.upstream_resumed_ns, resumed_ns);
    e->tenure.upstream_resumed_lsn = UINT64_MAX;
    update_suspension(e);
  }
  engine_unlock(e);
  if (follows) save_cause(e, UPSTREAM_FILE, worse(before, cause), cause > before);
  return follows;
}

void withhold_note_upstream(dw_engine *e, enum suspension_cause cause) {
  if (cause && inherit(e, cause, UINT64_MAX)) return;
  engine_lock(e);
  if (e->tenure.upstream_resumed_ns == UINT64_MAX) e->tenure.upstream_resumed_ns = engine_now_ns(e);
  engine_unlock(e);
}

void withhold_end_upstream(dw_engine *e) {
  engine_lock(e);
  const bool was_inherited = e->tenure.upstream_resumed_ns;
  e->tenure.upstream_resumed_ns = 0;
  update_suspension(e);
  engine_unlock(e);
  if (was_inherited) save_cause(e, UPSTREAM_FILE, CAUSE_NONE, true);
}

/* If no erasure is known to be missing, this node's archive is as good as that of its former upstream node. */
void withhold_note_own_epoch(dw_engine *e) {
  if (e->opt.archive && inherited_cause(e) == CAUSE_UNREAD_ARCHIVE) {
    withhold_await_archive(e);
    withhold_end_upstream(e);
  }
  engine_lock(e);
  if (e->tenure.upstream_resumed_ns) e->tenure.upstream_resumed_ns = e->tenure.upstream_resumed_lsn = UINT64_MAX;
  advise_if_left_suspended(e);
  engine_unlock(e);
}

/* The primary suspends its keys if it has to, so a follower that streams from it need not wait for a second archive. */
static void rely_on_primary(dw_engine *e) {
  if (!awaits_archive(own_suspension(e))) return;
  pthread_mutex_lock(&e->node_mu);
  const char *own = own_suspension(e);
  if (awaits_archive(own) && inherit(e, cause_of(own), engine_now_ns(e))) set_own_suspension(e, NULL, CAUSE_NONE);
  pthread_mutex_unlock(&e->node_mu);
}

/* The first LSN stays the goal, so that a follower that lags resumes too. The erasure must be on the disk before the
 * file is deleted. */
static void resume_after_upstream(dw_engine *e, dw_lsn commit_lsn, uint64_t as_of_ns) {
  engine_lock(e);
  const bool has_resumed = e->tenure.upstream_resumed_ns && as_of_ns >= e->tenure.upstream_resumed_ns;
  if (has_resumed) e->tenure.upstream_resumed_lsn = least(e->tenure.upstream_resumed_lsn, commit_lsn);
  const bool has_caught_up = has_resumed && e->applied_lsn >= e->tenure.upstream_resumed_lsn;
  engine_unlock(e);
  if (has_caught_up && engine_replica_sync(e, NULL) == DW_OK) withhold_end_upstream(e);
}

static int load_suspension(dw_engine *e) {
  bool exists = false;
  const int rc = find_file(e, UPSTREAM_FILE, &exists);
  if (!exists) return rc;
  engine_lock(e);
  e->tenure.upstream_resumed_ns = e->tenure.upstream_resumed_lsn = UINT64_MAX;
  update_suspension(e);
  engine_unlock(e);
  if (is_primary(e)) withhold_note_own_epoch(e);
  return rc;
}

/* Like copy detection, this applies only to real directories. */
int withhold_open(dw_engine *e) {
  if (!e->env->ops->place) return DW_OK;
  const int rc = load_withheld(e);
  return rc ? rc : load_suspension(e);
}

void withhold_refuse_followers(dw_engine *e, bool refuses) {
  e->tenure.refuses_followers = refuses;
}

bool withhold_refuses_followers(const dw_engine *e) {
  return e->tenure.refuses_followers;
}

void withhold_refuse_checkpoints(dw_engine *e, bool refuses) {
  e->tenure.refuses_checkpoints = refuses;
}

int withhold_check_checkpoint(const dw_engine *e) {
  const bool awaits = is_primary(e) && withhold_is_suspended(e) && awaits_archive(e->tenure.suspended_why);
  return e->tenure.refuses_checkpoints || awaits ? withhold_check(e) : DW_OK;
}

/* ---- checks ---------------------------------------------------------------------------------------- */

bool withhold_is_suspended(const dw_engine *e) {
  return e->tenure.withheld_lsn == SUSPENDED;
}

/* One kind of suspension can replace the other between the two reads, which must not look like its end. */
enum suspension_cause withhold_cause(dw_engine *e) {
  if (!withhold_is_suspended(e)) return CAUSE_NONE;
  return worse(worse(cause_of(own_suspension(e)), inherited_cause(e)), CAUSE_UNREAD_ARCHIVE);
}

int withhold_check_role(const dw_engine *e) {
  return withheld_lsn(e) ? dw_fail(DW_STALE, "this node serves no data: %s", e->tenure.withheld_why) : DW_OK;
}

int withhold_check(const dw_engine *e) {
  if (!withhold_is_suspended(e)) return withhold_check_role(e);
  return dw_fail(DW_STALE, "this node serves no keys for now: %s", e->tenure.suspended_why);
}

int withhold_check_read(const dw_engine *e, uint8_t ns) {
  return ns_is_database(ns) ? withhold_check(e) : DW_OK;
}

void withhold_note_primary(dw_engine *e, dw_lsn commit_lsn, uint64_t as_of_ns) {
  const dw_lsn lsn = withheld_lsn(e);
  if (withhold_is_suspended(e)) {
    rely_on_primary(e);
    resume_after_upstream(e, commit_lsn, as_of_ns);
  }
  if (!lsn || e->applied_lsn < least(lsn, commit_lsn)) return;
  pthread_mutex_lock(&e->node_mu);
  (void)withhold_forget(e->env, e->dir); /* a file that stays makes the next start wait for a primary, which is safe */
  if (!own_suspension(e)) save_cause(e, OWN_FILE, CAUSE_NONE, true);
  engine_lock(e);
  e->tenure.withheld_lsn = suspension(e) ? SUSPENDED : 0;
  engine_unlock(e);
  pthread_mutex_unlock(&e->node_mu);
  engine_log(e, DW_LOG_INFO, "this node has caught up with the primary, and serves reads again");
}
