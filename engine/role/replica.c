/* A follower's log, fed by replication, and the switch to a bootstrapped state.
 *
 * Appending, syncing and committing are separate events, as replication learns of them:
 *
 *   wire -> engine_replica_append -> engine_replica_sync -> (ack)
 *   commit_lsn heard -> engine_replica_commit -> apply job -> readers
 *
 * What is heard may be ahead of what the log holds (known_commit); the gate's commit is the smaller of the two.
 * There are no needs to wait for: the primary has decided.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply.h"
#include "engine/apply/apply_listeners.h"
#include "engine/clock/cluster_time.h"
#include "engine/commit/commit_gate_run.h"
#include "engine/commit/pipeline.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/encryption/encryption.h"
#include "engine/format/features.h"
#include "engine/lifecycle/open.h"
#include "engine/lifecycle/store_reopen.h"
#include "engine/maintenance/disk_reserve.h"
#include "engine/maintenance/disk_space.h"
#include "engine/maintenance/scrub_run.h"
#include "engine/modules/system_records.h"
#include "engine/role/epochs.h"
#include "engine/role/history.h"
#include "engine/role/parting.h"
#include "engine/role/role.h"
#include "wal/base/status.h"

static int check_running(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  int rc = e->trouble.failed_rc ? dw_fail(DW_CLOSED, "the engine stopped: %s", e->trouble.failed) : DW_OK;
  pthread_mutex_unlock(&e->mu);
  return rc;
}

static int check_follower(dw_engine *e) {
  if (is_primary(e)) return dw_fail(DW_INVALID, "this node is a primary and does not accept log data from peers");
  if (!e->wal) return dw_fail(DW_INVALID, "this follower has not joined a cluster yet");
  return check_running(e);
}

/* A log that failed is as dead on a follower as on a primary. Keeps this thread's message. */
static int replica_failed(dw_engine *e, int rc) {
  struct wal_stat st;
  wal_stat(e->wal, &st);
  if (!st.stopped) return rc;
  struct request_list done;
  request_list_init(&done);
  const struct dw_message why = dw_error_keep();
  pthread_mutex_lock(&e->mu);
  engine_stop(e, rc, &done);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
  return dw_fail_again(rc, &why);
}

/* Before they are in the log, for adding must not fail. */
static int reserve_epochs(dw_engine *e, struct wal_block **blocks, size_t n) {
  size_t more = 0;
  for (size_t i = 0; i < n; i++) more += blocks[i]->h.kind == BLOCK_EPOCH;
  if (more == 0) return DW_OK;
  pthread_mutex_lock(&e->mu);
  int rc = epochs_reserve(&e->epochs, more);
  pthread_mutex_unlock(&e->mu);
  return rc;
}

static int append_blocks(dw_engine *e, struct wal_block **blocks, size_t n, struct record_search *records) {
  disk_begin(e, DISK_APPEND);
  int rc = wal_append_sealed(e->wal, blocks, n);
  if (rc == DW_NO_SPACE && reserve_borrow(e, blocks, n)) rc = wal_append_sealed(e->wal, blocks, n);
  disk_end(e, DISK_APPEND);
  if (rc) return replica_failed(e, disk_space_refused(e, rc, true));
  if (encryption_ring(e)) encryption_appended(e->wal, blocks, n);
  const struct block_header *last = &blocks[n - 1]->h;
  dw_lsn commit = 0;
  bool awaited = false;
  uint64_t bytes = 0, time = 0;
  for (size_t i = 0; i < n; i++) {
    if (blocks[i]->h.commit_lsn > commit) commit = blocks[i]->h.commit_lsn;
    if (blocks[i]->h.wall_ns > time) time = blocks[i]->h.wall_ns;
    awaited |= blocks[i]->h.need.mode != DW_ASYNC;
    bytes += block_total_bytes(&blocks[i]->h);
  }
  cluster_time_seen(e, time);
  pthread_mutex_lock(&e->mu);
  /* The WAL has checked the peer's blocks against its own end. These compare the engine's state with that end. */
  assert(blocks[0]->h.first_lsn > e->gate.written);
  assert(last->epoch >= e->tenure.epoch);
  commit_log_reached(e, block_last_lsn(last), 0, engine_now_ns(e));
  if (records->features) system_records_install(&e->modules, records);
  e->tenure.epoch = last->epoch;
  e->unapplied_bytes += bytes;
  if (commit > e->known_commit) e->known_commit = commit;
  for (size_t i = 0; i < n; i++) {
    struct epoch_record rec;
    if (epochs_of_block(blocks[i], &rec)) epochs_add(&e->epochs, &rec);
    pipeline_await(e, &blocks[i]->h);
  }
  commit_follow(e);
  if (!awaited && pipeline_can_apply(e)) background_apply(e);
  if (e->rops) e->rops->log_grew(e->rctx, awaited);
  pthread_mutex_unlock(&e->mu);
  return DW_OK;
}

