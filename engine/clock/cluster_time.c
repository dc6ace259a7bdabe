/* Connects commit_clock.h and primary_clock.h to the engine: reads the system clocks, does the locking and logs
 * warnings. The log writer and the replication threads take the lock after all other locks, and never hold it during
 * I/O. */
#include "engine/clock/cluster_time.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "engine/clock/cluster_time_internal.h"
#include "engine/clock/commit_clock.h"
#include "engine/clock/primary_clock.h"
#include "engine/clock/time_freeze.h"
#include "engine/core/internal.h"
#include "engine/maintenance/forecast.h"
#include "engine/role/known_nodes_run.h"
#include "wal/base/bytes.h"
#include "wal/base/rfc3339.h"
#include "wal/base/status.h"

#define MS 1000000u

int cluster_time_create(dw_engine *e) {
  e->time = calloc(1, sizeof *e->time);
  if (!e->time) return dw_fail_nomem(sizeof *e->time);
  pthread_mutex_init(&e->time->mu, NULL);
  return DW_OK;
}

void cluster_time_destroy(dw_engine *e) {
  if (e->time) pthread_mutex_destroy(&e->time->mu);
  free(e->time);
}

/* Caches the time for lock-free readers until the current millisecond ends. Requires the lock. */
static void publish(struct cluster_time *t, uint64_t time, uint64_t mono) {
  if (t->frozen) time = t->frozen;
  if (time / MS == atomic_load_explicit(&t->now_ms, memory_order_relaxed) &&
      mono < atomic_load_explicit(&t->now_until_ns, memory_order_relaxed))
    return;
  atomic_store_explicit(&t->now_ms, time / MS, memory_order_relaxed);
  atomic_store_explicit(&t->now_until_ns, mono + MS - time % MS, memory_order_release);
}

static void publish_estimate(dw_engine *e, uint64_t mono) {
  if (!is_primary(e)) publish(e->time, primary_clock_now(&e->time->primary, mono), mono);
}

void cluster_time_begin(dw_engine *e) {
  const bool others = engine_has_peers(e) || known_followers(e);
  pthread_mutex_lock(&e->time->mu);
  const uint64_t mono = engine_now_ns(e);
  if (e->time->frozen) e->time->primary = (struct primary_clock){.time = e->time->frozen, .mono = mono};
  if (!is_primary(e) && engine_format(e) >= BATCH_NEWER_BLOCK)
    commit_clock_seen(&e->time->clock, primary_clock_latest(&e->time->primary, mono), mono);
  if (e->time->store_bound > e->time->clock.highest) commit_clock_seen(&e->time->clock, e->time->store_bound, mono);
  e->time->before_begin = e->time->clock.highest;
  e->time->begin_mono = mono;
  commit_clock_begin(&e->time->clock, mono, others);
  pthread_mutex_unlock(&e->time->mu);
}

uint64_t cluster_time_resume(dw_engine *e) {
  pthread_mutex_lock(&e->time->mu);
  const uint64_t frozen_at = e->time->frozen, mono = engine_now_ns(e);
  if (frozen_at) {
    e->time->frozen = 0;
    commit_clock_seen(&e->time->clock, frozen_at + 1,
                      mono); /* the next block must be later, whatever the clocks show */
    commit_clock_begin(&e->time->clock, mono, e->time->clock.others_exist);
    atomic_store_explicit(&e->time->now_until_ns, 0, memory_order_release);
  }
  pthread_mutex_unlock(&e->time->mu);
  return frozen_at;
}

void cluster_time_seen(dw_engine *e, uint64_t wall_ns) {
  pthread_mutex_lock(&e->time->mu);
  const uint64_t mono = engine_now_ns(e);
  if (wall_ns > e->time->frozen) e->time->frozen = 0;
  commit_clock_seen(&e->time->clock, wall_ns, mono);
  primary_clock_block(&e->time->primary, wall_ns, mono);
  publish_estimate(e, mono);
  pthread_mutex_unlock(&e->time->mu);
}

void cluster_time_set_bound(dw_engine *e, uint64_t upto) {
  cluster_time_seen(e, upto > STORE_TIME_AHEAD_NS ? upto - STORE_TIME_AHEAD_NS : 0);
  pthread_mutex_lock(&e->time->mu);
  e->time->store_bound = upto;
  pthread_mutex_unlock(&e->time->mu);
}

/* A primary advances its clock as it does for a block, so no later block has an earlier time than a read has used. */
uint64_t cluster_time_now_ms(dw_engine *e) {
  if (e->opt.apply_delay_ms && !is_primary(e)) return atomic_load_explicit(&e->delay.shown_ms, memory_order_relaxed);
  const uint64_t mono = engine_now_ns(e);
  if (!e->read_only && mono >= atomic_load_explicit(&e->time->now_until_ns, memory_order_acquire)) {
    if (is_primary(e)) return cluster_time_stamp(e, mono) / MS;
    pthread_mutex_lock(&e->time->mu);
    publish_estimate(e, engine_now_ns(e));
    pthread_mutex_unlock(&e->time->mu);
  }
  return atomic_load_explicit(&e->time->now_ms, memory_order_relaxed);
}

