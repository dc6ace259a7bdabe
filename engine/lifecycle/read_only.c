/* dw_open_read_only: opens a data directory without changing it, whether or not a writer has it open.
 *
 *   NODE -> the store's files, all held open -> the log after them, in memory (wal_overlay.c)
 *
 * The result is what an open would show after a crash at this moment. Nothing is repaired, truncated or written, and
 * no lock is taken. Meanwhile the writer deletes compacted table files and flushed log segments, and a bootstrap
 * replaces both. Each of these shows up as a missing file, or as a log that does not continue where the store ends,
 * and the whole open is then retried. An error that persists over several attempts is damage.
 *
 * The log may end in commits that wait for followers. A running writer publishes which of them it has applied
 * (applied_lsn_file.h), so the open waits once for that update. It detects the writer by testing the writer's lock. */
#include "engine/lifecycle/read_only.h"

#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply.h"
#include "engine/clock/cluster_time.h"
#include "engine/commit/commit_gate_run.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/encryption/encryption.h"
#include "engine/format/format_key.h"
#include "engine/lifecycle/applied_lsn_file.h"
#include "engine/lifecycle/beside_writer.h"
#include "engine/lifecycle/open.h"
#include "engine/lifecycle/wal_overlay.h"
#include "engine/read/key_count.h"
#include "engine/role/epochs.h"
#include "engine/role/parting.h"
#include "engine/role/role.h"
#include "engine/store/readonly_overlay.h"
#include "wal/base/status.h"

int engine_refuse_read_only(const dw_engine *e) {
  return e->read_only ? dw_fail(DW_READ_ONLY, "%s is open for reading only", e->name) : DW_OK;
}

static int open_files(dw_engine *e, struct store **out) {
  struct store_options so = {.env = e->env,
                             .keys = encryption_ring(e),
                             .block_cache_bytes = e->opt.block_cache_bytes,
                             .read_only = true,
                             .beside = true,
                             .must_exist = true};
  char *path = NULL;
  int rc = store_dir_present(e->env, e->dir, e->node.generation, &path);
  if (rc == DW_OK) rc = e->sops->open(path, &so, out);
  free(path);
  if (rc != DW_NOT_FOUND) return rc;
  bool log = false;
  path = path_generation(e->dir, "wal", e->node.generation);
  rc = path ? wal_exists(e->env, path, &log) : DW_NO_MEMORY;
  free(path);
  if (rc) return rc;
  return log ? dw_fail(DW_CORRUPT, "%s: the log exists, but the store is missing", e->name)
             : dw_fail(DW_NOT_FOUND, "%s has no data yet", e->name);
}

static int read_log(dw_engine *e, struct wal_overlay *log) {
  if (hash128_zero(&e->node.cluster_id)) { /* a follower that waits for its first primary */
    log->end = log->log_end = log->from;
    return DW_OK;
  }
  char *dir = path_generation(e->dir, "wal", e->node.generation);
  char *lock = path_join(e->dir, "LOCK");
  log->lock = lock;
  int rc = dir && lock ? wal_overlay_read(log, dir) : DW_NO_MEMORY;
  log->lock = NULL;
  free(lock);
  free(dir);
  return rc;
}

/* Limits the read to what a delayed follower has applied: its published position, or its store's if that is later. */
static int find_delay(dw_engine *e, struct wal_overlay *log) {
  struct delay_file note;
  struct delay_part part;
  int rc = delay_file_load(e->env, e->dir, &note);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  log->lags = true;
  rc = delay_part_load(log->store, log->from.lsn, &part);
  if (part.lsn > log->applied.lsn) log->applied = (struct wal_pos){part.lsn, log->from.epoch, log->from.chain};
  return rc;
}

/* Makes the store and the overlay visible to readers. Takes ownership of the store. */
static int show(dw_engine *e, const struct wal_overlay *log) {
  struct store *view;
  int rc = readonly_overlay_create(log->store, log->runs, log->count, &log->end, &view);
  if (rc) return rc;
  struct store_ref *ref = store_ref_create(e->env, view, e->dir);
  if (!ref) {
    view->ops->close(view);
    return DW_NO_MEMORY;
  }
  e->store = ref;
  format_shown(e);
  if (!log->lags || !log->time) cluster_time_set_bound(e, e->stored_time); /* otherwise the exact time is known */
  cluster_time_seen(e, log->time);
  e->applied = log->end;
  e->persisted_lsn = log->from.lsn;
  role_log_recovered(e, &log->log_end);
  commit_reset(e, log->end.lsn);
  commit_log_reached(e, log->log_end.lsn, 0, engine_now_ns(e));
  applied_show(e);
  atomic_store(&e->commit_lsn, UINT64_MAX);
  if (log->newer[0]) {
    dw_fail(DW_UNSUPPORTED, "%s", log->newer);
    apply_newer_release(e);
  }
  /* The data must stay readable in any case, and nothing depends on these records here. */
  engine_load_stored_records(e);
  return DW_OK;
}

