/* Reads the stored shard map, and commits its steps. See shard.h. */
#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/commit/failover_safety.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/access.h"
#include "engine/erasure/interface/inherited.h"
#include "engine/format/features.h"
#include "engine/role/history.h"
#include "engine/shard/start.h"
#include "engine/shard/state.h"
#include "wal/base/status.h"

struct shard_history shard_own_history(dw_engine *e) {
  return (struct shard_history){engine_cluster_id(e), history_gap_epoch(e)};
}

uint64_t shard_primary_epoch(dw_engine *e) {
  struct engine_positions now;
  engine_positions(e, &now);
  return now.role == DW_PRIMARY && !now.fenced ? now.epoch : 0;
}

static int see_applied(void *map, const char *value, size_t n) {
  return shard_map_decode(value, n, map);
}

/* Any node may be the one that archives, so a cluster also has an archive if this node has heard of one. */
int shard_map_read(dw_engine *e, struct shard_map *m) {
  const int rc = engine_look(e, NULL, NS_CLUSTER, SHARD_MAP_KEY, strlen(SHARD_MAP_KEY), see_applied, m);
  if (rc) return rc == DW_NOT_FOUND ? shard_map_decode("", 0, m) : rc;
  const dw_lsn archived = engine_archived_lsn(e);
  m->is_confirmed = shard_map_names(m, shard_own_history(e)) && !history_unverified(e) && !shard_of(e)->is_replaced;
  m->is_archived = archived >= m->last_gain || !(archived || engine_options(e)->archive);
  return DW_OK;
}

static int see_logged(void *map, const struct value_head *head, const char *value, size_t n) {
  (void)head;
  return shard_map_decode(value, n, map);
}

int shard_map_in_log(struct write_view *v, struct shard_map **out) {
  if (!(*out = shard_map_create())) return DW_NO_MEMORY;
  const int rc = write_view_get(v, NS_CLUSTER, SHARD_MAP_KEY, strlen(SHARD_MAP_KEY), see_logged, *out);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* The map takes effect when its group is appended, so no later write may be in that group. */
int shard_map_put(struct write_view *v, const struct shard_map *m, dw_batch *out) {
  struct buf bytes = {0};
  int rc = write_view_require_feature(v, out, BLOCK_FEATURE_SHARDING);
  if (rc == DW_OK) rc = features_require(write_view_engine(v), out, BLOCK_FEATURE_SHARDING);
  if (rc == DW_OK) rc = shard_map_encode(m, &bytes);
  if (rc == DW_OK)
    rc = batch_put_in(out, NS_CLUSTER, SHARD_MAP_KEY, strlen(SHARD_MAP_KEY), bytes.len ? bytes.data : (uint8_t *)"",
                      bytes.len);
  buf_free(&bytes);
  write_view_end_group(v);
  write_trigger_wake(v);
  return rc;
}

static int check_may_become_shard(struct write_view *v, const struct shard_step *step) {
  const dw_engine *e = write_view_engine(v);
  if (engine_write_trigger(e)->in_use)
    return dw_fail(DW_INVALID, "a cluster with merge rules or links cannot be a shard");
  if (exclusive_writer_exists(e))
    return dw_fail(DW_INVALID, "the cluster is a copy of a Redis server; run `dabbawal cutover` first");
  if (engine_key_locks(e)->table.holder_count)
    return dw_fail(DW_CONFLICT, "the cluster has prepared transactions; try again when they have finished");
  for (unsigned db = step->kind == SHARD_INIT; db < DATABASES; db++) {
    bool is_empty;
    const int rc = write_view_is_empty(v, database_ns(db), &is_empty);
    if (rc) return rc;
    if (is_empty) continue;
    return db ? dw_fail(DW_INVALID, "a shard has only the database 0, but the database %u has keys", db)
              : dw_fail(DW_INVALID, "only an empty cluster can be added as a shard, but this one has keys");
  }
  return DW_OK;
}

static int check_step(struct write_view *v, const struct shard_step *step, const struct shard_map *m) {
  if (step->epoch && step->epoch != write_view_epoch(v))
    return dw_fail(DW_FENCED, "nothing was written: the primary has changed or restarted since the move began");
  if (step->kind == SHARD_READY && shard_of(write_view_engine(v))->spoiled_attempt == step->attempt)
    return shard_fail_spoiled();
  const bool joins = !m->count && (step->kind == SHARD_INIT || step->kind == SHARD_JOIN);
  return joins ? check_may_become_shard(v, step) : DW_OK;
}

/* These can be lost, because a background service would repeat them. */
static bool is_repeatable(const struct shard_step *step) {
  const bool is_news = step->kind == SHARD_LEARN || step->kind == SHARD_ANNOUNCE;
  return is_news ? !step->force : step->kind == SHARD_RESOLVE || step->kind == SHARD_CLEANED;
}

/* The cluster that an entry named before a step. */
struct holder {
  struct hash128 cluster;
  bool is_present;  /* the entry existed, and was not removed */
  bool was_removed; /* also true for all entries of a cluster that was not a shard */
};

static struct holder holder_of(const struct shard_map *m, unsigned i) {
  const struct shard_entry *entry = &m->shards[i];
  return (struct holder){entry->history.cluster_id, i < m->count && !entry->is_removed, !m->count || entry->is_removed};
}

static int note_replacement(struct write_view *v, const struct shard_map *m, const struct shard_entry *now,
                            const struct hash128 *cluster, dw_batch *out) {
  if (hash128_eq(cluster, &now->history.cluster_id)) return DW_OK;
  return inherited_note_event(v, out, SHARD_WAS_REPLACED, cluster, &m->deployment, now->incarnation);
}

/* A name can go to another cluster, so the map alone would forget the earlier one. A new shard learns of earlier
 * removals from its first move, which also tells it their times. The first shard's record tells a restore to a time
 * before SHARD_INIT that the data became a deployment's. Any step adds it, because older releases have not. */
static int note_events(struct write_view *v, const struct shard_step *step, const struct shard_map *m,
                       const struct holder before[MAX_SHARDS], dw_batch *out) {
  const struct hash128 own = engine_cluster_id(write_view_engine(v));
  int rc = hash128_eq(&own, &m->deployment) ? inherited_note_event(v, out, SHARD_WAS_FIRST, &own, &own, 0) : DW_OK;
  for (unsigned i = 0; rc == DW_OK && i < m->count; i++) {
    const struct shard_entry *now = &m->shards[i];
    if (before[i].is_present && !hash128_eq(&before[i].cluster, &own))
      rc = note_replacement(v, m, now, &before[i].cluster, out);
    if (rc || before[i].was_removed || !now->is_removed || hash128_eq(&now->history.cluster_id, &own)) continue;
    rc = inherited_note_event(v, out, SHARD_WAS_REMOVED, &now->history.cluster_id, &m->deployment,
                              shard_entry_is_removed_by_force(now) ? now->incarnation : 0);
  }
  /* An old backup does not know the cluster that has had its name since. */
  for (size_t k = 0; rc == DW_OK && step->kind == SHARD_REPLACE && k < step->others_n; k++) {
    const int i = shard_map_find(step->others[k], m->shards[m->self].name);
    if (i >= 0) rc = note_replacement(v, m, &m->shards[m->self], &step->others[k]->shards[i].history.cluster_id, out);
  }
  return rc;
}

/* Any other step is logged even if it changes nothing, because its first attempt may not have become safe. */
int shard_decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct shard_step *step = arg;
  struct buf before = {0}, after = {0};
  struct holder holders[MAX_SHARDS];
  struct shard_map *m;
  int rc = shard_map_in_log(v, &m);
  const struct shard_history history = shard_own_history(write_view_engine(v));
  /* A cluster that takes its name only now, or to which an operator adds the second shard, has not been replaced. */
  const bool clears = rc == DW_OK && (!shard_map_names(m, history) || (step->force && !shard_map_has_others(m)));
  if (rc == DW_OK) rc = check_step(v, step, m);
  if (rc == DW_OK) rc = shard_map_encode(m, &before);
  for (unsigned i = 0; rc == DW_OK && i < MAX_SHARDS; i++) holders[i] = holder_of(m, i);
  if (rc == DW_OK) rc = shard_map_step(m, step, history, write_view_lsn(v));
  if (rc == DW_OK && clears && shard_map_names(m, history)) shard_clear(write_view_engine(v));
  if (rc == DW_OK) rc = note_events(v, step, m, holders, out);
  if (rc == DW_OK) rc = shard_map_encode(m, &after);
  const bool is_same = slice_equal(buf_slice(&before), buf_slice(&after));
  if (rc == DW_OK && !(is_same && (is_repeatable(step) || !before.len))) rc = shard_map_put(v, m, out);
  if (rc == DW_OK && step->kind == SHARD_READY) rc = batch_extend(out, EXT_MOVED_IN, NULL, 0); /* for rejoin.h */
  buf_free(&before);
  buf_free(&after);
  free(m);
  return rc;
}

