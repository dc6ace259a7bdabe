/* Reopens a store that no longer accepts writes, while its readers continue.
 *
 * After a background error, such as a brief disk failure, RocksDB refuses every write until it is reopened. It
 * cannot be closed first: readers and iterators use it, and its memory holds newer data than its files. So a second
 * store is created from those files. It replays what they lack from the log, as after a crash, and replaces the old
 * store once both have the same content:
 *
 *   store-000001       refuses writes; reads and open iterators continue here
 *     | copy its files, mostly as hard links
 *   store-000001.new --> store-000001.1 --replay up to the applied LSN--> the new store
 *
 * The old store is deleted with its last reference. After a crash, the store with the highest number is used
 * (identity.h). The log is therefore retained from the copy's applied position (`keep`), from before the copy gets
 * its name until it becomes the store or is removed.
 *
 * Lack of memory does not cause a reopen: the store recovers by itself, and a second one would need more memory. A
 * full disk causes one only when disk_reserve.c asks for it, after releasing space. Failed attempts are retried with
 * growing pauses. The pauses also grow if the store works only briefly. */
#include "engine/lifecycle/store_reopen.h"

#include <stdlib.h>

#include "engine/apply/apply.h"
#include "engine/commit/pipeline.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/lifecycle/open.h"
#include "engine/maintenance/disk_space.h"
#include "wal/base/status.h"

#define PAUSE_MIN_NS 1000000000ull /* RocksDB overcomes some errors by itself */
#define PAUSE_MAX_NS 60000000000ull
#define WELL_PAUSES 10 /* this many pauses without an error reset the pause to its minimum */

/* Guarded by the engine's mutex. */
struct reopen {
  uint64_t since_ns; /* when the store's current error began */
  uint64_t well_ns;  /* when its last error ended */
  uint64_t pause_ns, next_ns;
  uint32_t number; /* in the name of the store's directory */
  bool keeps;      /* the log must not be trimmed beyond `keep` */
  bool requested;  /* see reopen_request */
  struct wal_pos keep;
};

int reopen_create(dw_engine *e) {
  e->reopen = calloc(1, sizeof *e->reopen);
  return e->reopen ? DW_OK : dw_fail_nomem(sizeof *e->reopen);
}

void reopen_close(dw_engine *e) {
  if (e->reopen->number) (void)store_dirs_settle(e->env, e->dir, e->node.generation); /* or at the next open */
}

void reopen_reset(dw_engine *e) {
  e->reopen->number = 0;
  e->reopen->keeps = e->reopen->requested = false;
}

void reopen_skip_pause(dw_engine *e) {
  e->reopen->next_ns = 0;
}

const struct wal_pos *reopen_keeps_log(const dw_engine *e) {
  return e->reopen->keeps ? &e->reopen->keep : NULL;
}

void reopen_refused(dw_engine *e) {
  struct reopen *r = e->reopen;
  const uint64_t now = engine_now_ns(e);
  r->since_ns = now;
  if (!r->pause_ns || now - r->well_ns > WELL_PAUSES * r->pause_ns) r->pause_ns = PAUSE_MIN_NS;
  r->next_ns = now + r->pause_ns;
}

void reopen_works(dw_engine *e) {
  e->reopen->well_ns = engine_now_ns(e);
  engine_log(e, DW_LOG_INFO, "the store accepts writes again after %.1f s",
             (double)(e->reopen->well_ns - e->reopen->since_ns) / 1e9);
}

/* Returns true if reopening can clear the store's error. This includes a flush that ran out of file descriptors:
 * RocksDB does not recover from that by itself, even when descriptors become available. */
static bool reopen_can_fix(const dw_engine *e) {
  const int rc = e->trouble.store_error_rc; /* DW_CLOSED: the process exits */
  if (disk_space_wants_reopen(e) || e->reopen->requested) return true;
  if (rc == DW_NO_MEMORY) return e->trouble.health.background_errors > e->trouble.errors_outlived;
  return rc && rc != DW_NO_SPACE && rc != DW_CLOSED;
}

bool reopen_due(dw_engine *e) {
  if (!reopen_can_fix(e) && !e->reopen->keeps) return false;
  if (e->apply_busy || e->trouble.failed_rc || e->trouble.log_damaged || e->stopping || !e->wal) return false;
  return engine_now_ns(e) >= e->reopen->next_ns;
}

/* The state of one attempt. */
struct reopen_attempt {
  struct store_ref *old, *made;
  uint32_t generation, number;
  char *tmp, *dir;              /* the copy is renamed from `tmp` to `dir` once it is complete */
  struct wal_pos from, at, end; /* the replay's start, progress and target */
};

/* Waits for the maintenance job, so that no log trimming still uses old limits. Requires mu, and releases it while
 * waiting. */
REQUIRES_MU static void await_maint(dw_engine *e) {
  e->log_users.installing++;
  while (e->log_users.maint_busy) pipeline_wait_moved(e, UINT64_MAX);
  e->log_users.installing--;
  pipeline_moved(e);
}

