/* What the engine tells about itself, and the small services that replication asks of it. */
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/commit/pipeline.h"
#include "engine/core/access.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/maintenance/disk_space.h"
#include "engine/maintenance/scrub_run.h"
#include "engine/read/key_count.h"
#include "engine/role/role.h"
#include "engine/role/withhold.h"
#include "wal/base/status.h"

void engine_identity(dw_engine *e, struct engine_identity *out) {
  pthread_mutex_lock(&e->mu);
  *out = (struct engine_identity){.role = (dw_role)atomic_load(&e->role),
                                  .has_cluster = !hash128_zero(&e->node.cluster_id),
                                  .cluster_id = e->node.cluster_id,
                                  .incarnation = e->node.incarnation,
                                  .node_id = e->node.node_id};
  snprintf(out->region, sizeof out->region, "%s", quorum_region(e));
  pthread_mutex_unlock(&e->mu);
}

dw_role engine_role(dw_engine *e) {
  return (dw_role)atomic_load(&e->role);
}

uint8_t engine_reads(const dw_engine *e) {
  return e->reads;
}
uint8_t engine_format(const dw_engine *e) {
  return (uint8_t)atomic_load_explicit(&e->format, memory_order_acquire);
}
struct env *engine_env(dw_engine *e) {
  return e->env;
}
const dw_options *engine_options(dw_engine *e) {
  return &e->opt;
}

const struct memory_plan *engine_memory_plan(const dw_engine *e) {
  return &e->memory;
}

const char *engine_dir(const dw_engine *e) {
  return e->dir;
}
const struct store_ops *engine_store_ops(const dw_engine *e) {
  return e->sops;
}
bool engine_has_threads(const dw_engine *e) {
  return e->threads;
}
struct handle_list *engine_holders(const dw_engine *e) {
  return e->holders;
}
uint64_t engine_value_tag(const dw_engine *e) {
  return atomic_load_explicit(&e->value_tag, memory_order_acquire);
}
dw_point engine_applied_point(const dw_engine *e) {
  return applied_point(e);
}

struct wal *engine_wal(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  struct wal *wal = e->wal;
  pthread_mutex_unlock(&e->mu);
  return wal;
}

static uint64_t staleness_ms(dw_engine *e) {
  uint64_t age = !is_primary(e) ? follower_staleness(e, engine_now_ns(e)) : e->tenure.fenced ? UINT64_MAX : 0;
  return age == UINT64_MAX ? age : age / 1000000u;
}

void engine_positions(dw_engine *e, struct engine_positions *out) {
  memset(out, 0, sizeof *out);
  pthread_mutex_lock(&e->mu);
  out->applied = e->applied;
  out->touched = e->delay.part.lsn ? e->delay.part.end : e->applied;
  out->commit_lsn = e->gate.commit;
  out->strong_lsn = ever_committed(e);
  out->persisted_lsn = e->persisted_lsn;
  out->lost_lsn = scrub_lost_lsn(e);
  out->epoch = e->tenure.epoch;
  out->role = (dw_role)atomic_load(&e->role);
  out->fenced = e->tenure.fenced;
  out->staleness_ms = staleness_ms(e);
  if (e->wal) {
    struct wal_stat st;
    wal_stat(e->wal, &st);
    out->tail = st.end;
    out->durable_lsn = st.durable_lsn;
    out->oldest = st.oldest;
    out->end_bytes = st.end_bytes;
    out->lacks = role_lacks(&e->node, &st.end);
  }
  pthread_mutex_unlock(&e->mu);
}

/* Requires mu. */
static uint64_t age_in(const dw_engine *e, const struct lag_sample *ring, unsigned next, dw_lsn applied, uint64_t now) {
  uint64_t age = 0;
  /* The first sample that shows a commit above `applied` is at most one sample period too late. From the newest one
   * back: those that are higher than what came later are of a history that this node has given up. */
  dw_lsn later = e->gate.commit;
  for (unsigned i = LAG_SAMPLES; i-- > 0;) {
    const struct lag_sample *s = &ring[(next + i) % LAG_SAMPLES];
    if (s->commit <= applied || s->commit > later) break;
    later = s->commit;
    age = now - s->at_ns;
  }
  return age;
}

uint64_t engine_commit_age_ns(dw_engine *e, dw_lsn applied) {
  pthread_mutex_lock(&e->mu);
  const uint64_t now = engine_now_ns(e), age = age_in(e, e->lag, e->next_lag, applied, now);
  const bool beyond = e->lag[e->next_lag].commit > applied; /* it lacks even the oldest sample */
  const uint64_t long_age = beyond ? age_in(e, e->long_lag, e->next_long_lag, applied, now) : 0;
  pthread_mutex_unlock(&e->mu);
  return age > long_age ? age : long_age;
}

static void status_log(dw_engine *e, dw_status *s) {
  struct wal_stat st;
  wal_stat(e->wal, &st);
  s->written_lsn = st.end.lsn;
  s->durable_lsn = st.durable_lsn;
  s->oldest_lsn = st.end.lsn > st.oldest.lsn ? st.oldest.lsn + 1 : 0;
  s->log_bytes = st.log_bytes;
  s->raw_bytes = st.raw_bytes;
  s->stored_bytes = st.stored_bytes;
  s->syncs = st.syncs;
}