int engine_replica_append(dw_engine *e, struct wal_block **blocks, size_t n) {
  int rc = check_follower(e);
  if (rc || n == 0) return rc;
  uint32_t flags = 0;
  for (size_t i = 0; i < n; i++) flags |= blocks[i]->h.flags;
  rc = features_readable(e->supported_features, flags, "the received log");
  struct record_search records = {
      .engine = e, .cluster_id = e->node.cluster_id, .features = flags & e->modules.record_features, .received = true};
  for (size_t i = 0; rc == DW_OK && records.features && i < n; i++)
    rc = system_records_find_in(&records, blocks[i], blocks[i]->h.first_lsn);
  if (rc == DW_OK && encryption_ring(e)) encryption_follow_master_key(e);
  if (rc == DW_OK) rc = reserve_epochs(e, blocks, n);
  if (rc == DW_OK) rc = append_blocks(e, blocks, n, &records);
  if (records.features) system_records_free(&records);
  return rc;
}

int engine_replica_sync(dw_engine *e, dw_lsn *durable) {
  int rc = check_follower(e);
  if (rc) return rc;
  dw_lsn lsn = 0;
  disk_begin(e, DISK_SYNC);
  rc = wal_sync(e->wal, &lsn);
  disk_end(e, DISK_SYNC);
  if (rc) return replica_failed(e, rc);
  pthread_mutex_lock(&e->mu);
  commit_log_reached(e, 0, lsn, engine_now_ns(e));
  pthread_mutex_unlock(&e->mu);
  if (durable) *durable = lsn;
  return DW_OK;
}

void engine_replica_commit(dw_engine *e, dw_lsn commit_lsn) {
  if (is_primary(e)) return;
  pthread_mutex_lock(&e->mu);
  if (commit_lsn > e->known_commit) e->known_commit = commit_lsn;
  commit_follow(e);
  pthread_cond_t *applier = pipeline_can_apply(e) ? background_apply_soon(e) : NULL;
  pthread_mutex_unlock(&e->mu);
  if (applier) pthread_cond_signal(applier);
}

/* Is pos at or behind what is applied? Epoch records share LSNs, so the log has to say; one that is not in it is
 * DW_NOT_FOUND. The apply role held, not mu. */
static int check_unapplied(dw_engine *e, const struct wal_pos *pos) {
  if (pos->lsn > shown_lsn(e)) return DW_OK;
  if (pos->lsn == e->applied.lsn && !e->delay.part.lsn) {
    struct wal_cursor *c;
    int rc = wal_cursor_open(e->wal, &e->applied, &c);
    if (rc) return rc;
    for (;;) {
      struct wal_pos at = wal_cursor_pos(c);
      struct wal_block *b;
      if (hash128_eq(&at.chain, &pos->chain) || (rc = wal_cursor_next(c, pos->lsn, &b))) break;
      wal_block_unref(b);
    }
    wal_cursor_close(c);
    if (rc != DW_NOT_FOUND) return rc;
    rc = wal_cursor_open(e->wal, pos, &c);
    if (rc == DW_DIVERGED)
      return dw_fail(
          DW_NOT_FOUND,
          "cannot truncate this node's log: it does not contain the requested position (LSN %llu of epoch %llu)",
          (unsigned long long)pos->lsn, (unsigned long long)pos->epoch);
    if (rc) return rc;
    wal_cursor_close(c);
  }
  return dw_fail(DW_DIVERGED, "cannot truncate the log after LSN %llu: LSN %llu is already applied",
                 (unsigned long long)pos->lsn, (unsigned long long)shown_lsn(e));
}

