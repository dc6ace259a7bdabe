/* See service.h. */
#include "replication/archive/service.h"

#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/archive/backup/backup.h"
#include "replication/archive/log/archive_erasures.h"
#include "replication/archive/log/archiver_run.h"
#include "replication/archive/log/feed_reader.h"
#include "replication/archive/maintenance.h"
#include "wal/base/thread.h"

#define LAST_PUT_NS 2000000000ull
#define ROUND_INTERVALS 6u
#define ROUND_MOST_NS 30000000000ull

struct service {
  struct env *env;
  struct archiver_runner drive;                   /* used only by the archiver thread */
  struct archive_maintenance archive_maintenance; /* used only by the maintenance thread */
  struct archived_erasures erasures;              /* used only by the archiver thread */
  pthread_t archiver_thread, maintenance_thread;
  uint64_t round_ns;

  pthread_mutex_t mu;
  pthread_cond_t changed;
  bool stopping, archiver_ended; /* guarded by mu */
  /* Guarded by mu. What the archiver thread passes to the maintenance thread. */
  struct archiver_state turn;
  bool met, round_wanted;
  bool log_lost; /* guarded by mu; maintenance found a loss, so the archiver must find the end of the archive again */
};

static uint64_t now_ns(const struct service *s) {
  return s->env->ops->mono_ns(s->env);
}

/* The caller holds mu. */
static void notify_maintenance(struct service *s, uint64_t *beginnings) {
  struct archiver_runner *d = &s->drive;
  if (s->log_lost) archiver_forget(&d->machine);
  s->log_lost = false;
  s->turn =
      (struct archiver_state){d->log.cluster, d->machine.archived.epoch,
                              archiver_should_maintain(&d->machine, &d->log, now_ns(s)), archiver_tip(&d->machine)};
  if (*beginnings == d->beginnings && (s->met || !d->machine.archived.known)) return;
  *beginnings = d->beginnings;
  s->met = s->round_wanted = true;
  pthread_cond_broadcast(&s->changed);
}

static void *run_archiver(void *arg) {
  struct service *s = arg;
  uint64_t beginnings = 0;
  for (bool stopping = false; !stopping;) {
    const uint64_t next_ns = archiver_runner_step(&s->drive);
    if (s->drive.machine.archived.known)
      archive_erasures_update(s->archive_maintenance.engine, s->drive.bucket, &s->drive.log.cluster, &s->erasures);
    pthread_mutex_lock(&s->mu);
    notify_maintenance(s, &beginnings);
    while (!s->stopping && next_ns && env_cond_wait(s->env, &s->changed, &s->mu, next_ns)) continue;
    stopping = s->stopping;
    pthread_mutex_unlock(&s->mu);
  }
  archiver_hurry(&s->drive.machine);
  while (archiver_runner_step(&s->drive) == 0) continue;
  pthread_mutex_lock(&s->mu);
  s->archiver_ended = true;
  pthread_cond_broadcast(&s->changed);
  pthread_mutex_unlock(&s->mu);
  return NULL;
}

static void *run_maintenance(void *arg) {
  struct service *s = arg;
  pthread_mutex_lock(&s->mu);
  for (uint64_t next_ns = UINT64_MAX;;) {
    while (!s->stopping && !s->round_wanted && env_cond_wait(s->env, &s->changed, &s->mu, next_ns)) continue;
    if (s->stopping) break;
    const struct archiver_state turn = s->turn;
    s->round_wanted = false;
    pthread_mutex_unlock(&s->mu);
    const bool lost = archive_maintenance_round(&s->archive_maintenance, &turn);
    next_ns = now_ns(s) + s->round_ns;
    pthread_mutex_lock(&s->mu);
    s->log_lost |= lost;
    if (lost) s->turn.tip = (struct object_header){0};
  }
  pthread_mutex_unlock(&s->mu);
  return NULL;
}

static void service_free(struct service *s) {
  archiver_runner_free(&s->drive);
  archive_maintenance_free(&s->archive_maintenance);
  bucket_close(s->drive.bucket);
  bucket_close(s->archive_maintenance.bucket);
  pthread_cond_destroy(&s->changed);
  pthread_mutex_destroy(&s->mu);
  free(s);
}

static void stop_maintenance(struct service *s) {
  bucket_cancel(s->archive_maintenance.bucket);
  pthread_mutex_lock(&s->mu);
  s->stopping = true;
  pthread_cond_broadcast(&s->changed);
  pthread_mutex_unlock(&s->mu);
}

static int start_threads(struct service *s) {
  int rc = thread_start(&s->maintenance_thread, run_maintenance, s, "dw-keeper");
  if (rc || (rc = thread_start(&s->archiver_thread, run_archiver, s, "dw-archiver")) == DW_OK) return rc;
  stop_maintenance(s);
  pthread_join(s->maintenance_thread, NULL);
  return rc;
}

int archive_service_start(dw_engine *e) {
  const dw_options *opt = engine_options(e);
  if (!opt->archive) return DW_OK;
  struct service *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  struct archiver_config config = {
      .interval_ns = opt->archive_ms * 1000000, .object_bytes = OBJECT_CLOSE_BYTES, .delayed = opt->apply_delay_ms > 0};
  struct bucket *bucket = NULL;
  s->env = engine_env(e);
  s->round_ns =
      ROUND_INTERVALS * config.interval_ns < ROUND_MOST_NS ? ROUND_INTERVALS * config.interval_ns : ROUND_MOST_NS;
  s->archive_maintenance.engine = e;
  pthread_mutex_init(&s->mu, NULL);
  pthread_cond_init(&s->changed, NULL);
  int rc = s->env->ops->random(s->env, &config.draw, sizeof config.draw);
  if (rc == DW_OK) rc = backup_open_bucket(e, opt->archive, &bucket);
  archiver_runner_init(&s->drive, e, bucket, &config);
  if (rc == DW_OK) rc = backup_open_bucket(e, opt->archive, &s->archive_maintenance.bucket);
  if (rc == DW_OK) rc = start_threads(s);
  if (rc) {
    service_free(s);
    return dw_fail_prefix(rc, "cannot start archiving (option `archive`)");
  }
  engine_set_archiver(e, s);
  feed_set_archive(e, archive_for_feeds());
  return DW_OK;
}

void archive_service_stop(dw_engine *e) {
  struct service *s = engine_archiver(e);
  if (!s) return;
  stop_maintenance(s);
  const uint64_t until_ns = now_ns(s) + LAST_PUT_NS;
  pthread_mutex_lock(&s->mu);
  while (!s->archiver_ended && env_cond_wait(s->env, &s->changed, &s->mu, until_ns)) continue;
  pthread_mutex_unlock(&s->mu);
  bucket_cancel(s->drive.bucket);
  pthread_join(s->archiver_thread, NULL);
  pthread_join(s->maintenance_thread, NULL);
  service_free(s);
  engine_set_archiver(e, NULL);
}