/* What is known without replication: this node. mu held. */
static void status_members(const dw_engine *e, dw_status *s) {
  dw_member *self = &s->members[0];
  s->member_count = 1;
  *self = (dw_member){.node_id = s->node_id, .role = s->role, .priority = engine_priority(e)};
  snprintf(self->region, sizeof self->region, "%s", quorum_region(e));
  if (e->opt.client_address) snprintf(self->client_address, sizeof self->client_address, "%s", e->opt.client_address);
  if (s->role != DW_PRIMARY) return;
  s->primary_node = s->fenced ? s->promised_node : s->node_id;
  if (!s->fenced) memcpy(s->primary_client, self->client_address, sizeof s->primary_client);
}

bool engine_disk_hangs(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  bool hangs = disk_hangs_now(e, NULL, 0);
  pthread_mutex_unlock(&e->mu);
  return hangs;
}

/* What waits for followers after it was answered, or since before this opening. mu held. */
static dw_lsn doubt_lsn(dw_engine *e) {
  dw_lsn doubt = e->tenure.doubt_lsn, recovered = e->tenure.recovered_lsn, last = doubt > recovered ? doubt : recovered;
  return is_primary(e) && !e->tenure.fenced && e->gate.commit < last ? last : 0;
}

void engine_condition(dw_engine *e, struct engine_condition *c) {
  *c = (struct engine_condition){0};
  c->lease_over = engine_lease_over(e);
  if (is_primary(e)) cluster_time_describe_problem(e, c->clock, sizeof c->clock);
  store_damage_get(e, c->store_damage);
  if (withhold_is_suspended(e)) c->suspended = e->tenure.suspended_why;
  pthread_mutex_lock(&e->mu);
  c->stall = background_check_stall(e);
  c->stopped = e->trouble.failed_rc != DW_OK;
  c->store_rc = e->trouble.store_error_rc;
  c->damaged = e->trouble.log_damaged;
  c->newer = e->trouble.log_newer;
  snprintf(c->why, sizeof c->why, "%s", e->trouble.failed);
  c->hangs = !c->stopped && disk_hangs_now(e, c->why, sizeof c->why);
  const char *no_space = disk_space_refusal(e);
  if (no_space) snprintf(c->no_space, sizeof c->no_space, "%s", no_space);
  const dw_mode mode = live_commit_defaults(&e->tuned).mode;
  const struct block_need usual = {
      .mode = (uint8_t)mode, .acks = (uint16_t)engine_default_acks(e), .default_acks = true};
  if (is_primary(e) && !e->tenure.fenced && gate_lacking(&e->gate, &usual)) {
    c->lacking = gate_lacking(&e->gate, &usual);
    (void)gate_unnamed(&e->gate, engine_voters(e), c->unnamed);
  }
  c->doubt_lsn = doubt_lsn(e);
  c->commit_lsn = e->gate.commit;
  c->read_only = e->read_only;
  pthread_mutex_unlock(&e->mu);
}

struct acks_required engine_acks_asked(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  struct acks_required asked = recent_acks_get(&e->recent_acks, engine_now_ns(e));
  if (is_primary(e) && e->gate.degraded_pairs) acks_required_merge(&asked, &(struct acks_required){.any = true});
  pthread_mutex_unlock(&e->mu);
  return asked;
}

/* Fields that are added behind `followers` are filled in only where `size` has them. */
#define FIRST_BYTES (offsetof(dw_status, followers) + sizeof((dw_status *)0)->followers)

static void status_memory(dw_engine *e, dw_status *s, const struct store_cache_state *cached) {
  const struct memory_plan *plan = &e->memory;
  struct wal_stat log = {0};
  pthread_mutex_lock(&e->mu);
  if (e->wal) wal_stat(e->wal, &log);
  s->cache_bytes = e->trouble.health.block_cache_bytes + cached->bytes + cached->range_bytes;
  s->write_buffer_bytes = e->trouble.health.memtable_bytes;
  s->write_queue_bytes = pipeline_memory(e);
  pthread_mutex_unlock(&e->mu);
  s->log_cache_bytes = log.tail_cache_bytes;
  s->memory_limit_bytes = plan->limit;
  s->cache_limit_bytes = plan->cache;
  s->write_buffer_limit_bytes = memory_plan_write_buffers(plan);
  s->log_cache_limit_bytes = plan->log_cache;
  s->write_queue_limit_bytes = memory_plan_write_queue(plan);
}

static void status_cache(dw_engine *e, dw_status *s, size_t size) {
  struct store_cache_state state = {0};
  struct store_ref *ref = store_ref_get(e);
  if (ref->store->ops->cached) ref->store->ops->cached(ref->store, &state);
  store_ref_put(ref);
  s->record_cache_hits = state.hits;
  s->record_cache_misses = state.misses;
  s->record_cache_bytes = state.bytes;
  if (size >= offsetof(dw_status, write_queue_limit_bytes) + sizeof s->write_queue_limit_bytes)
    status_memory(e, s, &state);
}

