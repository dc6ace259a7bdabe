/* The scrub job: reads old segments at a low rate, and repairs what it or a reader found damaged.
 *
 * It is the only place of a running engine where a repair happens, in a job of its own: asking peers may take
 * seconds, and nobody waits for it but an applier that met the damage (apply.c). The list of damaged segments is this
 * job's; what status shows of it is under mu. An install takes the log away: it waits until it is between
 * two steps, which is soon (stop_asking ends a conversation under way).
 *
 * Order: what a reader ran into, then what is due for another attempt, then the pass.
 */
#include "engine/maintenance/scrub_run.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/maintenance/scrub.h"
#include "engine/read/key_count.h"
#include "wal/base/status.h"

struct scrub {
  /* Only the scrub job uses these. */
  struct scrub_pace pace;
  struct scrub_list list;
  struct wal_scrub *pass;
  /* Guarded by the engine's mutex. */
  uint64_t done, total, passes, pass_damaged;
  uint64_t found, repaired, repaired_blocks, damaged_now;
  dw_lsn lost_lsn;  /* see scrub_given_up */
  char result[200]; /* of the last pass or repair; "" if there was none */
};

int scrub_create(dw_engine *e) {
  e->scrub = calloc(1, sizeof *e->scrub);
  return e->scrub ? DW_OK : dw_fail_nomem(sizeof *e->scrub);
}

void scrub_status(const dw_engine *e, dw_status *s) {
  s->scrub_done_bytes = e->scrub->done;
  s->scrub_total_bytes = e->scrub->total;
  s->scrub_passes = e->scrub->passes;
  s->damage_found = e->scrub->found;
  s->damage_repaired = e->scrub->repaired;
  s->damage_now = e->scrub->damaged_now;
  s->repaired_blocks = e->scrub->repaired_blocks;
  snprintf(s->scrub_result, sizeof s->scrub_result, "%s", e->scrub->result);
}

dw_lsn scrub_lost_lsn(const dw_engine *e) {
  return e->scrub->lost_lsn;
}

