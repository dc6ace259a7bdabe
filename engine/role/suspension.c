/* Suspends a node's keys, for a reason of its own or because its upstream node has; see withhold.h. */
#include <stdlib.h>

#include "engine/conditional/key_restrictions.h"
#include "engine/core/internal.h"
#include "engine/role/withhold.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* These two record a cause. A file is empty for CAUSE_UNREAD_ARCHIVE, and absent for CAUSE_NONE. */
#define UPSTREAM_FILE "SUSPENDED" /* that of the upstream node's suspension */
#define OWN_FILE "UNCHECKED"      /* the one for which a start must read the archive */
#define FILE_MAX_BYTES 4096u
#define BY_UPSTREAM "its data comes from a node that may lack an erasure; see the primary's log"

static const struct suspension NOT_SUSPENDED = {0};
static const struct suspension UNREAD = {
    "it runs on a copy, and has not read all erasures in its archive. Repair the archive; this node's log says how. "
    "To serve keys that may have been erased instead, run 'dabbawal declare-copy HOST:PORT' on the primary",
    CAUSE_UNREAD_ARCHIVE, true};
static const struct suspension STILL_LACKING = {
    "it lacked an erasure before its restart, and has not read all erasures in its archive since. Repair the archive. "
    "To serve the erased keys instead, start it without --archive",
    CAUSE_MISSING_ERASURE, true};

/* ---- the files of a suspension --------------------------------------------------------------------- */

static enum suspension_cause worse(enum suspension_cause a, enum suspension_cause b) {
  return a > b ? a : b;
}

/* A file that cannot be read counts as the worse cause. */
static enum suspension_cause load_cause(dw_engine *e, const char *name) {
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool exists = false;
  if (!e->env->ops->place || (state_file_exists(e->env, e->dir, name, &exists) == DW_OK && !exists)) return CAUSE_NONE;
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
                       : state_file_delete(e->env, e->dir, name);
  if (rc && is_first)
    engine_log(e, DW_LOG_WARN, "cannot record whether this node's keys are suspended: %s", dw_error_keep().text);
}

/* ---- a node's own suspension ----------------------------------------------------------------------- */

/* Returns the reason, or NULL. This function and the next require the engine's mutex. */
static const char *suspension(const dw_engine *e) {
  const char *own = e->tenure.own_suspension.why;
  return own ? own : e->tenure.upstream_cause ? BY_UPSTREAM : NULL;
}

static void update_suspension(dw_engine *e) {
  const char *why = suspension(e);
  uint_fast64_t none = 0, suspended = WITHHELD_LSN_SUSPENDED;
  if (why) e->tenure.suspended_why = why;
  key_restriction_set(e, RESTRICTION_SUSPENDED | RESTRICTION_SUSPENDED_COMMITS, why != NULL);
  if (why && atomic_compare_exchange_strong(&e->tenure.withheld_lsn, &none, WITHHELD_LSN_SUSPENDED))
    engine_log(e, DW_LOG_WARN, "this node serves no keys for now: %s", why);
  if (!why && atomic_compare_exchange_strong(&e->tenure.withheld_lsn, &suspended, 0))
    engine_log(e, DW_LOG_INFO, "this node serves its keys again");
}

/* A primary with a suspension of its own is still dealing with the erasure. Requires the engine's mutex. */
static void advise_if_left_suspended(dw_engine *e) {
  if (e->tenure.upstream_cause && !e->tenure.own_suspension.cause)
    engine_log(e, DW_LOG_ERROR,
               "this primary's data may lack an erasure. If it finds that erasure in its archive, it logs what to do. "
               "Otherwise switch over to a node that has the cluster's --archive, or run 'dabbawal declare-copy "
               "HOST:PORT' on this node to serve the keys, and repeat the cluster's lost erasures");
}

static struct suspension own_suspension(dw_engine *e) {
  engine_lock(e);
  const struct suspension own = e->tenure.own_suspension;
  engine_unlock(e);
  return own;
}

static enum suspension_cause inherited_cause(dw_engine *e) {
  engine_lock(e);
  const enum suspension_cause cause = e->tenure.upstream_cause;
  engine_unlock(e);
  return cause;
}