/* `s` is a whole struct. `size` only saves the work for fields that the caller does not have. */
static void fill_status(dw_engine *e, dw_status *s, size_t size) {
  const unsigned call = engine_call_begin(e);
  memset(s, 0, size);
  pthread_mutex_lock(&e->mu);
  s->role = (dw_role)atomic_load(&e->role);
  s->node_id = e->node.node_id;
  memcpy(s->cluster_id, e->node.cluster_id.b, 16);
  snprintf(s->region, sizeof s->region, "%s", quorum_region(e));
  s->epoch = e->tenure.epoch;
  s->promised_epoch = e->node.promised_epoch;
  s->promised_node = e->node.promised_node;
  s->fenced = e->tenure.fenced;
  const struct commit_defaults usual = live_commit_defaults(&e->tuned);
  s->mode = usual.mode;
  s->ack = usual.ack;
  s->acks = engine_default_acks(e);
  s->degraded = e->gate.degraded_pairs > 0;
  s->degraded_commits = e->gate.degraded_commits;
  s->degraded_count = e->gate.degraded_count;
  s->commit_lsn = e->gate.commit;
  s->applied_lsn = shown_lsn(e);
  s->persisted_lsn = e->persisted_lsn;
  if (e->wal) status_log(e, s);
  if (e->read_only) s->written_lsn = e->gate.written;
  s->staleness_ms = staleness_ms(e);
  s->commits = e->commits;
  s->approximate_keys = key_count_total(e, e->trouble.health.approximate_keys);
  s->write_stalled = e->trouble.health.write_stopped || e->trouble.health.delayed_write_rate > 0;
  s->stopping = e->stopping;
  s->failed =
      e->trouble.failed_rc != 0 || e->trouble.store_error_rc != 0 || e->trouble.log_damaged || e->trouble.log_newer;
  scrub_status(e, s);
  s->diverged_files = e->parting.diverged_files;
  s->diverged_commits = e->parting.diverged_commits;
  const char *no_space = disk_space_refusal(e);
  snprintf(s->error, sizeof s->error, "%s", !e->trouble.failed[0] && no_space ? no_space : e->trouble.failed);
  if (!s->failed && disk_hangs_now(e, s->error, sizeof s->error)) s->failed = 1;
  if (e->opt.primary && !e->rops) snprintf(s->primary, sizeof s->primary, "%s", e->opt.primary);
  status_members(e, s);
  if (e->rops) e->rops->status(e->rctx, s);
  if (e->rops && e->rops->last_failover && size >= offsetof(dw_status, last_failover) + sizeof s->last_failover)
    e->rops->last_failover(e->rctx, &s->last_failover);
  pthread_mutex_unlock(&e->mu);
  if (size >= offsetof(dw_status, record_cache_bytes) + sizeof s->record_cache_bytes) status_cache(e, s, size);
  if (size >= offsetof(dw_status, format_reads) + sizeof s->format_reads) {
    s->format = engine_format(e);
    s->format_reads = engine_reads(e);
  }
  if (size >= offsetof(dw_status, features) + sizeof s->features)
    snprintf(s->features, sizeof s->features, "%.255s", block_feature_names(engine_features(e)).text);
  EACH_MODULE(m) if (m->status) m->status(e, s, size);
  if (size >= offsetof(dw_status, measured_bytes) + sizeof s->measured_bytes) sweep_status(e, s);
  if (size >= offsetof(dw_status, archive_error) + sizeof s->archive_error) archiving_status(e, s, size);
  if (size >= offsetof(dw_status, delayed_nodes) + sizeof s->delayed_nodes) delay_status(e, s, size);
  if (size >= offsetof(dw_status, copy_of) + sizeof s->copy_of) memcpy(s->copy_of, e->copy_of, sizeof s->copy_of);
  engine_call_end(e, call);
}

int dw_status_get_sized(dw_engine *e, dw_status *s, size_t size) {
  CANCEL_GUARD;
  if (!e || !s) return dw_fail_null("dw_status_get", e ? "the status" : "the engine");
  if (size < FIRST_BYTES)
    return dw_fail(DW_INVALID, "the struct size passed for dw_status is %zu bytes, but must be at least %zu", size,
                   FIRST_BYTES);
  const int rc = engine_ours(e);
  if (rc) return rc;
  /* An older program's struct is shorter. With a copy, no module can write beyond it by forgetting to check. */
  dw_status *whole = size < sizeof *s ? calloc(1, sizeof *s) : s;
  if (!whole) {
    memset(s, 0, size);
    return dw_fail_nomem(sizeof *s);
  }
  fill_status(e, whole, size);
  if (whole == s) return DW_OK;
  memcpy(s, whole, size);
  free(whole);
  return DW_OK;
}

int(dw_status_get)(dw_engine *e, dw_status *s) {
  return dw_status_get_sized(e, s, FIRST_BYTES);
}
