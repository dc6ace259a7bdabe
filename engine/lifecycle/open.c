/* Opening and closing.
 *
 *   lock -> NODE -> store -> log (recovers, see wal/recovery.c) -> replay what is known committed
 *        -> the tail above it waits by its own needs -> a primary starts its epoch -> threads
 *
 * A log that is damaged (case X) is repaired from peers if there are any (repair.c) and opened again; else it is
 * refused.
 *
 * Known committed is the largest of: the store's marker, and the commit_lsn fields of the log's blocks. What stands
 * above was logged, but perhaps never confirmed: asynchronous commits are complete by standing in the log; semi-sync
 * ones may have been answered and read here, so a primary that goes on as one takes them as committed; a sync commit
 * stays pending until followers acknowledge it again, and so does what stands behind it. Needs of sync commits that
 * came from the engine's settings follow the settings of this opening; those that a write asked for itself stay as they
 * were.
 */
#include "engine/lifecycle/open.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply.h"
#include "engine/clock/clock_file.h"
#include "engine/clock/cluster_time.h"
#include "engine/commit/commit_gate_run.h"
#include "engine/commit/pipeline.h"
#include "engine/conditional/long_write_engine.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/core/diagnostics/logger.h"
#include "engine/core/options.h"
#include "engine/core/store_ref.h"
#include "engine/encryption/encryption.h"
#include "engine/expiry/sweep.h"
#include "engine/lifecycle/lost_log.h"
#include "engine/log_readers/log_readers.h"
#include "engine/format/features.h"
#include "engine/format/format_key.h"
#include "engine/lifecycle/copy_detect.h"
#include "engine/lifecycle/open_parallel_sync.h"
#include "engine/lifecycle/read_only.h"
#include "engine/lifecycle/store_reopen.h"
#include "engine/maintenance/disk_reserve.h"
#include "engine/maintenance/disk_space.h"
#include "engine/maintenance/scrub_run.h"
#include "engine/modules/system_records.h"
#include "engine/role/removed.h"
#include "engine/read/key_count.h"
#include "engine/read/open_handles.h"
#include "engine/role/epochs.h"
#include "engine/role/known_nodes_run.h"
#include "engine/role/parting.h"
#include "engine/role/role.h"
#include "engine/role/withhold.h"
#include "engine/store/large_values.h"
#include "wal/base/process/fork_guard.h"
#include "wal/base/status.h"

#define REPAIR_AT_OPEN_NS 60000000000ull /* no new question to a peer after that */
#define REPAIR_ROUNDS 4
#define WORTH_LOADING 8 /* batches */

static void wal_log(void *arg, int level, const char *line) {
  engine_log(arg, level, "%s", line);
}

static void wal_damaged(void *arg) {
  background_scrub(arg);
}

static int open_store_as(dw_engine *e, const char *dir, bool must_exist, bool loading, struct store **out) {
  struct store_options so = {.env = e->env,
                             .keys = encryption_ring(e),
                             .large = e->large,
                             .pacing = &e->pacing,
                             .counts = e->latency_stats.on ? &e->latency_stats.blocks : NULL,
                             .damaged = store_damage_note,
                             .damaged_arg = e,
                             .writes_refused = disk_space_writes_refused(e),
                             .loading = loading,
                             .pause_compactions = disk_space_pauses_compactions(e),
                             .block_cache_bytes = e->opt.block_cache_bytes,
                             .record_cache_bytes = e->opt.record_cache_bytes,
                             .memtable_bytes = e->opt.memtable_bytes,
                             .must_exist = must_exist};
  int rc = e->sops->open(dir, &so, out);
  if (rc) return rc;
  if ((rc = format_key_find(*out, e->supported_features)) == DW_OK) return DW_OK;
  char why[400];
  dw_error_copy(why, sizeof why);
  e->sops->close(*out);
  *out = NULL;
  return dw_fail(rc, "%s: %s", dir, why);
}