/* The log itself does not wait for all copies. In async mode, that would stop all writes if a follower fails. */
int shard_commit_safely(dw_engine *e, const struct conditional_write *write, dw_lsn *lsn) {
  struct engine_positions before;
  engine_positions(e, &before);
  struct awaited_commit commit = {.epoch = before.epoch, .copies = failover_safe_copies(e)};
  int rc = conditional_write(e, &(dw_write_options){.durability = DW_DURABILITY_DISK}, NULL, write, &commit.lsn);
  if (lsn) *lsn = commit.lsn;
  if (rc || !commit.lsn || (rc = failover_safety_await(e, &commit, 0)) == DW_OK) return rc;
  return dw_fail_in_doubt(dw_fail_prefix(rc, "the shard map has changed, but a failover could still undo that"),
                          commit.lsn);
}

int shard_await_safety(dw_engine *e) {
  struct engine_positions now;
  engine_positions(e, &now);
  int rc = now.durable_lsn < now.applied.lsn ? dw_sync(e, NULL) : DW_OK;
  if (rc == DW_OK)
    rc = failover_safety_await(e, &(struct awaited_commit){now.applied.lsn, now.epoch, failover_safe_copies(e)}, 0);
  return rc ? dw_fail_prefix(rc, "a move needs enough followers that no failover can undo it") : DW_OK;
}

int shard_change(dw_engine *e, const struct shard_step *step, dw_lsn *lsn) {
  struct shard_step copy = *step;
  const struct conditional_write write = {shard_decide, &copy};
  if (lsn) *lsn = 0;
  if (step->kind == SHARD_INIT || step->kind == SHARD_JOIN) {
    int rc = features_check(e, BLOCK_FEATURE_SHARDING);
    if (rc || (rc = engine_format_ahead(e, true))) return rc;
  }
  return is_repeatable(step) ? conditional_write(e, NULL, NULL, &write, lsn) : shard_commit_safely(e, &write, lsn);
}
