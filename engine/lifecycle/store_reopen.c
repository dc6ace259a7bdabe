/* A store that takes no more writes is opened anew, beside its readers.
 *
 * After an error in the background (a disk that fails for a moment) RocksDB refuses every write until it is opened
 * again. It can't be closed first: readers and iterators are in it, and what it has in memory is newer than its files.
 * So another store is made of those files, gets from the log what they lack, as after a crash, and takes the old one's
 * place once both show the same:
 *
 *   store-000001       refuses writes; readers go on there, and whoever holds an iterator to its end
 *     | copy: what its files hold, mostly by links
 *   store-000001.new --> store-000001.1 --log up to what is applied--> the store; the old one goes with its last user
 *
 * After a crash on the way the one with the highest number holds (identity.h): so before it has its name the log is
 * kept from its marker on (`keep`), until it is the store, or is gone again.
 *
 * Not for want of memory: there the store goes on by itself, and another one would need more. On a full disk only when
 * disk_reserve.c asks for it, after it has released space. What fails is tried again after pauses that grow; they do so
 * as well if the store works for a moment only.
 */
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
#define WELL_PAUSES 10 /* of those without an error, and the next one is the first again */

/* Guarded by the engine's mutex. */
struct reopen {
  uint64_t since_ns; /* when the store's current error began */
  uint64_t well_ns;  /* when its last error ended */
  uint64_t pause_ns, next_ns;
  uint32_t number; /* in the name of the store's directory */
  bool keeps;      /* the log must not be trimmed beyond `keep` */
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
  e->reopen->keeps = false;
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
  engine_log(e, DW_LOG_INFO, "the store takes writes again, after %.1f s",
             (double)(e->reopen->well_ns - e->reopen->since_ns) / 1e9);
}

/* One that had no file descriptor left to write its memory to files does not go on by itself, though there may be some
 * again. */
static bool mendable(const dw_engine *e) {
  const int rc = e->trouble.store_error_rc; /* DW_CLOSED: the process exits */
  if (room_wants_reopen(e)) return true;
  if (rc == DW_NO_MEMORY) return e->trouble.health.background_errors > e->trouble.errors_outlived;
  return rc && rc != DW_NO_SPACE && rc != DW_CLOSED;
}

bool reopen_due(dw_engine *e) {
  if (!mendable(e) && !e->reopen->keeps) return false;
  if (e->apply_busy || e->trouble.failed_rc || e->trouble.log_damaged || e->stopping || !e->wal) return false;
  return engine_now_ns(e) >= e->reopen->next_ns;
}

/* The store in the making. */
struct making {
  struct store_ref *old, *made;
  uint32_t generation, number;
  char *tmp, *dir;              /* `dir` from when it is complete on */
  struct wal_pos from, at, end; /* replay */
};

/* No trimming under way goes by what was known before. mu held; dropped and retaken. */
static void await_maint(dw_engine *e) {
  e->log_users.installing++;
  while (e->log_users.maint_busy) pipeline_wait_moved(e, UINT64_MAX);
  e->log_users.installing--;
  pipeline_moved(e);
}

/* Durably: what has a name for good must not be found in part. */
static int remove_made(dw_engine *e, const struct making *m) {
  bool there = false;
  int rc = env_remove_tree(e->env, m->tmp);
  if (rc == DW_OK) rc = e->env->ops->exists(e->env, m->dir, &there);
  if (rc == DW_OK && there) rc = e->env->ops->rename(e->env, m->dir, m->tmp);
  if (rc == DW_OK) rc = e->env->ops->sync_dir(e->env, e->dir);
  return rc == DW_OK && there ? env_remove_tree(e->env, m->tmp) : rc;
}

static int keep_log(dw_engine *e, struct making *m) {
  struct wal_pos persisted;
  int rc = m->old->store->ops->marker(m->old->store, true, &persisted);
  if (rc) return rc;
  pthread_mutex_lock(&e->mu);
  e->reopen->keep = persisted;
  e->reopen->keeps = true;
  await_maint(e);
  pthread_mutex_unlock(&e->mu);
  return DW_OK;
}

static int make_store(dw_engine *e, struct making *m) {
  struct store *store = NULL;
  int rc = remove_made(e, m); /* what an attempt before may have left */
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
  return apply_anew(e, store, &m->at, &m->end);
}

/* mu and the apply role held, maint kept away. */
static void replace(dw_engine *e, struct making *m) {
  m->old = store_replace(e, m->made);
  m->old->doomed = true;
  m->made = NULL;
  e->reopen->number = m->number;
  e->reopen->keeps = false;
  e->persisted_lsn = m->from.lsn;
  e->trouble.errors_outlived = 0; /* of the old store */
  engine_log(e, DW_LOG_INFO, "opened the store anew and replayed LSN %llu to %llu", (unsigned long long)m->from.lsn + 1,
             (unsigned long long)m->end.lsn);
  apply_works(e);
}

/* Keeps this thread's message. */
static void give_up(dw_engine *e, struct making *m) {
  char why[400];
  dw_error_copy(why, sizeof why);
  store_ref_put(m->made);
  m->made = NULL;
  const bool gone = m->tmp && m->dir && remove_made(e, m) == DW_OK;
  pthread_mutex_lock(&e->mu);
  if (gone) e->reopen->keeps = false; /* else the next step sees to it, or the next open takes what is there */
  if (!e->stopping) engine_log(e, DW_LOG_WARN, "the store can't be opened anew, will be tried again: %s", why);
  pthread_mutex_unlock(&e->mu);
}

void reopen_step(dw_engine *e) {
  struct reopen *r = e->reopen;
  const bool for_space = room_wants_reopen(e);
  const bool mend = mendable(e); /* else what an attempt has left is to go */
  apply_role_take(e);            /* nothing is applied meanwhile, and nobody else replaces store or log */
  struct making m = {.old = e->store, .generation = e->node.generation, .number = r->number + 1, .end = e->applied};
  pthread_mutex_unlock(&e->mu);

  m.tmp = path_store_new(e->dir, m.generation);
  m.dir = path_store(e->dir, m.generation, m.number);
  int rc = !m.tmp || !m.dir ? DW_NO_MEMORY : mend ? make_store(e, &m) : remove_made(e, &m);
  if (rc) give_up(e, &m);

  pthread_mutex_lock(&e->mu);
  struct store_ref *old = NULL;
  if (rc == DW_OK && !mend) r->keeps = false;
  if (rc == DW_OK && mend) {
    e->log_users.installing++;
    await_maint(e);
    replace(e, &m);
    e->log_users.installing--;
    background_scrub(e);
    old = m.old;
  }
  if (for_space) room_reopen_tried(e);
  if (!r->pause_ns) r->pause_ns = PAUSE_MIN_NS;
  r->pause_ns = 2 * r->pause_ns < PAUSE_MAX_NS ? 2 * r->pause_ns : PAUSE_MAX_NS;
  r->next_ns = engine_now_ns(e) + r->pause_ns;
  apply_role_release(e);
  pthread_mutex_unlock(&e->mu);
  store_retire(e, old); /* closes it, unless iterators are left */
  free(m.tmp);
  free(m.dir);
  pthread_mutex_lock(&e->mu);
}
