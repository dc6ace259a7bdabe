/* Keeps an engine's view of the time that linked clusters share (rules/linked_clock.h). exchange.h declares this. */
#include "engine/clock/cluster_time.h"
#include "engine/core/access.h"
#include "engine/merge/recovery/recovery.h"
#include "wal/base/service/clock.h"

#define HOUR_MS 3600000u
/* The status shows a puller that is away only if expired keys wait this long for it. */
#define REPORTED_DELAY_MS (24 * (uint64_t)HOUR_MS)

void merge_note_time(dw_engine *e, uint64_t source, struct linked_time time) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e));
  pthread_mutex_lock(&m->clock_mu);
  linked_clock_note(&m->linked_clock, source, time, monotonic_ms);
  pthread_mutex_unlock(&m->clock_mu);
}

void merge_note_puller_time(dw_engine *e, uint64_t puller, uint64_t own_ms) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e));
  const struct linked_time time = {.own_ms = own_ms ? own_ms : merge_own_ms(e)};
  pthread_mutex_lock(&m->clock_mu);
  linked_clock_note(&m->puller_clocks, puller, time, monotonic_ms);
  pthread_mutex_unlock(&m->clock_mu);
}

void merge_note_primary(dw_engine *e, const struct merge_state *s) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e));
  pthread_mutex_lock(&m->clock_mu);
  m->primary_since_ms = greatest(monotonic_ms, (uint64_t)1);
  m->confirmed_ms = merge_rows_number(&s->progress, ROW_CONFIRMED_TIME);
  m->lead_ms = merge_rows_number(&s->progress, ROW_CLOCK_LEAD);
  pthread_mutex_unlock(&m->clock_mu);
}

uint64_t merge_own_ms(dw_engine *e) {
  return greatest(env_wall_ms(engine_env(e)), cluster_time_estimate(e) / 1000000u);
}

struct linked_time merge_time(dw_engine *e, uint64_t wall_ms) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e));
  pthread_mutex_lock(&m->clock_mu);
  const struct linked_time time = linked_clock_read(&m->linked_clock, wall_ms, monotonic_ms);
  pthread_mutex_unlock(&m->clock_mu);
  return time;
}

uint64_t merge_slowest_ms(dw_engine *e, uint64_t wall_ms) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e));
  pthread_mutex_lock(&m->clock_mu);
  const uint64_t slowest = linked_clock_slowest(&m->linked_clock, wall_ms, monotonic_ms);
  pthread_mutex_unlock(&m->clock_mu);
  return slowest;
}

uint64_t merge_lead_ms(dw_engine *e, const struct merge_state *s, uint64_t now_ms) {
  struct merge *m = merge_of(e);
  const uint64_t slowest_ms = merge_slowest_ms(e, now_ms);
  if (slowest_ms) return now_ms - slowest_ms;
  if (!s->pulls || !recovery_knows_other_cluster(s)) return 0;
  pthread_mutex_lock(&m->clock_mu);
  const uint64_t earlier_ms = m->lead_ms;
  pthread_mutex_unlock(&m->clock_mu);
  const uint64_t stored_ms = merge_rows_number(&s->progress, ROW_CLOCK_LEAD);
  return least(greatest(stored_ms, earlier_ms + cluster_time_skipped_ms(e, now_ms)), now_ms);
}

bool merge_should_store_lead(const struct merge_state *s, uint64_t lead_ms) {
  const uint64_t stored_ms = merge_rows_number(&s->progress, ROW_CLOCK_LEAD);
  return greatest(lead_ms, stored_ms) - least(lead_ms, stored_ms) > MERGE_EARLY_EXPIRY_MS;
}

static bool is_only_pulled_from(const struct merge_state *s) {
  EACH_ROW(r, &s->progress, ROW_PULLER) {
    if (merge_is_sharer(s, r)) return !s->pulls;
  }
  return false;
}

/* The caller of the next two holds `clock_mu`. */
static bool has_heard_all_pullers(const struct merge *m, const struct merge_state *s) {
  EACH_ROW(r, &s->progress, ROW_PULLED) {
    if (r->origin.cluster == s->cluster && puller_only_pulls(s, r->holder, row_prefix(r)) &&
        linked_clock_lacks(&m->puller_clocks, r->holder))
      return false;
  }
  return true;
}