/* DW_NOT_FOUND: pos is none of ours, so nothing will be cut, and nothing need be kept. */
static int check_boundary(dw_engine *e, const struct wal_pos *pos) {
  struct wal_cursor *c;
  int rc = wal_cursor_open(e->wal, pos, &c);
  if (rc == DW_OK) wal_cursor_close(c);
  return rc == DW_DIVERGED ? dw_fail(DW_NOT_FOUND,
                                     "cannot truncate this node's log: it does not contain the requested position (LSN "
                                     "%llu of epoch %llu)",
                                     (unsigned long long)pos->lsn, (unsigned long long)pos->epoch)
                           : rc;
}

/* A gap has replaced this node's mark as a copy. The mark returns before that gap is dropped, because the history that
 * this node follows next may not have it. A full disk must not stop the node from following. */
static void before_gap_is_dropped(dw_engine *e) {
  if (history_get(e).gap == DW_GAP_COPY && !history_unverified(e) && history_suspect(e))
    engine_log(e, DW_LOG_WARN, "cannot record that this node has copied data: %s", dw_last_error());
}

int engine_replica_truncate(dw_engine *e, const struct engine_parting *p) {
  const struct wal_pos *pos = &p->at;
  int rc = check_follower(e);
  if (rc) return rc;
  pthread_mutex_lock(&e->mu);
  apply_role_take(e);
  dw_lsn from = e->gate.written;
  struct record_search records = {
      .engine = e, .cluster_id = e->node.cluster_id, .features = system_records_after(&e->modules, pos->lsn)};
  pthread_mutex_unlock(&e->mu);
  rc = check_unapplied(e, pos);
  if (rc == DW_OK) rc = check_boundary(e, pos);
  if (rc == DW_OK && records.features)
    rc = system_records_find(&records, e->store->store, e->wal, &e->applied, pos->lsn);
  if (rc == DW_OK) rc = parting_keep(e, p, NULL);
  if (rc == DW_OK) {
    if (history_get(e).gap_epoch > pos->epoch) before_gap_is_dropped(e);
    wal_cursor_close(e->apply_cursor);
    e->apply_cursor = NULL;
    rc = wal_truncate(e->wal, pos);
  }
  pthread_mutex_lock(&e->mu);
  if (rc == DW_OK) {
    if (from > pos->lsn)
      engine_log(e, DW_LOG_WARN, "dropped the unapplied log tail, LSN %llu to %llu: the primary's log does not have it",
                 (unsigned long long)pos->lsn + 1, (unsigned long long)from);
    else
      engine_log(e, DW_LOG_INFO,
                 "removed an empty epoch that this node had begun after LSN %llu; no commits were dropped",
                 (unsigned long long)from);
    e->parting.parted = false;
    commit_log_truncated(e, pos->lsn);
    system_records_install(&e->modules, &records);
    e->known_commit = e->gate.commit; /* what was heard was about the dropped tail */
    e->tenure.epoch = pos->epoch;
    e->trouble.log_newer = false;       /* or it is met again */
    epochs_cut(&e->epochs, pos->epoch); /* of a former primary: its own, whose record nobody has */
    e->unapplied_bytes = 0;
    delay_log_cut(&e->delay.machine, pos->lsn);
    if (e->gate.commit == e->applied.lsn) apply_works(e); /* what it refused is gone */
  }
  apply_role_release(e);
  pthread_mutex_unlock(&e->mu);
  system_records_free(&records);
  return rc ? replica_failed(e, rc) : DW_OK;
}

void engine_fresh_as_of(dw_engine *e, uint64_t mono_ns) {
  pthread_mutex_lock(&e->mu);
  if (e->rops) atomic_store_explicit(&e->fresh_as_of, mono_ns, memory_order_release);
  pipeline_moved(e);
  pthread_mutex_unlock(&e->mu);
}

