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

#define FILE_NAME "WITHHELD"      /* one line: the LSN, and the reason for an operator */
#define UPSTREAM_FILE "SUSPENDED" /* exists while the upstream node causes a suspension */
#define FILE_MAX_BYTES 4096u
#define BY_UPSTREAM "its data comes from a node that lacked an erasure; see the primary's log"
#define SUSPENDED UINT64_MAX /* in place of the LSN, so that a read needs only one test */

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

/* ---- suspension ------------------------------------------------------------------------------------ */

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
               "this primary may have erased keys: the node that it followed lacked an erasure, which this node has "
               "not found. Switch over to a node that has the cluster's --archive. Or run 'dabbawal declare-copy "
               "HOST:PORT' on this node to serve the keys, and erase them again");
}

void withhold_suspend(dw_engine *e, const char *why) {
  engine_lock(e);
  const bool had_own = e->tenure.own_suspension;
  e->tenure.own_suspension = why;
  if (had_own && is_primary(e)) advise_if_left_suspended(e);
  update_suspension(e);
  engine_unlock(e);
  withhold_refuse_followers(e, false); /* they learn of the suspension now */
}

void withhold_resume(dw_engine *e) {
  withhold_suspend(e, NULL);
  withhold_refuse_checkpoints(e, false);
}

/* Sets upstream_resumed_ns, and releases the engine's mutex. The file is deleted or written afterwards. */
RELEASES_MU static void set_upstream_and_unlock(dw_engine *e, uint64_t resumed_ns) {
  const bool changes_file = !resumed_ns != !e->tenure.upstream_resumed_ns;
  e->tenure.upstream_resumed_ns = resumed_ns;
  update_suspension(e);
  engine_unlock(e);
  if (!changes_file) return;
  if (resumed_ns ? env_write_file_atomic(e->env, e->dir, UPSTREAM_FILE, "\n", 1)
                 : delete_file(e->env, e->dir, UPSTREAM_FILE))
    engine_log(e, DW_LOG_WARN, "cannot record whether this node's keys are suspended: %s", dw_error_keep().text);
}

void withhold_note_upstream(dw_engine *e, bool is_suspended) {
  engine_lock(e);
  uint64_t resumed_ns = e->tenure.upstream_resumed_ns;
  if (is_suspended && !is_primary(e))
    resumed_ns = e->tenure.upstream_resumed_lsn = UINT64_MAX;
  else if (resumed_ns == UINT64_MAX)
    resumed_ns = engine_now_ns(e);
  set_upstream_and_unlock(e, resumed_ns);
}

void withhold_end_upstream(dw_engine *e) {
  engine_lock(e);
  set_upstream_and_unlock(e, 0);
}

void withhold_note_own_epoch(dw_engine *e) {
  engine_lock(e);
  if (e->tenure.upstream_resumed_ns) e->tenure.upstream_resumed_ns = e->tenure.upstream_resumed_lsn = UINT64_MAX;
  advise_if_left_suspended(e);
  engine_unlock(e);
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
  char *path = path_join(e->dir, UPSTREAM_FILE);
  const int rc = path ? e->env->ops->exists(e->env, path, &exists) : DW_NO_MEMORY;
  free(path);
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
  return e->tenure.refuses_checkpoints ? withhold_check(e) : DW_OK;
}

/* ---- checks ---------------------------------------------------------------------------------------- */

bool withhold_is_suspended(const dw_engine *e) {
  return e->tenure.withheld_lsn == SUSPENDED;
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
  if (withhold_is_suspended(e)) resume_after_upstream(e, commit_lsn, as_of_ns);
  if (!lsn || e->applied_lsn < least(lsn, commit_lsn)) return;
  pthread_mutex_lock(&e->node_mu);
  (void)withhold_forget(e->env, e->dir); /* a file that stays makes the next start wait for a primary, which is safe */
  engine_lock(e);
  e->tenure.withheld_lsn = suspension(e) ? SUSPENDED : 0;
  engine_unlock(e);
  pthread_mutex_unlock(&e->node_mu);
  engine_log(e, DW_LOG_INFO, "this node has caught up with the primary, and serves reads again");
}