int engine_open_store(dw_engine *e, const char *dir, bool must_exist, struct store **out) {
  return open_store_as(e, dir, must_exist, false, out);
}

/* A log is never found without the store that was made before it: both names are durable before there is a segment. */
static int name_log(dw_engine *e, const char *dir, bool named, bool *there) {
  int rc = wal_exists(e->env, dir, there);
  if (rc || *there || named) return rc;
  rc = e->env->ops->mkdir(e->env, dir);
  return rc ? rc : e->env->ops->sync_dir(e->env, e->dir);
}

int engine_open_wal(dw_engine *e, const struct node_file *of, const struct wal_pos *base,
                    const struct wal_pos *must_reach, struct wal_recovery *rec, struct wal **out) {
  char *dir = path_generation(e->dir, "wal", of->generation);
  if (!dir) return DW_NO_MEMORY;
  uint64_t most;
  const uint64_t segment_bytes = disk_space_segment_bytes(e, &most);
  struct wal_options wo = {.env = e->env,
                           .cluster_id = of->cluster_id,
                           .node_id = of->node_id,
                           .segment_bytes = segment_bytes,
                           .most_bytes = most,
                           .tail_cache_bytes = e->memory.log_cache,
                           .base = *base,
                           .must_reach = *must_reach,
                           .sync_later = is_primary(e), /* open_log does, mostly with its epoch's record */
                           .names_synced = e->log_named,
                           .sync_times = e->latency_stats.on ? &e->latency_stats.syncs : NULL,
                           .log = wal_log,
                           .damaged = wal_damaged,
                           .log_arg = e};
  e->log_named = false; /* a repair makes new ones */
  bool there = false;
  int rc = name_log(e, dir, wo.names_synced, &there);
  if (rc == DW_OK) rc = wal_open(dir, &wo, rec, out);
  /* Older versions made the first segment before this sync, and nothing else: a crash may have come between. */
  if (rc == DW_OK && there && !rec->end.epoch && (rc = e->env->ops->sync_dir(e->env, e->dir))) {
    (void)wal_close(*out);
    *out = NULL;
  }
  free(dir);
  return rc;
}

static int new_node(dw_engine *e) {
  struct node_file *n = &e->node;
  *n = (struct node_file){.generation = 1, .created_wall_ns = e->env->ops->wall_ns(e->env)};
  return node_file_renew(e->env, n, e->opt.node_id);
}

int engine_hold_directory(dw_engine *e) {
  if (!e->env->ops->hold_dir) return (e->dir = strdup(e->name)) ? DW_OK : dw_fail_nomem(strlen(e->name));
  int rc = e->env->ops->hold_dir(e->env, e->name, &e->dir);
  e->held = rc == DW_OK;
  return rc;
}

static void let_go_directory(dw_engine *e) {
  if (e->held)
    e->env->ops->let_go_dir(e->env, e->dir);
  else
    free(e->dir);
  free(e->name);
}

/* It is ours: other users of the machine have no business there. */
static void keep_others_out(dw_engine *e, bool there, bool new) {
  bool changed = false;
  if (!e->env->ops->keep_others_out) return;
  if (e->env->ops->keep_others_out(e->env, e->dir, !there, &changed))
    engine_log(e, DW_LOG_WARN,
               "cannot restrict access to the data directory, so other users of this machine can read the data: %s",
               dw_last_error());
  else if (changed)
    engine_log(e, new ? DW_LOG_INFO : DW_LOG_WARN,
               "%s was accessible to other users of this machine; their permissions have been removed", e->dir);
}