static void say_result(dw_engine *e, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void say_result(dw_engine *e, const char *fmt, ...) {
  va_list ap;
  va_start(ap, fmt);
  pthread_mutex_lock(&e->mu);
  vsnprintf(e->scrub->result, sizeof e->scrub->result, fmt, ap);
  pthread_mutex_unlock(&e->mu);
  va_end(ap);
}

void scrub_count(dw_engine *e, uint64_t found, uint64_t repaired, uint64_t blocks) {
  pthread_mutex_lock(&e->mu);
  e->scrub->found += found;
  e->scrub->repaired += repaired;
  e->scrub->repaired_blocks += blocks;
  e->scrub->damaged_now = e->scrub->list.count;
  pthread_mutex_unlock(&e->mu);
}

void scrub_log_damage(dw_engine *e, const struct wal_damage *d) {
  char line[400];
  for (uint64_t i = 0; wal_damage_describe(d, i, line, sizeof line); i++)
    engine_log(e, DW_LOG_ERROR, "the log is damaged: %s", line);
  if (d->holes > WAL_HOLES_SHOWN)
    engine_log(e, DW_LOG_ERROR, "the log is damaged: %s has %llu more damaged ranges", d->name,
               (unsigned long long)(d->holes - WAL_HOLES_SHOWN));
}

void scrub_log_repair(dw_engine *e, const struct wal_damage *d, const struct repair_result *r) {
  say_result(e, "repaired %s: %llu blocks%s%s", d->name, (unsigned long long)r->blocks, r->from[0] ? " from " : "",
             r->from);
  engine_log(e, DW_LOG_WARN, "repaired log segment %s: restored %llu blocks (%llu bytes)%s%s", d->name,
             (unsigned long long)r->blocks, (unsigned long long)r->bytes, r->from[0] ? " from " : "", r->from);
}

/* Whoever has the log up to here needs nothing of what is missing. 0: unknown. */
static dw_lsn lost_to(const struct wal_damage *d) {
  if (d->holes > WAL_HOLES_SHOWN) return d->end_known ? d->end.lsn : 0;
  if (!d->holes) return 0;
  const struct wal_hole *h = &d->hole[d->holes - 1];
  return h->last > h->from.lsn ? h->last : h->from.lsn + 1;
}

/* Not repaired now. last_lsn: that is missing, 0 if that is not known. */
static void put_off(dw_engine *e, uint64_t seq, dw_lsn last_lsn) {
  struct scrub *s = e->scrub;
  scrub_failed(&s->list, seq, last_lsn, engine_now_ns(e));
  pthread_mutex_lock(&e->mu);
  s->lost_lsn = scrub_given_up(&s->list);
  pthread_mutex_unlock(&e->mu);
}

/* The segment is whole again, or not ours any more. */
static void settle(dw_engine *e, struct wal *w, uint64_t seq) {
  struct scrub *s = e->scrub;
  scrub_settled(&s->list, seq);
  wal_forget_damage(w, seq);
  pthread_mutex_lock(&e->mu);
  s->lost_lsn = scrub_given_up(&s->list);
  if (e->trouble.log_damaged) {
    e->trouble.log_damaged = false; /* the applier tries again */
    pipeline_kick(e);
  }
  pthread_mutex_unlock(&e->mu);
}

static void try_repair(dw_engine *e, struct wal *w, const struct node_file *node, uint64_t seq) {
  struct scrub *s = e->scrub;
  struct wal_damage d;
  struct repair_result r;
  int rc = wal_check_segment(w, seq, &d);
  if (rc == DW_OK || rc == DW_NOT_FOUND) {
    settle(e, w, seq);
    scrub_count(e, 0, 0, 0);
    return;
  }
  if (rc != DW_CORRUPT) { /* I/O error, or the newest segment: later */
    put_off(e, seq, 0);
    return;
  }
  bool fresh = scrub_tell(&s->list, seq);
  if (fresh) {
    scrub_log_damage(e, &d);
    scrub_count(e, 1, 0, 0);
    pthread_mutex_lock(&e->mu);
    s->pass_damaged++;
    pthread_mutex_unlock(&e->mu);
  }
  char *dir = path_generation(e->dir, "wal", node->generation);
  const struct block_source source = quorum_block_source(e);
  struct repair_run run = {.env = e->env,
                           .dir = dir,
                           .cluster_id = node->cluster_id,
                           .node_id = node->node_id,
                           .incarnation = node->incarnation,
                           .source = &source,
                           .stop = &e->stop_asking,
                           .deadline_ns = UINT64_MAX};
  rc = dir ? repair_segment(&run, &d, w, &r) : DW_NO_MEMORY;
  free(dir);
  if (rc == DW_OK) {
    settle(e, w, seq);
    scrub_count(e, 0, 1, r.blocks);
    scrub_log_repair(e, &d, &r);
  } else if (!atomic_load(&e->stop_asking)) {
    char why[400];
    dw_error_copy(why, sizeof why);
    put_off(e, seq, lost_to(&d));
    say_result(e, "%s is damaged and cannot be repaired: %s", d.name, why);
    engine_log(e, fresh ? DW_LOG_ERROR : DW_LOG_DEBUG, "cannot repair log segment %s; will retry: %s", d.name, why);
  }
}

/* ---- passes ------------------------------------------------------------------------------------- */

static void end_pass(dw_engine *e) {
  struct scrub *s = e->scrub;
  wal_scrub_close(s->pass);
  s->pass = NULL;
  scrub_ended(&s->pace, engine_now_ns(e));
  pthread_mutex_lock(&e->mu);
  s->passes++;
  s->done = s->total;
  bool sound = !s->pass_damaged && !s->list.count; /* damage that was known before the pass is not counted in it */
  pthread_mutex_unlock(&e->mu);
  if (sound) say_result(e, "all old segments are sound"); /* no figures: it is a label in the metrics */
}

static void step_pass(dw_engine *e, struct wal *w, const struct node_file *node, uint64_t budget) {
  struct scrub *s = e->scrub;
  uint64_t read = 0, seq = 0;
  if (!s->pass) {
    if (wal_scrub_open(w, &s->pass) != DW_OK) return scrub_ended(&s->pace, engine_now_ns(e)); /* no memory: next time */
    scrub_began(&s->pace, engine_now_ns(e));
    pthread_mutex_lock(&e->mu);
    s->done = 0;
    s->total = wal_scrub_total(s->pass);
    s->pass_damaged = 0;
    pthread_mutex_unlock(&e->mu);
  }
  int rc = wal_scrub_next(s->pass, budget, &read, &seq);
  scrub_read(&s->pace, read ? read : 1, engine_now_ns(e));
  pthread_mutex_lock(&e->mu);
  s->done += read;
  if (s->done > s->total) s->done = s->total;
  pthread_mutex_unlock(&e->mu);
  if (rc == DW_NOT_FOUND) {
    end_pass(e);
  } else if (rc == DW_CORRUPT) {
    if (scrub_note(&s->list, seq, engine_now_ns(e))) try_repair(e, w, node, seq);
  } else if (rc) {
    char why[300];
    dw_error_copy(why, sizeof why);
    engine_log(e, DW_LOG_WARN, "the scrub (background check for damage) cannot read a log segment: %s", why);
    say_result(e, "cannot read a log segment: %s", why);
  }
}

void scrub_step(dw_engine *e) {
  struct scrub *s = e->scrub;
  scrub_init(e); /* the pace may have been changed */
  if (!s->pace.bytes_per_s) wal_scrub_close(s->pass), s->pass = NULL;
  pthread_mutex_lock(&e->mu);
  struct wal *w = e->wal; /* an install waits until this step is done */
  struct node_file node = e->node;
  uint64_t now = engine_now_ns(e), met = w ? wal_met_damage(w) : 0, budget;
  if (e->trouble.log_damaged && !met && !s->list.count) { /* repaired before the applier had said that it waits */
    e->trouble.log_damaged = false;
    pipeline_kick(e);
  }
  pthread_mutex_unlock(&e->mu);
  if (!w) return;
  if (met && scrub_note(&s->list, met, now)) {
    try_repair(e, w, &node, met);
  } else if ((met = scrub_due(&s->list, now)) != 0) {
    try_repair(e, w, &node, met);
  } else if ((budget = scrub_budget(&s->pace, now)) != 0) {
    step_pass(e, w, &node, budget);
  }
}

void scrub_init(dw_engine *e) {
  scrub_set_pace(&e->scrub->pace, e->tuned.scrub_bytes_per_s, e->tuned.scrub_interval_ms * 1000000ull);
}

/* mu held, no step under way: the log is about to be replaced or closed. */
void scrub_drop(dw_engine *e) {
  struct scrub *s = e->scrub;
  wal_scrub_close(s->pass);
  s->pass = NULL;
  s->pace.inside = false;
  s->list.count = s->damaged_now = s->lost_lsn = 0;
  e->trouble.log_damaged = false;
}

#define AGAIN_NS 250000000u /* while the log is being replaced */

void scrub_run(void *arg) {
  dw_engine *e = arg;
  pthread_mutex_lock(&e->mu);
  uint64_t next = engine_now_ns(e) + AGAIN_NS;
  if (!e->log_users.installing && !e->closing) {
    e->log_users.scrub_busy = true;
    pthread_mutex_unlock(&e->mu);
    key_count_step(e);
    EACH_MODULE(m) if (m->scan) m->scan(e);
    scrub_step(e);
    pthread_mutex_lock(&e->mu);
    e->log_users.scrub_busy = false;
    pipeline_moved(e);
    next = e->wal ? scrub_next(&e->scrub->pace, &e->scrub->list) : UINT64_MAX; /* who brings a log calls */
  }
  pthread_mutex_unlock(&e->mu);
  thread_pool_schedule_at(&e->background.scrub, e->env, next);
}