uint64_t cluster_time_expiry_ms(dw_engine *e) {
  return engine_format(e) >= BATCH_NEWER_BLOCK ? cluster_time_now_ms(e) : 0;
}

uint64_t dw_now_ms(dw_engine *e) {
  CANCEL_GUARD;
  if (!e || engine_ours(e)) return 0;
  const unsigned call = engine_call_begin(e);
  const uint64_t now_ms = cluster_time_now_ms(e);
  engine_call_end(e, call);
  return now_ms;
}

uint64_t engine_log_time(dw_engine *e) {
  return engine_format(e) >= BATCH_NEWER_BLOCK ? cluster_time_stamp(e, engine_now_ns(e)) : 0;
}

void engine_log_time_heard(dw_engine *e, uint64_t time_ns, uint64_t round_trip_ns) {
  pthread_mutex_lock(&e->time->mu);
  const uint64_t mono = engine_now_ns(e);
  if (time_ns < e->time->store_bound) e->time->store_bound = time_ns;
  e->time->is_continued = true;
  primary_clock_report(&e->time->primary, time_ns, round_trip_ns, mono);
  publish_estimate(e, mono);
  pthread_mutex_unlock(&e->time->mu);
}

void cluster_time_note_takeover(dw_engine *e) {
  if (atomic_load(&e->tenure.lease_until_ns) != UINT64_MAX) return;
  pthread_mutex_lock(&e->time->mu);
  e->time->is_continued = false;
  pthread_mutex_unlock(&e->time->mu);
}

uint64_t cluster_time_last(dw_engine *e) {
  pthread_mutex_lock(&e->time->mu);
  const uint64_t last = e->time->clock.highest;
  pthread_mutex_unlock(&e->time->mu);
  return last;
}

bool cluster_time_is_frozen(dw_engine *e) {
  pthread_mutex_lock(&e->time->mu);
  const bool frozen = e->time->frozen != 0;
  pthread_mutex_unlock(&e->time->mu);
  return frozen;
}

bool cluster_time_is_continued(dw_engine *e) {
  pthread_mutex_lock(&e->time->mu);
  const bool is_continued = e->time->is_continued;
  pthread_mutex_unlock(&e->time->mu);
  return is_continued;
}

uint64_t cluster_time_estimate(dw_engine *e) {
  const uint64_t wall = e->env->ops->wall_ns(e->env), mono = engine_now_ns(e);
  pthread_mutex_lock(&e->time->mu);
  const struct commit_clock *c = &e->time->clock;
  const uint64_t on = c->highest && mono > c->highest_mono ? c->highest + (mono - c->highest_mono) : c->highest;
  const uint64_t frozen = e->time->frozen;
  pthread_mutex_unlock(&e->time->mu);
  return frozen ? frozen : wall > on ? wall : on;
}

uint64_t cluster_time_skipped_ms(dw_engine *e, uint64_t now_ms) {
  pthread_mutex_lock(&e->time->mu);
  const uint64_t before = e->time->before_begin, counted_ms = (before + engine_now_ns(e) - e->time->begin_mono) / MS;
  pthread_mutex_unlock(&e->time->mu);
  return before && now_ms > counted_ms ? now_ms - counted_ms : 0;
}

uint64_t cluster_time_for_id_ms(dw_engine *e) {
  struct commit_clock_event event;
  pthread_mutex_lock(&e->time->mu);
  struct commit_clock copy = e->time->clock;
  const uint64_t frozen = e->time->frozen;
  pthread_mutex_unlock(&e->time->mu);
  const uint64_t mono = engine_now_ns(e);
  if (frozen) return frozen / MS + mono / MS % 60000;
  return commit_clock_stamp(&copy, e->env->ops->wall_ns(e->env), mono, &event) / MS;
}

uint64_t cluster_time_of_primary(dw_engine *e, uint64_t mono_ns) {
  pthread_mutex_lock(&e->time->mu);
  const uint64_t time = primary_clock_now(&e->time->primary, mono_ns);
  pthread_mutex_unlock(&e->time->mu);
  return time;
}

uint64_t engine_time_bound(dw_engine *e) {
  pthread_mutex_lock(&e->time->mu);
  const uint64_t bound = e->time->store_bound > e->time->clock.highest ? e->time->store_bound : e->time->clock.highest;
  pthread_mutex_unlock(&e->time->mu);
  return bound;
}

