/* See history.h. */
#include "engine/role/history.h"

#include <stdlib.h>
#include <string.h>

#include "engine/core/cancel_guard.h"
#include "engine/core/internal.h"
#include "engine/role/withhold.h"
#include "wal/base/status.h"

#define FILE_NAME "UNVERIFIED"
#define DECLARED "declared\n" /* its content, if an operator has written it */

/* ---- the answer ------------------------------------------------------------------------------------ */

dw_history history_get(dw_engine *e) {
  engine_lock(e);
  const struct epoch_record gap = e->epochs.last_gap;
  engine_unlock(e);
  return (dw_history){.unverified = history_unverified(e),
                      .gap = (dw_history_gap)gap.gap,
                      .gap_epoch = gap.epoch,
                      .gap_lsn = gap.start.lsn,
                      .gap_ms = gap.wall_ns / 1000000};
}

dw_history_gap history_gap_before(dw_engine *e, uint64_t *epoch) {
  struct epoch_record found = {0};
  engine_lock(e);
  for (size_t i = 0; i < e->epochs.count; i++)
    if (e->epochs.records[i].gap && e->epochs.records[i].epoch < *epoch) found = e->epochs.records[i];
  engine_unlock(e);
  *epoch = found.epoch;
  return (dw_history_gap)found.gap;
}

uint64_t history_last_epoch(dw_engine *e) {
  struct epoch_record last;
  return engine_last_epochs(e, &last, 1) ? last.epoch : 0;
}

struct epoch_record history_last_copy(dw_engine *e) {
  struct epoch_record found = {0};
  engine_lock(e);
  for (size_t i = 0; i < e->epochs.count; i++)
    if (e->epochs.records[i].gap == DW_GAP_COPY) found = e->epochs.records[i];
  engine_unlock(e);
  return found;
}

uint64_t history_gap_epoch(const dw_engine *e) {
  return e->epochs.gap_epoch;
}

bool history_unverified(dw_engine *e) {
  return e->history.unverified;
}

bool history_runs_on_copy(dw_engine *e) {
  return history_unverified(e) || history_last_copy(e).epoch;
}

bool history_may_lack_writes(dw_engine *e) {
  engine_lock(e);
  const struct epoch_record *last = e->epochs.count ? &e->epochs.records[e->epochs.count - 1] : NULL;
  const bool replaced = last && last->node_id == e->node.node_id && last->epoch > e->node.own_epoch;
  engine_unlock(e);
  return replaced || history_unverified(e);
}

const char *history_gap_text(dw_history_gap gap) {
  return gap == DW_GAP_RESTORE  ? "a restore from a backup"
         : gap == DW_GAP_FORCED ? "a forced promotion"
                                : "a start from a copied data directory";
}

/* ---- unverified nodes ------------------------------------------------------------------------------ */

int history_file_write(struct env *env, const char *dir) {
  return env_write_file_atomic(env, dir, FILE_NAME, "\n", 1);
}

static void set_unverified(dw_engine *e, uint64_t least_ns) {
  e->history.since_ns = engine_now_ns(e) + least_ns;
  e->history.unverified = true;
}

int history_open(dw_engine *e) {
  bool exists = false;
  const int rc = state_file_exists(e->env, e->dir, FILE_NAME, &exists);
  if (exists) set_unverified(e, 0);
  e->history.opened_declared = history_declared(e);
  return rc;
}

bool history_opened_declared(const dw_engine *e) {
  return e->history.opened_declared;
}

uint64_t history_declared_epoch(const dw_engine *e) {
  return e->history.declared_epoch;
}

bool history_declared(dw_engine *e) {
  uint8_t *bytes = NULL;
  size_t n = 0;
  char *path = history_unverified(e) ? path_join(e->dir, FILE_NAME) : NULL;
  const bool declared = path && env_read_file(e->env, path, strlen(DECLARED), &bytes, &n) == DW_OK &&
                        n == strlen(DECLARED) && memcmp(bytes, DECLARED, n) == 0;
  free(bytes);
  free(path);
  return declared;
}