/* The empty log of a cluster that NODE names already. */
static int adopt_log(dw_engine *e) {
  struct wal_pos genesis = wal_genesis(&e->node.cluster_id);
  struct wal_recovery rec;
  struct wal *wal = NULL;
  int rc = engine_open_wal(e, &e->node, &genesis, &genesis, &rec, &wal);
  if (rc) return rc;
  pthread_mutex_lock(&e->mu);
  e->applied = genesis;
  commit_reset(e, 0);
  e->wal = wal;
  background_scrub(e);
  stir(e);
  pthread_mutex_unlock(&e->mu);
  return DW_OK;
}

int engine_adopt_cluster(dw_engine *e, const struct hash128 *cluster_id) {
  if (is_primary(e)) return dw_fail(DW_INVALID, "a primary cannot join another cluster");
  if (!hash128_zero(&e->node.cluster_id)) {
    bool ours_too = hash128_eq(&e->node.cluster_id, cluster_id);
    if (ours_too) return e->wal ? DW_OK : adopt_log(e); /* its log could not be made the last time */
    char ours[33], theirs[33];
    hash128_hex(&e->node.cluster_id, ours);
    hash128_hex(cluster_id, theirs);
    return dw_fail(DW_DIVERGED, "foreign cluster: %s belongs to cluster %s, but the primary belongs to cluster %s",
                   e->dir, ours, theirs);
  }
  int rc = daemon_hooks_may_join(e, cluster_id);
  if (rc) return rc;
  pthread_mutex_lock(&e->node_mu);
  struct node_file node = e->node;
  node.cluster_id = *cluster_id;
  rc = role_save_node(e, &node);
  pthread_mutex_unlock(&e->node_mu);
  if (rc) return rc;
  rc = adopt_log(e);
  if (rc == DW_OK) return DW_OK;
  /* No space, maybe. Without a log it would introduce itself with a position that is none, and be refused as diverged.
   */
  pthread_mutex_lock(&e->mu);
  memset(&e->node.cluster_id, 0, sizeof e->node.cluster_id);
  pthread_mutex_unlock(&e->mu);
  return rc;
}

/* ---- bootstrap ------------------------------------------------------------------------------- */

int engine_incoming(dw_engine *e, char *path, size_t cap) {
  char *incoming = path_join(e->dir, "incoming");
  if (!incoming) return DW_NO_MEMORY;
  int rc = DW_OK;
  if (strlen(incoming) >= cap)
    rc = dw_fail(DW_INVALID, "path too long: %s", incoming);
  else
    rc = e->env->ops->mkdir(e->env, incoming);
  if (rc == DW_OK) rc = e->env->ops->sync_dir(e->env, e->dir);
  if (rc == DW_OK) memcpy(path, incoming, strlen(incoming) + 1);
  free(incoming);
  return rc;
}

/* The new generation while it is being built. */
struct install {
  struct node_file node;
  char *staged, *store_dir, *wal_dir, *old_wal_dir;
  struct store_ref *store;
  struct wal *wal;
  uint64_t carried; /* bytes that the log holds beyond the store's boundary */
  struct epoch_list epochs;
  struct record_search records;
  uint64_t time; /* no block that the store has is later */
  bool named;    /* NODE may name it */
};

static void install_free(struct install *in) {
  store_ref_put(in->store);
  if (in->wal) (void)wal_close(in->wal);
  free(in->epochs.records);
  system_records_free(&in->records);
  free(in->staged);
  free(in->store_dir);
  free(in->wal_dir);
  free(in->old_wal_dir);
}

static int install_names(dw_engine *e, struct install *in, const struct hash128 *cluster_id) {
  pthread_mutex_lock(&e->mu);
  in->node = e->node;
  pthread_mutex_unlock(&e->mu);
  const uint32_t old = in->node.generation++;
  in->node.cluster_id = *cluster_id;
  in->staged = path_join(e->dir, "incoming/store");
  in->store_dir = path_generation(e->dir, "store", in->node.generation);
  in->wal_dir = path_generation(e->dir, "wal", in->node.generation);
  in->old_wal_dir = path_generation(e->dir, "wal", old);
  bool ok = in->staged && in->store_dir && in->wal_dir && in->old_wal_dir;
  return ok ? DW_OK : DW_NO_MEMORY;
}