/* Returns a time that has passed on the clocks of all pullers, or UINT64_MAX if nothing limits it. Until all have
 * connected, it counts on from the stored time, so it is behind by about as long as this cluster has been down. */
static uint64_t pullers_ms(const struct merge *m, const struct merge_state *s, uint64_t monotonic_ms) {
  const uint64_t heard_ms = linked_clock_earliest(&m->puller_clocks, monotonic_ms);
  if (!is_only_pulled_from(s) || (heard_ms != UINT64_MAX && has_heard_all_pullers(m, s))) return heard_ms;
  if (!m->primary_since_ms) return 0;
  const uint64_t up_ms = monotonic_ms - least(m->primary_since_ms, monotonic_ms);
  if (m->confirmed_ms) return least(m->confirmed_ms + up_ms, heard_ms);
  return up_ms < HOUR_MS ? 0 : heard_ms; /* an earlier release stored no time, and its puller may be gone */
}

/* The delete reaches all clusters, and two of them cannot tell whose clock is wrong, so the slowest clock decides. */
uint64_t merge_expiry_ms(dw_engine *e, const struct merge_state *s, uint64_t wall_ms) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e));
  pthread_mutex_lock(&m->clock_mu);
  const bool has_heard_source = m->linked_clock.count != 0;
  const uint64_t of_sources = linked_clock_earliest(&m->linked_clock, monotonic_ms);
  const uint64_t of_pullers = pullers_ms(m, s, monotonic_ms);
  pthread_mutex_unlock(&m->clock_mu);
  if (s->pulls && !has_heard_source) return 0;
  if (s->recovery.is_catching_up && (s->pulls || recovery_knows_other_cluster(s))) return 0;
  const uint64_t slowest_ms = least(least(of_sources, of_pullers), wall_ms);
  return wall_ms - slowest_ms > LINKED_CLOCK_MAX_OFFSET_MS ? slowest_ms : wall_ms;
}

bool merge_should_store_time(const struct merge_state *s, uint64_t expiry_ms) {
  const uint64_t stored_ms = merge_rows_number(&s->progress, ROW_CONFIRMED_TIME);
  return expiry_ms && (expiry_ms >= stored_ms + HOUR_MS || expiry_ms + HOUR_MS <= stored_ms) && is_only_pulled_from(s);
}

uint64_t merge_puller_offset_ms(dw_engine *e, const struct merge_state *s) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e)), own_ms = merge_own_ms(e);
  pthread_mutex_lock(&m->clock_mu);
  const uint64_t offset_ms = linked_clock_largest_offset(&m->puller_clocks, own_ms, HOUR_MS, monotonic_ms);
  const uint64_t slowest_ms = least(pullers_ms(m, s, monotonic_ms), own_ms);
  pthread_mutex_unlock(&m->clock_mu);
  return slowest_ms && own_ms - slowest_ms > REPORTED_DELAY_MS ? greatest(own_ms - slowest_ms, offset_ms) : offset_ms;
}

void merge_forget_time(dw_engine *e, uint64_t source) {
  struct merge *m = merge_of(e);
  pthread_mutex_lock(&m->clock_mu);
  linked_clock_forget(&m->linked_clock, source);
  linked_clock_forget(&m->puller_clocks, source);
  pthread_mutex_unlock(&m->clock_mu);
}

uint64_t merge_fastest_ms(dw_engine *e) {
  struct merge *m = merge_of(e);
  const uint64_t monotonic_ms = env_mono_ms(engine_env(e));
  pthread_mutex_lock(&m->clock_mu);
  const uint64_t latest = linked_clock_latest(&m->linked_clock, monotonic_ms);
  pthread_mutex_unlock(&m->clock_mu);
  return latest ? latest : UINT64_MAX;
}

uint64_t merge_write_ms(struct write_view *v) {
  return merge_time(write_view_engine(v), write_view_now_ms(v)).ms;
}
