/* See erasure_check.h. */
#include "replication/archive/erasure_check.h"

#include <inttypes.h>
#include <stdio.h>

#include "dabbawal_admin.h"
#include "engine/core/access.h"
#include "engine/erasure/lost.h"
#include "engine/role/quorum.h"
#include "engine/role/withhold.h"
#include "engine/shard/shard.h"
#include "replication/archive/backup/backup.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define FIRST_ANSWER_NS 3000000000ull
#define SEARCH_NS 60000000000ull

static void search(void *arg) {
  struct erasure_check *c = arg;
  const struct hash128 cluster = engine_cluster_id(c->engine);
  const int rc = archive_erasures_find(c->bucket, &cluster, &(struct hash128){{0}});
  c->reachable = rc == DW_OK || rc == DW_NOT_FOUND;
  c->finished = c->reachable && lost_erasures_at_start(c->engine, c->bucket, &cluster, &c->found) == DW_OK;
}

static void withhold(dw_engine *e, const struct lost_at_start *lost, const char *remedy) {
  char why[400];
  snprintf(why, sizeof why, "it was started from older data, and lacks an erasure that its archive has. %s", remedy);
  withhold_begin(e, lost->last_lsn, why);
}

/* New commits would keep a former primary from simply following its successor. */
static bool leave_to_successor(dw_engine *e, const struct lost_at_start *lost) {
  const bool leaves = lost->by_successor && engine_clustered(e);
  if (leaves) withhold(e, lost, "Let it follow the newer primary, or restore the cluster from the archive");
  return leaves;
}

/* Applying the erasure of a copy that shares the archive would delete live data, so only an operator can decide. */
static bool leave_to_operator(dw_engine *e, const struct lost_at_start *lost) {
  char why[400];
  if (!lost->doubtful[0]) return false;
  if (leave_to_successor(e, lost)) return true;
  snprintf(
      why, sizeof why,
      "it lacks an erasure that its archive has, and cannot tell why. (1) If another primary has replaced it, "
      "rejoin it. (2) If its disk was rolled back, stop it, run 'dabbawal declare-copy DIR' and start it. (3) If a "
      "copy of this cluster has used the archive, delete the object erasures/%s there, and restart this node",
      lost->doubtful);
  withhold_begin(e, lost->last_lsn, why);
  return true;
}

static void apply(dw_engine *e, struct lost_at_start *lost) {
  char remedy[280];
  uint64_t kept = 0;
  const size_t count = erasure_set_count(&lost->set);
  if (leave_to_operator(e, lost) || !count || leave_to_successor(e, lost)) return;
  const int rc = erasures_apply_lost(e, &lost->set, &lost->start, &kept);
  const struct dw_message why = dw_error_keep();
  if (rc == DW_OK) {
    engine_log(e, DW_LOG_WARN,
               "this node was started from older data, so it has applied %zu erasures from its archive again. %" PRIu64
               " of their keys stay, because they were written since",
               count, kept);
  } else if (rc == DW_NOT_FOUND) { /* no restart would change that */
    engine_log(e, DW_LOG_ERROR,
               "an earlier start has lost %zu erasures, and the log no longer shows which of their keys were written "
               "since. Erase the keys again; 'dabbawal doctor --compliance' lists the erasures",
               count);
  } else {
    snprintf(remedy, sizeof remedy,
             "Promote a follower that has it, or restore from the archive. Applying it failed: %.190s", why.text);
    withhold(e, lost, remedy);
  }
}

/* Returns true once for each epoch that a copy has begun. A shard needs no search, because it serves nothing until its
 * confirmation has made one. */
static bool has_new_epoch_of_copy(struct erasure_check *c) {
  struct epoch_record last;
  if (!engine_is_primary(c->engine) || !engine_last_epochs(c->engine, &last, 1) || last.epoch == c->epoch) return false;
  c->epoch = last.epoch;
  return last.gap == DW_GAP_COPY && !shard_in_use(c->engine);
}

void erasure_check_at_start(struct erasure_check *c, dw_engine *e) {
  struct env *env = engine_env(e);
  c->engine = e;
  service_init(&c->thread, env);
  const bool is_copy = has_new_epoch_of_copy(c);
  c->pending = engine_is_primary(e) && engine_epochs(e, NULL, 0) > 1;
  if (!c->pending || backup_open_bucket(e, engine_options(e)->archive, &c->bucket)) return;
  if (service_start(&c->thread, search, c, "dw-erasures")) return;
  service_await_end(&c->thread, env_mono_ns(env) + FIRST_ANSWER_NS);
  if (c->reachable) service_await_end(&c->thread, env_mono_ns(env) + SEARCH_NS);
  bucket_cancel(c->bucket);
  c->pending = !c->finished;
  if (!c->pending)
    apply(e, &c->found);
  else if (is_copy)
    engine_log(e, DW_LOG_WARN, "this node runs on a copy, and may serve erased keys until it can read its archive");
}

/* A link brings another cluster's erasure again, which an ordinary power failure can lose. */
static void withhold_late(dw_engine *e, const struct lost_at_start *lost) {
  if (!leave_to_operator(e, lost) && lost->any_own && !leave_to_successor(e, lost))
    withhold(e, lost, "Restart this node, which applies it, or restore from the archive");
}

/* With automatic failover, withholding would only cause an outage. A later election counts as a failover, whose
 * winner serves the keys again. */
static void log_served_keys(dw_engine *e, const struct lost_at_start *lost) {
  if (lost->doubtful[0] || lost->any_own)
    engine_log(e, DW_LOG_ERROR,
               "this cluster runs on a copy that lacks an erasure which its archive has, so it may serve erased keys. "
               "Erase them again; 'dabbawal doctor --compliance' lists the erasures");
}

void erasure_check_retry(struct erasure_check *c, struct bucket *bucket) {
  struct lost_at_start lost = {0};
  if (has_new_epoch_of_copy(c) && !c->pending) {
    c->pending = true;
    c->only_logs = engine_has_lease(c->engine) || !engine_lease_holds(c->engine); /* the node has a coordinator */
  }
  if (!c->pending) return;
  const struct hash128 cluster = engine_cluster_id(c->engine);
  c->pending = engine_is_primary(c->engine) && lost_erasures_at_start(c->engine, bucket, &cluster, &lost) != DW_OK;
  if (c->only_logs)
    log_served_keys(c->engine, &lost);
  else
    withhold_late(c->engine, &lost);
  buf_free(&lost.set.bytes);
}

void erasure_check_free(struct erasure_check *c) {
  if (!c->engine) return;
  service_destroy(&c->thread);
  bucket_close(c->bucket);
  buf_free(&c->found.set.bytes);
}