/* LOCK and NODE. *there: the directory was, before. */
static int open_directory(dw_engine *e, const char *const *own_files, const struct key_source *key, bool *there) {
  int rc = e->env->ops->exists(e->env, e->name, there);
  if (rc == DW_OK) rc = e->env->ops->mkdir(e->env, e->name);
  if (rc == DW_OK) rc = engine_hold_directory(e);
  if (rc) return rc;
  char *lock = path_join(e->dir, "LOCK");
  if (!lock) return DW_NO_MEMORY;
  bool save = false;
  /* Look before touching: a foreign directory gets no LOCK file. */
  rc = node_file_load_beside(e->env, e->dir, own_files, &e->node);
  if (rc == DW_OK || rc == DW_NOT_FOUND) {
    int lock_rc = e->env->ops->lock(e->env, lock, &e->lock);
    /* Another process may have made or changed the directory before it let go of the lock: look again. */
    rc = lock_rc ? lock_rc : node_file_load_beside(e->env, e->dir, own_files, &e->node);
  }
  free(lock);
  bool new = rc == DW_NOT_FOUND;
  int key_rc = rc == DW_OK || new ? encryption_open_ring(e, key, true) : DW_OK; /* before anything changes */
  if (key_rc == DW_OK && rc == DW_OK) key_rc = encryption_check_store(e);
  if (key_rc) return key_rc;
  if (new) {
    save = true;
    rc = new_node(e);
    e->node.follows = !is_primary(e);
    /* The first one, for role_open to begin. Where there are others, whoever has noted an epoch and no data has lost
     * it. */
    e->node.own_epoch = e->noted_epoch = is_primary(e) && engine_alone(e);
  }
  /* The process that wrote NODE may have died before it synced the directory. That matters in two cases. Until the node
   * has a cluster, nothing else syncs NODE. And a promise in NODE is confirmed to a candidate that asks again. */
  const bool needs_sync = hash128_zero(&e->node.cluster_id) || e->node.promised_epoch > e->node.own_epoch;
  if (rc == DW_OK && needs_sync && !new) rc = e->env->ops->sync_dir(e->env, e->dir);
  if (rc == DW_OK && !new) rc = copy_detect_open(e);
  if (rc) return rc;
  if (e->opt.node_id && e->opt.node_id != e->node.node_id)
    return dw_fail(DW_INVALID, "%s belongs to node id %llu, not %llu as configured", e->dir,
                   (unsigned long long)e->node.node_id, (unsigned long long)e->opt.node_id);
  if (is_primary(e) && hash128_zero(&e->node.cluster_id)) {
    save = true;
    rc = e->env->ops->random(e->env, e->node.cluster_id.b, 16);
    if (e->host && e->host->protects) cluster_id_protect(&e->node.cluster_id);
  }
  if (rc == DW_OK) keep_others_out(e, *there, new);
  if (rc == DW_OK && save) rc = node_file_save(e->env, e->dir, &e->node);
  if (rc == DW_OK && save) known_mark_new(e);
  if (rc == DW_OK && new) rc = copy_detect_open(e); /* behind NODE, without which nothing may stand there */
  if (rc == DW_OK && new && (is_primary(e) && encryption_ring(e))) rc = key_ring_generate(encryption_ring(e));
  bool delayed = false;
  if (rc == DW_OK) rc = node_dir_clean(e->env, e->dir, e->node.generation, &delayed);
  if (rc == DW_OK) rc = delay_open(e, delayed);
  if (rc == DW_OK) rc = store_dirs_settle(e->env, e->dir, e->node.generation);
  return rc;
}

static int open_store(dw_engine *e, bool loading) {
  char *dir = path_generation(e->dir, "store", e->node.generation);
  char *log = path_generation(e->dir, "wal", e->node.generation);
  struct store *store = NULL;
  /* The store is made before the log: where there is a log, a store that is gone is not to be made anew. */
  bool log_exists = false;
  int rc = dir && log ? wal_exists(e->env, log, &log_exists) : DW_NO_MEMORY;
  if (rc == DW_OK && log_exists) wal_free_reserve(e->env, log); /* a full disk may leave no other space to open */
  if (rc == DW_OK) rc = open_store_as(e, dir, log_exists, loading, &store);
  if (rc == DW_NOT_FOUND) rc = dw_fail_prefix(DW_CORRUPT, "the log exists, but the store is missing");
  struct store_ref *ref = rc == DW_OK ? store_ref_create(e->env, store, dir) : NULL;
  if (rc == DW_OK && !ref) {
    e->sops->close(store);
    rc = DW_NO_MEMORY;
  }
  e->store = ref;
  if (rc == DW_OK) format_shown(e);
  if (rc == DW_OK) rc = e->sops->marker(store, true, &e->applied);
  if (rc == DW_OK) rc = epochs_load(e, store, &e->epochs);
  if (rc == DW_OK) rc = cluster_time_load(e, store, &e->stored_time);
  free(dir);
  free(log);
  return rc;
}

