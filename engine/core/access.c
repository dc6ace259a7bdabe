/* See access.h. */
#include "engine/core/access.h"

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "wal/base/minmax.h"

const char *engine_dir_name(const dw_engine *e) {
  return e->name;
}

dw_lsn engine_applied_lsn(const dw_engine *e) {
  return atomic_load_explicit(&e->applied_lsn, memory_order_acquire);
}

bool engine_is_read_only(const dw_engine *e) {
  return e->read_only;
}

uint64_t engine_mono_ns(dw_engine *e) {
  return engine_now_ns(e);
}

dw_lsn engine_inherited_lsn(const dw_engine *e) {
  return atomic_load(&e->tenure.recovered_lsn);
}

const atomic_bool *engine_cancel_flag(const dw_engine *e) {
  return &e->stop_asking;
}

void engine_wake_maintenance(dw_engine *e) {
  stir(e);
}

struct wal *engine_wal_during_install(const dw_engine *e) {
  return e->wal;
}

struct hash128 engine_cluster_id(dw_engine *e) {
  engine_lock(e);
  const struct hash128 id = e->node.cluster_id;
  engine_unlock(e);
  return id;
}

uint32_t engine_generation(dw_engine *e) {
  engine_lock(e);
  const uint32_t generation = e->node.generation;
  engine_unlock(e);
  return generation;
}

dw_lsn engine_commit_lsn(dw_engine *e) {
  engine_lock(e);
  const dw_lsn lsn = e->gate.commit;
  engine_unlock(e);
  return lsn;
}

dw_lsn engine_archived_lsn(dw_engine *e) {
  engine_lock(e);
  const dw_lsn lsn = e->archiving.archived.lsn;
  engine_unlock(e);
  return lsn;
}

struct store_health engine_store_health(dw_engine *e) {
  engine_lock(e);
  const struct store_health health = e->trouble.health;
  engine_unlock(e);
  return health;
}

uint64_t engine_epoch_hash_upto(dw_engine *e, uint64_t epoch) {
  engine_lock(e);
  size_t n = e->epochs.count;
  while (n > 1 && epoch && e->epochs.records[n - 1].epoch > epoch) n--;
  const uint64_t hash = n ? epoch_record_hash(&e->epochs.records[n - 1]) : 0;
  engine_unlock(e);
  return hash;
}

dw_lsn engine_epoch_end(dw_engine *e, uint64_t hash) {
  engine_lock(e);
  size_t n = e->epochs.count;
  while (n && epoch_record_hash(&e->epochs.records[n - 1]) != hash) n--;
  const dw_lsn end = !n ? 0 : n < e->epochs.count ? e->epochs.records[n].start.lsn : UINT64_MAX;
  engine_unlock(e);
  return end;
}

struct newest_epochs engine_newest_epochs(dw_engine *e, bool skips_last) {
  struct newest_epochs found = {0};
  engine_lock(e);
  for (size_t i = 0; i + skips_last < e->epochs.count; i++) {
    const struct epoch_record *r = &e->epochs.records[i];
    found.began_ms = r->wall_ns / 1000000u;
    if (r->reason != EPOCH_CREATED) found.restart = r->start.lsn + 1;
    if (r->reason == EPOCH_PROMOTED) found.promotion = r->start.lsn + 1;
    if (r->gap) found.gap = r->start.lsn + 1;
  }
  engine_unlock(e);
  return found;
}

const char *engine_weakness(dw_engine *e) {
  if (live_commit_defaults(&e->tuned).mode == DW_ASYNC) return "is in async mode";
  engine_lock(e);
  const struct ack_marks *marks = &e->gate.marks;
  const char *weakness = e->gate.degraded_pairs                        ? "has degraded to async mode"
                         : marks->regions.reduced                      ? "has continued without one of its regions"
                         : !marks->connected && engine_default_acks(e) ? "has no connected follower"
                                                                       : NULL;
  engine_unlock(e);
  return weakness;
}

bool engine_sleep_until(dw_engine *e, uint64_t until_ns) {
  engine_lock(e);
  while (!e->stopping && pipeline_wait_moved(e, until_ns)) continue;
  const bool runs = !e->stopping;
  engine_unlock(e);
  return runs;
}

struct wal *engine_log_enter(dw_engine *e, uint32_t generation) {
  engine_lock(e);
  struct wal *wal = e->log_users.installing || e->node.generation != generation ? NULL : e->wal;
  e->log_users.syncers += wal != NULL;
  engine_unlock(e);
  return wal;
}

void engine_log_leave(dw_engine *e) {
  engine_lock(e);
  e->log_users.syncers--;
  pipeline_moved(e);
  engine_unlock(e);
}

struct apply_barrier engine_barrier_now(dw_engine *e) {
  engine_lock(e);
  const struct apply_barrier b = {e->gate.written, e->writers.log_busy ? e->writers.group : 0};
  engine_unlock(e);
  return b;
}

bool engine_barrier_passed(dw_engine *e, struct apply_barrier *b) {
  engine_lock(e);
  const bool deciding = b->group && e->writers.log_busy && e->writers.group == b->group;
  if (b->group && !deciding) *b = (struct apply_barrier){e->gate.written, 0};
  const bool passed = !deciding && e->applied.lsn >= least(b->lsn, e->gate.written);
  engine_unlock(e);
  return passed;
}

struct write_rules *engine_write_rules(dw_engine *e) {
  return &e->write_rules;
}

void engine_set_services(dw_engine *e, struct node_services *services) {
  e->services = services;
}

struct node_services *engine_services(const dw_engine *e) {
  return e->services;
}