/* This function and the next require node_mu, which keeps the suspension and OWN_FILE in step. */
static void set_own_suspension(dw_engine *e, struct suspension own, enum suspension_cause saved) {
  engine_lock(e);
  const enum suspension_cause before = e->tenure.own_suspension.cause;
  e->tenure.own_suspension = own;
  if (before && is_primary(e)) advise_if_left_suspended(e);
  update_suspension(e);
  engine_unlock(e);
  withhold_refuse_followers(e, false); /* they learn of the suspension now */
  if (!own.cause) withhold_refuse_checkpoints(e, false);
  save_cause(e, OWN_FILE, saved, own.cause != before);
}

static void await_archive(dw_engine *e) {
  struct suspension own = own_suspension(e);
  if (!own.cause) own = withhold_has_lacked(e) ? STILL_LACKING : UNREAD;
  set_own_suspension(e, own, own.cause);
}

void withhold_await_archive(dw_engine *e) {
  pthread_mutex_lock(&e->node_mu);
  await_archive(e);
  pthread_mutex_unlock(&e->node_mu);
}

void withhold_suspend(dw_engine *e, const char *why) {
  pthread_mutex_lock(&e->node_mu);
  set_own_suspension(e, (struct suspension){why, CAUSE_MISSING_ERASURE, false}, CAUSE_MISSING_ERASURE);
  pthread_mutex_unlock(&e->node_mu);
}

/* The file goes on saying that an erasure is missing until that erasure is on the disk, and while the node withholds
 * its data. */
void withhold_resume(dw_engine *e, bool has_found_all) {
  const struct suspension own = own_suspension(e), next = has_found_all ? NOT_SUSPENDED : UNREAD;
  const bool has_ended = has_found_all || (own.cause && !own.awaits_archive);
  const bool may_lack = withhold_lsn(e) || (has_ended && withhold_has_lacked(e) && dw_sync(e, NULL) != DW_OK);
  if (has_found_all && is_primary(e) && inherited_cause(e) == CAUSE_UNREAD_ARCHIVE) withhold_end_upstream(e);
  pthread_mutex_lock(&e->node_mu);
  if (has_ended)
    set_own_suspension(e, next, may_lack ? CAUSE_MISSING_ERASURE : next.cause);
  else if (own_suspension(e).cause || withhold_is_unchecked(e))
    await_archive(e);
  pthread_mutex_unlock(&e->node_mu);
}