static int reopen_store(dw_engine *e, bool loading) {
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  store_ref_put(e->store);
  e->store = NULL;
  int rc = open_store(e, loading);
  store_marker_at_genesis(&e->applied, &e->node.cluster_id);
  return rc;
}

/* RocksDB begins to merge table files when there are a few, and again with each few that follow. Where more than that
 * have to be replayed, it merges nothing meanwhile, and all at once afterwards: that is less work, and nobody waits for
 * it. What is left then goes the usual way, so that its files do not become too many: writes would wait. */
static int replay(dw_engine *e, dw_lsn commit) {
  int rc = apply_until(e, commit, STORE_MERGE_FILES - 1);
  if (rc || e->applied.lsn >= commit) return rc;
  struct store_health health;
  e->store->store->ops->health(e->store->store, &health);
  if (health.large_writes < WORTH_LOADING) return apply_until(e, commit, UINT64_MAX);
  rc = reopen_store(e, true);
  if (rc) return rc;
  rc = apply_until(e, commit, health.large_writes - 1);                 /* to close it may make one more */
  if (rc == DW_OK || rc == DW_UNSUPPORTED) rc = reopen_store(e, false); /* the second is met again */
  return rc ? rc : apply_until(e, commit, UINT64_MAX);
}

/* Installs the system records that have these features. Without a log, it reads only the store. */
static int load_records(dw_engine *e, uint32_t features, struct wal *wal) {
  struct record_search records = {.engine = e, .cluster_id = e->node.cluster_id, .features = features};
  const int rc = system_records_find(&records, e->store->store, wal, &e->applied, UINT64_MAX);
  if (rc == DW_OK) system_records_install(&e->modules, &records);
  system_records_free(&records);
  return rc;
}

void engine_load_stored_records(dw_engine *e) {
  /* One at a time, so that a damaged record does not hide the others. */
  EACH_MODULE(m) {
    if (m->record && m->record->feature != BLOCK_FEATURE_ENCRYPTION) (void)load_records(e, m->record->feature, NULL);
  }
}

/* Applies what is known to be committed, and puts the rest into the commit gate. */
static int engine_replay(dw_engine *e, const struct wal_recovery *rec) {
  store_marker_at_genesis(&e->applied, &e->node.cluster_id);
  const uint32_t with_records = e->modules.record_features;
  int rc = load_records(e, with_records, rec->block_flags & with_records ? e->wal : NULL);
  if (rc == DW_OK) rc = role_decide(e, rec);
  if (rc) return rc;
  role_forget_lack(e, &rec->end);
  const bool none = !rec->blocks || rec->which == WAL_REC_STORE_AHEAD; /* that the store has last */
  cluster_time_seen(e, rec->max_wall_ns);
  if (none) cluster_time_set_bound(e, e->stored_time);
  dw_lsn commit = rec->max_commit_lsn > e->applied.lsn ? rec->max_commit_lsn : e->applied.lsn;
  if ((rc = delay_before_replay(e, &commit))) return rc;
  if (commit > rec->end.lsn) commit = rec->end.lsn;
  commit_reset(e, commit);
  commit_log_reached(e, rec->end.lsn, rec->end.lsn, engine_now_ns(e));
  role_log_recovered(e, &rec->end);
  e->persisted_lsn = e->applied.lsn;
  dw_lsn from = e->applied.lsn;
  uint64_t start = engine_now_ns(e);
  rc = replay(e, commit);
  if (rc == DW_NOT_FOUND)
    rc = dw_fail(DW_CORRUPT,
                 "%s: the log starts at LSN %llu, but the store ends at LSN %llu; the commits between them are missing",
                 e->dir, (unsigned long long)rec->oldest_lsn, (unsigned long long)e->applied.lsn);
  if (rc == DW_UNSUPPORTED && is_primary(e))
    return dw_fail_prefix(
        rc,
        "%s: cannot open as primary: the log contains data that only a newer release can apply. Nothing was changed",
        e->dir);
  if (rc == DW_UNSUPPORTED) {
    apply_newer_release(e);
    rc = DW_OK;
  }
  if (rc == DW_OK && is_primary(e)) rc = role_queue_tail(e);
  if (rc == DW_OK && !e->trouble.log_newer) rc = apply_until(e, e->gate.commit, UINT64_MAX);
  applied_show(e);
  atomic_store(&e->commit_lsn, is_primary(e) ? e->gate.commit : UINT64_MAX);
  e->unapplied_bytes = e->gate.count ? e->unapplied_bytes : 0;
  if (rc == DW_OK && e->applied.lsn > from)
    engine_log(e, DW_LOG_INFO, "replayed LSN %llu to %llu in %.1f ms", (unsigned long long)from + 1,
               (unsigned long long)e->applied.lsn, (double)(engine_now_ns(e) - start) / 1e6);
  return rc;
}