/* Store and log of the next generation, complete and durable, under their final names; NODE still names the old one. */
static int install_build(dw_engine *e, struct install *in, const struct wal_pos *pos) {
  int rc = env_remove_tree(e->env, in->store_dir);
  if (rc == DW_OK) rc = env_remove_tree(e->env, in->wal_dir);
  if (rc == DW_OK) rc = e->env->ops->rename(e->env, in->staged, in->store_dir);
  if (rc == DW_OK) rc = e->env->ops->sync_dir(e->env, e->dir);
  if (rc) return rc;
  struct store *store = NULL;
  rc = encryption_take_from_checkpoint(e, in->store_dir);
  if (rc == DW_OK) rc = engine_open_store(e, in->store_dir, true, &store);
  if (rc == DW_UNSUPPORTED) rc = DW_CORRUPT; /* e.g. a compression that this build lacks: just as unreadable */
  if (rc) return rc;
  in->store = store_ref_create(e->env, store, in->store_dir);
  if (!in->store) {
    e->sops->close(store);
    return DW_NO_MEMORY;
  }
  struct wal_pos marker;
  rc = e->sops->marker(store, true, &marker);
  if (rc) return rc;
  store_marker_at_genesis(&marker, &in->node.cluster_id);
  if (marker.lsn != pos->lsn || marker.epoch != pos->epoch || !hash128_eq(&marker.chain, &pos->chain))
    return dw_fail(DW_CORRUPT,
                   "the received checkpoint is at LSN %llu, epoch %llu, but the sender announced LSN %llu, epoch %llu "
                   "(if these are equal, the log hashes differ)",
                   (unsigned long long)marker.lsn, (unsigned long long)marker.epoch, (unsigned long long)pos->lsn,
                   (unsigned long long)pos->epoch);
  rc = epochs_load(e, store, &in->epochs);
  if (rc == DW_OK && in->epochs.last_gap.epoch != history_get(e).gap_epoch) before_gap_is_dropped(e);
  if (rc == DW_OK) rc = cluster_time_load(e, store, &in->time);
  if (rc == DW_OK) rc = parting_check_history(e, &in->epochs);
  if (rc) return rc;
  struct wal_recovery rec;
  rc = engine_open_wal(e, &in->node, pos, pos, &rec, &in->wal);
  struct wal_pos lacks = {.lsn = in->node.lacks_lsn, .epoch = in->node.lacks_epoch};
  if (rc == DW_OK) rc = parting_carry(e, pos, in->wal, &in->carried, &lacks);
  if (rc == DW_OK) rc = epochs_read(in->wal, pos, &in->epochs);
  in->records =
      (struct record_search){.engine = e, .cluster_id = in->node.cluster_id, .features = e->modules.record_features};
  if (rc == DW_OK) rc = system_records_find(&in->records, store, in->wal, pos, UINT64_MAX);
  in->node.lacks_lsn = lacks.lsn;
  in->node.lacks_epoch = lacks.epoch;
  return rc;
}

/* Makes NODE name the new generation. If that fails nobody can tell which one it names now (a rename may have come
 * about whose sync failed), and what would be acknowledged from here on could be in the wrong one: so the old one
 * is named again, or else the engine stops. node_mu held. */
static int install_name(dw_engine *e, struct install *in) {
  in->node.promised_epoch = e->node.promised_epoch; /* perhaps given since the copy was made */
  in->node.promised_node = e->node.promised_node;
  in->node.removed = e->node.removed;
  int rc = node_file_save(e->env, e->dir, &in->node);
  if (rc == DW_OK) return DW_OK;
  const struct dw_message why = dw_error_keep();
  if (node_file_save(e->env, e->dir, &e->node) != DW_OK) {
    in->named = true;
    struct request_list done;
    request_list_init(&done);
    dw_fail_prefix(DW_IO, "%s; restoring the previous NODE file also failed", why.text);
    pthread_mutex_lock(&e->mu);
    engine_stop(e, DW_IO, &done);
    pthread_mutex_unlock(&e->mu);
    pipeline_wake(&done);
  }
  return dw_fail_again(rc, &why);
}

/* It came to nothing. What was built goes: it may be as large as the store, and the next attempt needs the room. Keeps
 * this thread's message. */