bool engine_clock_ahead(dw_engine *e, uint64_t node_id, int64_t *ms) {
  const struct commit_clock *c = &e->time->clock;
  bool heard = false;
  pthread_mutex_lock(&e->time->mu);
  const uint64_t mono = engine_now_ns(e), wall = e->env->ops->wall_ns(e->env);
  for (unsigned i = 0; i < c->others_n && !heard; i++) {
    const uint64_t ago = mono - c->others[i].mono;
    heard = c->others[i].node_id == node_id && ago < COMMIT_CLOCK_PEER_VALID_NS;
    if (heard) *ms = (int64_t)(c->others[i].wall / 1000000 + ago / 1000000) - (int64_t)(wall / 1000000);
  }
  pthread_mutex_unlock(&e->time->mu);
  return heard;
}

void engine_clock_heard(dw_engine *e, uint64_t node_id, uint64_t wall_ns, uint64_t round_trip_ns) {
  pthread_mutex_lock(&e->time->mu);
  commit_clock_report_peer(&e->time->clock, node_id, wall_ns, round_trip_ns, engine_now_ns(e));
  pthread_mutex_unlock(&e->time->mu);
}

#define TIME_KEY "\0time" /* in NS_SYSTEM; older releases ignore the key */

void cluster_time_bound_op(uint64_t upto, uint8_t val[8], struct wal_op *op) {
  put_u64(val, upto);
  *op = (struct wal_op){OP_PUT, (const uint8_t *)TIME_KEY, sizeof TIME_KEY - 1, val, 8};
}

int cluster_time_load(dw_engine *e, struct store *store, uint64_t *upto) {
  uint64_t frozen = 0;
  int rc = time_freeze_read_bound(store, upto);
  if (rc == DW_OK) rc = time_freeze_load(store, &frozen);
  if (rc) return dw_fail_prefix(rc, "%s: cannot read the time of the last commit from the store", e->dir);
  pthread_mutex_lock(&e->time->mu);
  e->time->frozen = e->time->clock.highest > frozen ? 0 : frozen;
  pthread_mutex_unlock(&e->time->mu);
  return DW_OK;
}

/* A UTC time as text, such as "2026-12-20 12:00:00". */
struct when {
  char text[40];
};
static struct when when(uint64_t wall_ns) {
  const time_t s = (time_t)(wall_ns / 1000000000u);
  struct when w;
  struct tm tm = {0};
  gmtime_r(&s, &tm);
  strftime(w.text, sizeof w.text, "%Y-%m-%d %H:%M:%S", &tm);
  return w;
}

static void describe_event(const struct commit_clock_event *n, char *out, size_t cap) {
  const struct when wall = when(n->wall), expected = when(n->expected), time = when(n->time);
  switch (n->source) {
  case CLOCK_OWN:
    snprintf(out, cap, "this node's clock jumped from %s to %s UTC; commit timestamps now use the new time",
             expected.text, wall.text);
    break;
  case CLOCK_PARTLY:
    snprintf(out, cap,
             "this node's clock jumped from %s to %s UTC and no other node confirms the jump, so commits are "
             "timestamped %s. If the new time is correct, restart this node",
             expected.text, wall.text, time.text);
    break;
  case CLOCK_OTHERS:
    snprintf(out, cap,
             "this node's clock shows %s UTC, but the other nodes' clocks show %s; commit timestamps use the other "
             "nodes' time",
             wall.text, expected.text);
    break;
  default:
    snprintf(out, cap,
             "this node's clock shows %s UTC, which is inconsistent with the last commit in the log (%s); commit "
             "timestamps continue from that commit until a reliable clock is available",
             wall.text, time.text);
  }
}

uint64_t cluster_time_stamp(dw_engine *e, uint64_t mono) {
  struct commit_clock_event event = {0};
  pthread_mutex_lock(&e->time->mu);
  /* Another thread read the clock later but got the lock first. Do not count the interval twice. */
  if (mono < e->time->clock.highest_mono) mono = e->time->clock.highest_mono;
  const uint64_t time = e->time->frozen
                            ? e->time->frozen
                            : commit_clock_stamp(&e->time->clock, e->env->ops->wall_ns(e->env), mono, &event);
  e->time->primary = (struct primary_clock){.time = time, .mono = mono}; /* needed if this node becomes a follower */
  publish(e->time, time, mono);
  pthread_mutex_unlock(&e->time->mu);
  if (event.any) {
    char line[300];
    describe_event(&event, line, sizeof line);
    engine_log(e, DW_LOG_WARN, "%s", line);
  }
  return time;
}

void cluster_time_describe_problem(dw_engine *e, char *why, size_t cap) {
  struct commit_clock_event now;
  pthread_mutex_lock(&e->time->mu);
  commit_clock_state(&e->time->clock, e->env->ops->wall_ns(e->env), engine_now_ns(e), &now);
  const uint64_t frozen = e->time->frozen;
  pthread_mutex_unlock(&e->time->mu);
  if (frozen)
    snprintf(why, cap,
             "the cluster's clock is frozen at %s, the time to which the cluster was restored; nothing expires until "
             "you run `dabbawal go-on`",
             rfc3339_format(frozen).text);
  else if (now.any)
    describe_event(&now, why, cap);
  else
    why[0] = '\0';
}