/* ---- a log that does not open ------------------------------------------------------------------- */

/* Repairs what the finder names. DW_OK: at least one segment was. why: what was tried. */
static int repair_log(dw_engine *e, const struct block_source *source, const struct wal_pos *reach,
                      uint64_t deadline_ns, char *why, size_t cap) {
  char *dir = path_generation(e->dir, "wal", e->node.generation);
  if (!dir) return DW_NO_MEMORY;
  struct wal_damage *all = NULL;
  size_t n = 0, repaired = 0;
  struct wal_find find = {.env = e->env,
                          .dir = dir,
                          .cluster_id = e->node.cluster_id,
                          .node_id = e->node.node_id,
                          .above = reach->lsn,
                          .reach = *reach};
  struct repair_run run = {.env = e->env,
                           .dir = dir,
                           .cluster_id = e->node.cluster_id,
                           .node_id = e->node.node_id,
                           .source = source,
                           .deadline_ns = deadline_ns};
  int rc = wal_list_damage(&find, &all, &n);
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    struct repair_result r;
    scrub_log_damage(e, &all[i]);
    if (repair_segment(&run, &all[i], NULL, &r) == DW_OK) {
      scrub_log_repair(e, &all[i], &r);
      scrub_count(e, 1, 1, r.blocks);
      repaired++;
    } else {
      snprintf(why, cap, "%s: %.250s", all[i].name, r.why);
    }
  }
  free(all);
  free(dir);
  return rc ? rc : repaired ? DW_OK : DW_NOT_FOUND;
}

/* Damage side by side may need a second look: a header is rebuilt from the segment before it. */
static int open_or_repair(dw_engine *e, const struct wal_pos *base, const struct wal_pos *reach,
                          struct wal_recovery *rec) {
  char first[500], why[300] = "";
  uint64_t deadline = engine_now_ns(e) + REPAIR_AT_OPEN_NS;
  for (int round = 0;; round++) {
    int rc = engine_open_wal(e, &e->node, base, reach, rec, &e->wal);
    if (rc != DW_CORRUPT && rc != DW_IO) return rc; /* DW_IO: perhaps a sector that can't be read any more */
    if (round == 0) dw_error_copy(first, sizeof first);
    engine_load_stored_records(e); /* they are the newest that can be read, and may name the peers */
    const struct block_source source = quorum_block_source(e);
    if (!source.count) return rc == DW_IO ? rc : dw_fail(rc, "%s; no peer is configured to repair the log from", first);
    if (round < REPAIR_ROUNDS && repair_log(e, &source, reach, deadline, why, sizeof why) == DW_OK) continue;
    if (rc == DW_IO && !why[0]) return dw_fail(rc, "%s", first);
    return dw_fail(rc, "%.250s; repair failed: %s", first,
                   why[0] ? why : "the problem is not one that copying log blocks from a peer can fix");
  }
}