/* Makes one attempt. If `patient`, returns DW_TIMEOUT when a short wait may reveal more commits. */
static int try_open(dw_engine *e, bool patient) {
  struct store *files = NULL;
  struct wal_overlay log = {.env = e->env, .supported_features = e->supported_features, .epochs = &e->epochs};
  int rc = node_file_load(e->env, e->dir, &e->node);
  if (rc == DW_OK) rc = open_files(e, &files);
  if (rc || !files) return rc;
  log.store = files;
  (void)applied_lsn_file_read(e->env, e->dir, &log.applied); /* read it first, so that the log contains that position */
  rc = format_key_find(files, e->supported_features);
  if (rc == DW_OK) rc = files->ops->marker(files, true, &log.from);
  if (rc == DW_OK) rc = epochs_load(e, files, &e->epochs);
  if (rc == DW_OK) rc = cluster_time_load(e, files, &e->stored_time);
  store_marker_at_genesis(&log.from, &e->node.cluster_id);
  log.node_id = e->node.node_id;
  log.follows = e->node.follows;
  log.promised_epoch = e->node.promised_epoch;
  if (e->epochs.count) log.last_owner = e->epochs.records[e->epochs.count - 1].node_id;
  if (rc == DW_OK) rc = find_delay(e, &log);
  if (rc == DW_OK) rc = read_log(e, &log);
  if (rc == DW_OK && patient && log.undecided) {
    wal_overlay_drop(&log);
    rc = dw_fail(DW_TIMEOUT, "commits up to LSN %llu are waiting for follower acknowledgements",
                 (unsigned long long)log.log_end.lsn);
  }
  if (rc == DW_OK) return show(e, &log);
  const struct dw_message why = dw_error_keep();
  if (log.store) log.store->ops->close(log.store);
  return dw_fail_again(rc, &why);
}

static void pause_for(dw_engine *e, uint64_t ns) {
  const uint64_t until = engine_now_ns(e) + ns;
  engine_lock(e);
  while (env_cond_wait(e->env, &e->moved_cond, &e->mu, until)) {
  }
  engine_unlock(e);
}

static int open_with_retries(dw_engine *e) {
  struct read_attempts attempts = {0};
  bool patient = true;
  for (int rc; (rc = try_open(e, patient)) != DW_OK;) {
    if (rc == DW_TIMEOUT) {
      patient = false;
      pause_for(e, 2 * APPLIED_LSN_FILE_NS);
      continue;
    }
    const uint64_t pause_ns = rc == DW_CORRUPT || rc == DW_IO ? read_attempts_next_pause(&attempts) : 0;
    if (!pause_ns) return rc;
    pause_for(e, pause_ns);
  }
  return DW_OK;
}

int open_to_read(dw_engine *e, const struct key_source *key) {
  bool there = false;
  e->read_only = true;
  int rc = e->env->ops->exists(e->env, e->name, &there);
  if (rc == DW_OK && !there) rc = dw_fail(DW_NOT_FOUND, "%s does not exist", e->name);
  if (rc == DW_OK) rc = engine_hold_directory(e);
  if (rc == DW_OK) rc = encryption_open_ring(e, key, false);
  if (rc) return rc;
  if ((rc = open_with_retries(e))) return rc;
  if (parting_count(e))
    engine_log(e, DW_LOG_WARN, "cannot list the diverged commits in DIR/diverged: %s", dw_last_error());
  key_count_step(e);
  return DW_OK;
}

static int open_read_only(const char *dir, const dw_options *opt, const struct key_source *key, dw_engine **out) {
  CANCEL_GUARD;
  const struct engine_config config = {.read_only = true, .key_source = key};
  dw_options used;
  if (!out) return dw_fail(DW_INVALID, "dw_open_read_only: the output pointer must not be NULL");
  dw_options_init(&used);
  used.role = DW_FOLLOWER;
  if (opt) { /* the struct's size is unknown, so read only fields that every version has */
    used.block_cache_bytes = opt->block_cache_bytes;
    used.log = opt->log;
    used.log_arg = opt->log_arg;
  }
  const int rc = engine_open(dir, &used, &config, out);
  if (rc == DW_OK && opt && opt->log && (opt->listen || opt->primary))
    opt->log(opt->log_arg, DW_LOG_WARN,
             "a read-only engine does not replicate, so the options listen and primary have no effect");
  return rc;
}

int dw_open_read_only(const char *dir, const dw_options *opt, dw_engine **out) {
  return open_read_only(dir, opt, NULL, out);
}

int dw_open_read_only_encrypted(const char *dir, const dw_options *opt, const dw_master_key *key, dw_engine **out) {
  struct key_source source;
  const int rc = key_source_of(key, &source);
  return rc ? rc : open_read_only(dir, opt, &source, out);
}