int history_suspect(dw_engine *e) {
  return history_suspect_for(e, 0);
}

int history_suspect_for(dw_engine *e, uint64_t least_ns) {
  pthread_mutex_lock(&e->node_mu);
  set_unverified(e, least_ns);
  const int rc = history_file_write(e->env, e->dir);
  pthread_mutex_unlock(&e->node_mu);
  return rc;
}

/* A file that survives makes the next opening too cautious, which is safe. */
static void end_unverified(dw_engine *e) {
  pthread_mutex_lock(&e->node_mu);
  (void)state_file_delete(e->env, e->dir, FILE_NAME);
  e->history.unverified = false;
  pthread_mutex_unlock(&e->node_mu);
}

bool history_has_had_primary(const dw_engine *e) {
  return e->history.has_had_primary;
}

void history_note_primary(dw_engine *e) {
  e->history.has_had_primary = true;
}

void history_caught_up(dw_engine *e, uint64_t as_of_ns) {
  if (!history_unverified(e) || as_of_ns < e->history.since_ns) return;
  if (engine_replica_sync(e, NULL) != DW_OK) return;
  end_unverified(e);
  engine_log(e, DW_LOG_INFO, "this node began with copied data, and has now caught up with the primary");
}

void history_epoch_begun(dw_engine *e, dw_history_gap gap) {
  history_note_primary(e);
  if (gap == DW_GAP_COPY) withhold_note_copy(e); /* first, so that one of the two files exists after a crash */
  if (history_unverified(e)) end_unverified(e);
  withhold_note_own_epoch(e);
  if (gap)
    engine_log(e, DW_LOG_WARN,
               "after %s, this cluster may lack writes that were confirmed after LSN %llu. It does not decide "
               "prepared transactions from before this point by itself",
               history_gap_text(gap), (unsigned long long)history_get(e).gap_lsn);
}

/* ---- the public calls ------------------------------------------------------------------------------ */

int dw_history_get(dw_engine *e, dw_history *out) {
  CANCEL_GUARD;
  if (!e || !out) return dw_fail_null("dw_history_get", e ? "the output pointer" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  *out = history_get(e);
  return DW_OK;
}

int dw_declare_copy(dw_engine *e) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_declare_copy", "the engine");
  if (engine_ours(e)) return DW_INVALID;
  if (e->read_only) return dw_fail(DW_READ_ONLY, "nothing was done: this engine was opened read-only");
  const unsigned call = engine_call_begin(e);
  const bool was_suspended = withhold_is_suspended(e); /* only then does the operator overrule a suspension */
  int rc = history_suspect(e);
  engine_lock(e);
  const bool writes = is_primary(e) && !e->tenure.fenced;
  engine_unlock(e);
  if (rc == DW_OK && writes) rc = engine_begin_after_gap(e);
  const struct dw_message why = dw_error_keep();
  if (rc == DW_OK && writes) e->history.declared_epoch = history_gap_epoch(e);
  engine_check_copy(e); /* first, because the new gap may reveal an erasure */
  if (rc == DW_OK && writes && was_suspended) withhold_overrule(e);
  engine_call_end(e, call);
  return dw_fail_again(rc, &why);
}

int dw_declare_copy_dir(const char *dir) {
  CANCEL_GUARD;
  struct env *env = env_posix();
  struct env_file *lock = NULL;
  struct node_file node;
  if (!dir) return dw_fail_null("dw_declare_copy_dir", "the directory");
  int rc = node_file_load(env, dir, &node);
  if (rc) return rc == DW_NOT_FOUND ? dw_fail(DW_INVALID, "%s: not a data directory (no NODE file)", dir) : rc;
  char *path = path_join(dir, "LOCK");
  rc = path ? env->ops->lock(env, path, &lock) : DW_NO_MEMORY;
  free(path);
  if (rc) return rc;
  rc = env_write_file_atomic(env, dir, FILE_NAME, DECLARED, strlen(DECLARED));
  if (rc == DW_OK) rc = withhold_forget(env, dir);
  env->ops->unlock(lock);
  return rc;
}