static int open_log(dw_engine *e) {
  if (hash128_zero(&e->node.cluster_id)) return DW_OK; /* a follower that waits for its first primary */
  bool fresh = e->applied.lsn == 0 && hash128_zero(&e->applied.chain);
  /* A log is made at the genesis only, or by engine_install: one that is not there is not to be made anew where the
   * store ends, as if nothing had followed. */
  struct wal_pos genesis = wal_genesis(&e->node.cluster_id), reach = fresh ? genesis : e->applied;
  struct wal_recovery rec;
  int rc = open_or_repair(e, &genesis, &reach, &rec);
  if (rc == DW_CORRUPT && !fresh) rc = lost_log_replace(e, &reach, &rec);
  if (rc) return rc;
  rc = features_readable(e->supported_features, rec.block_flags, "the log");
  if (rc) return dw_fail_prefix(rc, "%s", e->dir);
  rc = engine_replay(e, &rec);
  if (rc == DW_OK && !is_primary(e)) rc = epochs_read(e->wal, &e->applied, &e->epochs);
  if (rc == DW_OK && is_primary(e)) rc = role_open(e, &rec);
  return rc ? rc : wal_sync(e->wal, NULL); /* where no epoch began */
}

/* Sets up the locks and the modules' private state. Call free_engine afterwards, also on failure. */
static int init_state(dw_engine *e) {
  pthread_mutex_init(&e->mu, NULL);
  pthread_mutex_init(&e->node_mu, NULL);
  pthread_mutex_init(&e->retire_mu, NULL);
  pthread_mutex_init(&e->upgrade_mu, NULL);
  pthread_mutex_init(&e->store_damage.mu, NULL);
  pthread_cond_init(&e->background.log.cond, NULL);
  pthread_cond_init(&e->background.apply.cond, NULL);
  pthread_cond_init(&e->moved_cond, NULL);
  atomic_init(&e->fresh_as_of, UINT64_MAX);
  role_init(e);
  pipeline_init(e);
  int rc = cluster_time_create(e);
  if (rc == DW_OK) rc = reopen_create(e);
  if (rc == DW_OK) rc = disk_space_create(e);
  if (rc == DW_OK) rc = scrub_create(e);
  if (rc == DW_OK) rc = key_count_create(e);
  if (rc == DW_OK) rc = known_create(e);
  if (rc == DW_OK) rc = conditional_writes_create(e);
  if (rc == DW_OK) rc = log_readers_create(e);
  return rc ? rc : modules_create(e, &e->modules);
}

static void free_engine(dw_engine *e) {
  modules_destroy(e, &e->modules);
  log_readers_destroy(e);
  conditional_writes_destroy(e);
  known_destroy(e);
  free(e->key_count);
  free(e->scrub);
  free(e->space);
  free(e->reopen);
  cluster_time_destroy(e);
  pipeline_destroy(e);
  large_values_free(e->large);
  pthread_cond_destroy(&e->moved_cond);
  pthread_cond_destroy(&e->background.apply.cond);
  pthread_cond_destroy(&e->background.log.cond);
  pthread_mutex_destroy(&e->store_damage.mu);
  pthread_mutex_destroy(&e->upgrade_mu);
  pthread_mutex_destroy(&e->retire_mu);
  pthread_mutex_destroy(&e->node_mu);
  pthread_mutex_destroy(&e->mu);
  free(e);
}