void withhold_overrule(dw_engine *e) {
  withhold_end_upstream(e);
  pthread_mutex_lock(&e->node_mu);
  if (worse(own_suspension(e).cause, load_cause(e, OWN_FILE)) == CAUSE_UNREAD_ARCHIVE) {
    engine_log(e, DW_LOG_WARN, "this node runs on a copy, and may serve erased keys until it has read its archive");
    set_own_suspension(e, NOT_SUSPENDED, CAUSE_NONE);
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

bool withhold_has_lacked(dw_engine *e) {
  return load_cause(e, OWN_FILE) == CAUSE_MISSING_ERASURE;
}

void suspension_end_withholding(dw_engine *e) {
  if (!own_suspension(e).cause) save_cause(e, OWN_FILE, CAUSE_NONE, true);
  engine_lock(e);
  e->tenure.withheld_lsn = suspension(e) ? WITHHELD_LSN_SUSPENDED : 0;
  engine_unlock(e);
}

/* ---- an inherited suspension ----------------------------------------------------------------------- */

bool withhold_is_inherited(dw_engine *e) {
  return inherited_cause(e) != CAUSE_NONE;
}

bool withhold_may_lack_erasure(dw_engine *e) {
  return inherited_cause(e) == CAUSE_MISSING_ERASURE;
}

/* Requires the engine's mutex. Returns the cause before. */
static enum suspension_cause add_upstream_cause(dw_engine *e, enum suspension_cause cause, uint64_t resumed_ns) {
  const enum suspension_cause before = e->tenure.upstream_cause;
  e->tenure.upstream_cause = worse(before, cause);
  e->tenure.upstream_resumed_ns = greatest(e->tenure.upstream_resumed_ns, resumed_ns);
  e->tenure.upstream_resumed_lsn = UINT64_MAX;
  update_suspension(e);
  return before;
}

void withhold_suspect_rollback(dw_engine *e) {
  engine_lock(e);
  add_upstream_cause(e, CAUSE_MISSING_ERASURE, UINT64_MAX);
  engine_unlock(e);
  save_cause(e, UPSTREAM_FILE, CAUSE_MISSING_ERASURE, true);
}

/* The suspension lasts until this follower has applied what the primary has committed at `resumed_ns` or later. It
 * keeps its worst cause. Returns false on a primary. */
static bool inherit(dw_engine *e, enum suspension_cause cause, uint64_t resumed_ns) {
  engine_lock(e);
  const bool follows = !is_primary(e);
  const enum suspension_cause before = follows ? add_upstream_cause(e, cause, resumed_ns) : CAUSE_NONE;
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
  const bool was_inherited = e->tenure.upstream_cause != CAUSE_NONE;
  e->tenure.upstream_cause = CAUSE_NONE;
  e->tenure.upstream_resumed_ns = 0;
  update_suspension(e);
  engine_unlock(e);
  if (was_inherited) save_cause(e, UPSTREAM_FILE, CAUSE_NONE, true);
}

/* If no erasure is known to be missing, this node's archive is as good as that of its former upstream node, and
 * withhold_resume ends both suspensions. */
void withhold_note_own_epoch(dw_engine *e) {
  if (e->opt.archive && inherited_cause(e) == CAUSE_UNREAD_ARCHIVE) withhold_await_archive(e);
  engine_lock(e);
  if (e->tenure.upstream_cause) e->tenure.upstream_resumed_ns = e->tenure.upstream_resumed_lsn = UINT64_MAX;
  advise_if_left_suspended(e);
  engine_unlock(e);
}

/* The primary suspends its keys if it has to, so a follower that streams from it need not wait for a second archive. */
static void rely_on_primary(dw_engine *e) {
  if (!own_suspension(e).awaits_archive) return;
  pthread_mutex_lock(&e->node_mu);
  const struct suspension own = own_suspension(e);
  if (own.awaits_archive && inherit(e, own.cause, engine_now_ns(e))) set_own_suspension(e, NOT_SUSPENDED, CAUSE_NONE);
  pthread_mutex_unlock(&e->node_mu);
}

/* The first LSN stays the goal, so that a follower that lags resumes too. The erasure must be on the disk before the
 * file is deleted. */
static void resume_after_upstream(dw_engine *e, dw_lsn commit_lsn, uint64_t as_of_ns) {
  engine_lock(e);
  const bool has_resumed = e->tenure.upstream_cause && as_of_ns >= e->tenure.upstream_resumed_ns;
  if (has_resumed) e->tenure.upstream_resumed_lsn = least(e->tenure.upstream_resumed_lsn, commit_lsn);
  const bool has_caught_up = has_resumed && e->applied_lsn >= e->tenure.upstream_resumed_lsn;
  engine_unlock(e);
  if (has_caught_up && engine_replica_sync(e, NULL) == DW_OK) withhold_end_upstream(e);
}

void suspension_note_primary(dw_engine *e, dw_lsn commit_lsn, uint64_t as_of_ns) {
  rely_on_primary(e);
  resume_after_upstream(e, commit_lsn, as_of_ns);
}

int suspension_open(dw_engine *e) {
  bool exists = false;
  const int rc = state_file_exists(e->env, e->dir, UPSTREAM_FILE, &exists);
  if (!exists) return rc;
  const enum suspension_cause cause = load_cause(e, UPSTREAM_FILE);
  engine_lock(e);
  add_upstream_cause(e, worse(cause, CAUSE_UNREAD_ARCHIVE), UINT64_MAX);
  engine_unlock(e);
  if (is_primary(e)) withhold_note_own_epoch(e);
  return rc;
}

/* ---- what other nodes get -------------------------------------------------------------------------- */

void withhold_refuse_followers(dw_engine *e, bool refuses) {
  e->tenure.refuses_followers = refuses;
}

bool withhold_refuses_followers(const dw_engine *e) {
  return e->tenure.refuses_followers;
}

void withhold_refuse_checkpoints(dw_engine *e, bool refuses) {
  e->tenure.refuses_checkpoints = refuses;
}

int withhold_check_checkpoint(dw_engine *e) {
  const bool awaits = is_primary(e) && withhold_is_suspended(e) && own_suspension(e).awaits_archive;
  return e->tenure.refuses_checkpoints || awaits ? withhold_check(e) : DW_OK;
}

enum suspension_cause withhold_cause(dw_engine *e) {
  if (!withhold_is_suspended(e)) return withhold_lsn(e) ? CAUSE_MISSING_ERASURE : CAUSE_NONE;
  engine_lock(e);
  const enum suspension_cause cause = worse(e->tenure.own_suspension.cause, e->tenure.upstream_cause);
  engine_unlock(e);
  return cause;
}