static int install_failed(dw_engine *e, struct install *in, int rc, const struct wal_pos *pos) {
  char why[400], *built[] = {in->store_dir, in->wal_dir};
  dw_error_copy(why, sizeof why);
  pthread_mutex_lock(&e->mu);
  delay_install_end(e, false);
  pthread_mutex_unlock(&e->mu);
  in->store_dir = in->wal_dir = NULL;
  install_free(in);
  for (size_t i = 0; i < 2; i++) {
    if (built[i] && !in->named) (void)env_remove_tree(e->env, built[i]); /* or at the next open */
    free(built[i]);
  }
  return dw_fail(rc, "cannot install the checkpoint of LSN %llu: %s", (unsigned long long)pos->lsn, why);
}

/* Swaps the running engine over. mu and the apply role held, maint kept away. */
static void install_switch(dw_engine *e, struct install *in, const struct wal_pos *pos) {
  wal_cursor_close(e->apply_cursor);
  e->apply_cursor = NULL;
  struct store_ref *old_store = store_replace(e, in->store);
  format_shown(e);
  struct wal *old_wal = e->wal;
  e->wal = in->wal;
  in->wal = old_wal;
  in->store = old_store;
  old_store->delete_on_release = true;
  store_damage_clear(e);
  struct epoch_list old_epochs = e->epochs;
  epochs_replace(&e->epochs, &in->epochs);
  in->epochs = old_epochs;
  node_file_update(&e->node, &in->node);
  system_records_install(&e->modules, &in->records);
  e->applied = *pos;
  e->stored_time = in->time;
  cluster_time_set_bound(e, in->time);
  delay_install_end(e, true);
  applied_show(e);
  apply_listeners_missed(e);
  e->persisted_lsn = e->known_commit = pos->lsn;
  e->trouble.errors_outlived = 0; /* of the old store */
  reopen_reset(e);
  e->unapplied_bytes = in->carried;
  e->parting.parted = e->trouble.log_newer = false;
  apply_works(e);
  commit_reset(e, pos->lsn);
  struct wal_stat st;
  wal_stat(e->wal, &st);
  commit_log_reached(e, st.end.lsn, st.durable_lsn, engine_now_ns(e));
  e->tenure.epoch = st.end.epoch;
}

int engine_install(dw_engine *e, const struct hash128 *cluster_id, const struct wal_pos *pos) {
  if (is_primary(e)) return dw_fail(DW_INVALID, "a primary does not install checkpoints");
  struct install in = {0};
  pthread_mutex_lock(&e->mu);
  int rc = delay_install_begin(e);
  pthread_mutex_unlock(&e->mu);
  if (rc == DW_OK) rc = check_running(e);
  if (rc == DW_OK) rc = daemon_hooks_may_join(e, cluster_id);
  if (rc == DW_OK) rc = parting_check_install(e, pos);
  if (rc == DW_OK) rc = install_names(e, &in, cluster_id);
  if (rc == DW_OK) rc = install_build(e, &in, pos);
  pthread_mutex_lock(&e->node_mu); /* until the running engine has what NODE says */
  if (rc == DW_OK) rc = install_name(e, &in);
  if (rc) {
    pthread_mutex_unlock(&e->node_mu);
    return install_failed(e, &in, rc, pos);
  }

  pthread_mutex_lock(&e->mu);
  e->log_users.installing++;
  atomic_store(&e->stop_asking, true); /* a repair of what goes away is of no use, nor is a store opened anew */
  while (e->log_users.maint_busy || e->log_users.scrub_busy || e->log_users.syncers) pipeline_wait_moved(e, UINT64_MAX);
  apply_role_take(e);
  atomic_store(&e->stop_asking, e->closing);
  scrub_drop(e);
  install_switch(e, &in, pos);
  e->log_users.installing--;
  background_scrub(e);
  apply_role_release(e);
  if (e->rops) e->rops->applied_moved(e->rctx);
  pthread_mutex_unlock(&e->mu);
  pthread_mutex_unlock(&e->node_mu);
  char *old_wal_dir = in.old_wal_dir;
  in.old_wal_dir = NULL;
  store_retire(e, in.store);
  in.store = NULL;
  install_free(&in);                          /* closes the old log; the old store when its last iterator goes */
  (void)env_remove_tree(e->env, old_wal_dir); /* or at the next open */
  free(old_wal_dir);
  return DW_OK;
}