static int open_to_write(dw_engine *e, const char *const *own_files, const struct key_source *key) {
  bool there = false;
  int rc = open_directory(e, own_files, key, &there);
  if (rc == DW_OK && there) reserve_open(e);
  if (rc == DW_OK) removed_open(e);
  if (rc == DW_OK) rc = known_open(e);
  if (rc == DW_OK) rc = parting_count(e);
  struct parallel_sync beside;
  if (rc == DW_OK) rc = parallel_sync_begin(e, &beside);
  if (rc) return rc;
  rc = parallel_sync_end(&beside, there, open_store(e, false));
  if (rc == DW_OK) rc = open_log(e);
  if (rc == DW_OK) rc = withhold_open(e);
  if (rc == DW_OK) rc = delay_after_open(e);
  if (rc == DW_OK) clock_file_load(e);
  if (rc == DW_OK) reserve_create_early(e);
  if (rc == DW_OK) e->background.last_sync_ns = engine_now_ns(e);
  if (rc == DW_OK && e->threads) key_count_if_small(e);
  if (rc == DW_OK && e->threads) rc = background_start(e);
  if (rc == DW_OK && e->threads) key_count_await(e);
  EACH_MODULE(m) if (rc == DW_OK && e->threads && m->start) rc = m->start(e);
  return rc;
}

static int plan_memory(dw_engine *e, const struct engine_config *config) {
  if (e->host && e->host->memory) {
    e->memory = *e->host->memory;
  } else {
    const struct memory_request request = memory_request_of(&e->opt);
    const int rc = memory_plan_make(&request, &e->memory);
    if (rc) return dw_fail_prefix(rc, "option memory_bytes");
  }
  if (config && config->replay_bytes) e->memory.replay = config->replay_bytes;
  e->opt.block_cache_bytes = e->memory.cache;
  e->opt.memtable_bytes = e->memory.memtable;
  return DW_OK;
}

int engine_open(const char *dir, const dw_options *opt, const struct engine_config *config, dw_engine **out) {
  if (!dir || !*dir || strlen(dir) > 3000) return dw_fail(DW_INVALID, "data directory path is empty or too long");
  dw_engine *e = calloc(1, sizeof *e);
  if (!e) return dw_fail_nomem(sizeof *e);
  e->env = config && config->env ? config->env : env_posix();
  e->host = config ? config->host : NULL;
  const struct key_source *key = config ? config->key_source : NULL;
  if (!key && e->host) key = &e->host->key_source;
  e->latency_stats.on = e->host != NULL;
  e->history.opening_gap = config ? (dw_history_gap)config->gap : DW_GAP_NONE;
  e->threads = config ? config->threads : true;
  e->reads = config && config->reads ? config->reads : ENGINE_READS;
  if (e->reads >= WAL_BLOCK_FEATURED)
    e->supported_features = config && config->features ? config->features : block_features_known();
  atomic_init(&e->format, 1);
  atomic_init(&e->features, 0);
  atomic_init(&e->value_tag, 0);
  e->forks = atomic_load(&fork_guard_count);
  e->sops = config && config->store ? config->store : e->threads ? store_front() : store_rocksdb();
  if (config && config->source) {
    e->source_copy = *config->source;
    e->source = &e->source_copy;
  }
  if (e->threads) e->large = large_values_create();
  int rc = init_state(e);
  if (rc == DW_OK) rc = options_copy(&e->opt, opt);
  if (rc == DW_OK && (rc = plan_memory(e, config)) != DW_OK) options_free(&e->opt);
  if (rc) {
    free_engine(e);
    return rc;
  }
  live_options_store(&e->tuned, &e->opt);
  atomic_init(&e->role, (int)e->opt.role);
  atomic_init(&e->quorum.acks, e->opt.acks);
  e->name = strdup(dir);
  scrub_init(e);
  rc = e->name ? engine_logger_open(e) : dw_fail_nomem(strlen(dir));
  if (rc == DW_OK && !(e->holders = handle_list_create())) rc = DW_NO_MEMORY;
  if (rc == DW_OK) rc = sweep_open(e);
  if (rc == DW_OK && config && config->read_only)
    rc = open_to_read(e, key);
  else if (rc == DW_OK)
    rc = open_to_write(e, config ? config->own_files : NULL, key);
  if (rc) {
    const struct dw_message why = dw_error_keep();
    e->source = NULL; /* the caller's again */
    (void)engine_close(e);
    return dw_fail_again(rc, &why);
  }
  *out = e;
  return DW_OK;
}