/* Removes the copy. It is first renamed durably, so that a crash cannot leave a partial store under the final name. */
static int remove_made(dw_engine *e, const struct reopen_attempt *m) {
  bool there = false;
  int rc = env_remove_tree(e->env, m->tmp);
  if (rc == DW_OK) rc = e->env->ops->exists(e->env, m->dir, &there);
  if (rc == DW_OK && there) rc = e->env->ops->rename(e->env, m->dir, m->tmp);
  if (rc == DW_OK) rc = e->env->ops->sync_dir(e->env, e->dir);
  return rc == DW_OK && there ? env_remove_tree(e->env, m->tmp) : rc;
}

static int keep_log(dw_engine *e, struct reopen_attempt *m) {
  struct wal_pos persisted;
  int rc = m->old->store->ops->marker(m->old->store, true, &persisted);
  if (rc) return rc;
  engine_lock(e);
  e->reopen->keep = persisted;
  e->reopen->keeps = true;
  await_maint(e);
  engine_unlock(e);
  return DW_OK;
}

static int make_store(dw_engine *e, struct reopen_attempt *m) {
  struct store *store = NULL;
  int rc = remove_made(e, m); /* left over from an earlier attempt */
  if (rc == DW_OK) rc = keep_log(e, m);
  if (rc == DW_OK) rc = m->old->store->ops->copy(m->old->store, m->tmp);
  if (rc == DW_OK) rc = e->env->ops->rename(e->env, m->tmp, m->dir);
  if (rc == DW_OK) rc = e->env->ops->sync_dir(e->env, e->dir);
  if (rc == DW_OK) rc = engine_open_store(e, m->dir, true, &store);
  if (rc) return rc;
  m->made = store_ref_create(e->env, store, m->dir);
  if (!m->made) {
    e->sops->close(store);
    return DW_NO_MEMORY;
  }
  rc = e->sops->marker(store, true, &m->from);
  if (rc) return rc;
  store_marker_at_genesis(&m->from, &e->node.cluster_id);
  m->at = m->from;
  return apply_to_new_store(e, store, &m->at, &m->end);
}

/* Requires mu and the apply role. The maintenance job must not be running. */
REQUIRES_MU static void replace(dw_engine *e, struct reopen_attempt *m) {
  m->old = store_replace(e, m->made);
  m->old->delete_on_release = true;
  m->made = NULL;
  e->reopen->number = m->number;
  e->reopen->keeps = e->reopen->requested = false;
  e->persisted_lsn = m->from.lsn;
  e->trouble.errors_outlived = 0; /* of the old store */
  engine_log(e, DW_LOG_INFO, "reopened the store and replayed LSN %llu to %llu", (unsigned long long)m->from.lsn + 1,
             (unsigned long long)m->end.lsn);
  apply_works(e);
}

/* Keeps this thread's message. */
static void give_up(dw_engine *e, struct reopen_attempt *m) {
  char why[400];
  dw_error_copy(why, sizeof why);
  store_ref_put(m->made);
  m->made = NULL;
  const bool gone = m->tmp && m->dir && remove_made(e, m) == DW_OK;
  engine_lock(e);
  if (gone) e->reopen->keeps = false; /* otherwise the next step removes the copy, or the next open uses it */
  if (!e->stopping) engine_log(e, DW_LOG_WARN, "cannot reopen the store; will retry: %s", why);
  engine_unlock(e);
}

void reopen_step(dw_engine *e) {
  struct reopen *r = e->reopen;
  const bool for_space = disk_space_wants_reopen(e);
  const bool fixable = reopen_can_fix(e); /* if false, only clean up after an earlier attempt */
  apply_role_take(e);                     /* stops applying, and keeps other threads from replacing the store or log */
  struct reopen_attempt m = {
      .old = e->store, .generation = e->node.generation, .number = r->number + 1, .end = e->applied};
  engine_unlock(e);

  m.tmp = path_store_new(e->dir, m.generation);
  m.dir = path_store(e->dir, m.generation, m.number);
  int rc = !m.tmp || !m.dir ? DW_NO_MEMORY : fixable ? make_store(e, &m) : remove_made(e, &m);
  if (rc) give_up(e, &m);

  engine_lock(e);
  struct store_ref *old = NULL;
  if (rc == DW_OK && !fixable) r->keeps = false;
  if (rc == DW_OK && fixable) {
    e->log_users.installing++;
    await_maint(e);
    replace(e, &m);
    e->log_users.installing--;
    background_scrub(e);
    old = m.old;
  }
  if (for_space) disk_space_reopen_tried(e);
  if (!r->pause_ns) r->pause_ns = PAUSE_MIN_NS;
  r->pause_ns = 2 * r->pause_ns < PAUSE_MAX_NS ? 2 * r->pause_ns : PAUSE_MAX_NS;
  r->next_ns = engine_now_ns(e) + r->pause_ns;
  apply_role_release(e);
  engine_unlock(e);
  store_retire(e, old); /* closes it, unless iterators are left */
  free(m.tmp);
  free(m.dir);
  engine_lock(e);
}

bool reopen_on_request(dw_engine *e, bool begin) {
  engine_lock(e);
  if (begin) {
    e->reopen->requested = true;
    e->reopen->next_ns = 0;
  }
  const uint64_t until_ns = engine_now_ns(e) + 100000000u;
  while (e->apply_busy && pipeline_wait_moved(e, until_ns)) continue;
  if (!e->log_users.installing && reopen_due(e)) reopen_step(e);
  pipeline_kick(e);
  const bool pending = e->reopen->requested;
  engine_unlock(e);
  return pending;
}