int engine_ours(const dw_engine *e) {
  if (e->forks == atomic_load_explicit(&fork_guard_count, memory_order_relaxed)) return DW_OK;
  return dw_fail(DW_INVALID, "this engine was opened before fork() and can be used only in the parent process");
}

void dw_stop(dw_engine *e) {
  CANCEL_GUARD;
  struct request_list done;
  if (!e || engine_ours(e)) return;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  e->stopping = true; /* the tick ends the waiting of those that are just being logged */
  stir(e);
  pipeline_fail_all(e, DW_CLOSED, "the engine is closing", &done);
  pipeline_wake_queuers(e);
  pipeline_moved(e);
  log_readers_stop(e);
  if (e->rops && e->rops->stopping) e->rops->stopping(e->rctx);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
}

unsigned engine_call_begin(dw_engine *e) {
  return readers_enter(&e->calls);
}

void engine_call_end(dw_engine *e, unsigned call) {
  readers_leave(&e->calls, call);
}

int engine_goes_on(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  const bool stopping = e->stopping;
  pthread_mutex_unlock(&e->mu);
  return stopping ? dw_fail(DW_CLOSED, "the engine is closing") : DW_OK;
}

static void await_readers(dw_engine *e) {
  pthread_mutex_lock(&e->retire_mu);
  readers_await(&e->readers);
  pthread_mutex_unlock(&e->retire_mu);
}

/* A read that has to wait goes from the store to the calls, and back. */
void engine_await_calls(dw_engine *e) {
  await_readers(e);
  if (readers_inside(&e->calls)) dw_stop(e);
  readers_await(&e->calls);
  await_readers(e);
}

int engine_close(dw_engine *e) {
  struct request_list done;
  daemon_hooks_await_reads(e, true);
  engine_await_calls(e);
  request_list_init(&done);
  atomic_store(&e->stop_asking, true);
  pthread_mutex_lock(&e->mu);
  e->stopping = e->closing = true;
  pthread_mutex_unlock(&e->mu);
  EACH_MODULE(m) if (e->background.manned && m->stop) m->stop(e);
  log_readers_close(e);
  long_writes_stop(e);
  background_stop(e);
  daemon_hooks_await_reads(e, false);
  pthread_mutex_lock(&e->mu);
  pipeline_fail_all(e, DW_CLOSED, "the engine closed", &done);
  pipeline_wake_queuers(e);
  pipeline_moved(e);
  pipeline_deliver(e);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);

  int rc = DW_OK;
  if (e->lock) known_save(e, true);
  clock_file_save(e, true);
  wal_cursor_close(e->apply_cursor);
  scrub_drop(e);
  if (e->source && e->source->destroy) e->source->destroy(e->source->ctx);
  if (e->wal) rc = wal_close(e->wal);
  const unsigned left = handle_list_close(e->holders);
  if (left)
    engine_log(e, DW_LOG_INFO,
               "the engine was closed with %u iterators and snapshots still open; they can no longer be read", left);
  store_ref_put(e->store);
  reopen_close(e);
  if (e->lock) e->env->ops->unlock(e->lock);
  sweep_close(e);
  free(e->epochs.records);
  let_go_directory(e);
  engine_logger_close(e);
  options_free(&e->opt);
  free_engine(e);
  return rc;
}

void engine_attach(dw_engine *e, const struct replication_ops *ops, void *ctx) {
  pthread_mutex_lock(&e->mu);
  e->rops = ops;
  e->rctx = ctx;
  if (!ops) atomic_store_explicit(&e->fresh_as_of, UINT64_MAX, memory_order_release);
  pthread_mutex_unlock(&e->mu);
}

void *engine_replication(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  void *ctx = e->rctx;
  pthread_mutex_unlock(&e->mu);
  return ctx;
}
