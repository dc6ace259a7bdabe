/* See service.h. */
#include "replication/archive/service.h"

#include <stdlib.h>

#include "engine/core/engine.h"
#include "engine/log_readers/log_readers.h"
#include "engine/role/history.h"
#include "replication/archive/backup/backup.h"
#include "replication/archive/erasure_check.h"
#include "replication/archive/log/archive_erasures.h"
#include "replication/archive/log/archiver_run.h"
#include "replication/archive/log/reading/feed_reader.h"
#include "replication/archive/maintenance.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/service/service.h"

#define LAST_PUT_NS 2000000000ull
#define ROUND_INTERVALS 6u
#define ROUND_MOST_NS 30000000000ull

struct archive_service {
  struct env *env;
  struct archiver_runner drive;                   /* used only by the archiver thread */
  struct archive_maintenance archive_maintenance; /* used only by the maintenance thread */
  struct archived_erasures erasures;              /* used only by the archiver thread */
  struct erasure_check erasure_check;
  struct service archiver_thread, maintenance_thread;
  uint64_t round_ns;

  pthread_mutex_t mu;         /* guards the rest */
  struct archiver_state turn; /* what the archiver thread passes to the maintenance thread */
  bool met;                   /* the maintenance thread has been woken once */
  bool log_lost;              /* maintenance found a loss, so the archiver must find the end of the archive again */
};

/* The caller holds mu. */
static void notify_maintenance(struct archive_service *s, uint64_t *beginnings) {
  struct archiver_runner *d = &s->drive;
  if (s->log_lost) archiver_forget(&d->machine);
  s->log_lost = false;
  s->turn = (struct archiver_state){d->log.cluster, d->machine.archived.epoch,
                                    archiver_should_maintain(&d->machine, &d->log, env_mono_ns(s->env)),
                                    archiver_tip(&d->machine)};
  if (*beginnings == d->beginnings && !(d->machine.archived.known && !s->met)) return;
  *beginnings = d->beginnings;
  s->met = true;
  service_wake(&s->maintenance_thread);
}

static void run_archiver(void *arg) {
  struct archive_service *s = arg;
  uint64_t beginnings = 0, next_ns;
  do {
    erasure_check_poll(&s->erasure_check);
    next_ns = archiver_runner_step(&s->drive);
    if (s->drive.machine.archived.known)
      archive_erasures_update(s->archive_maintenance.engine, s->drive.bucket, &s->drive.log.cluster, &s->erasures);
    pthread_mutex_lock(&s->mu);
    notify_maintenance(s, &beginnings);
    pthread_mutex_unlock(&s->mu);
  } while (service_wait(&s->archiver_thread, next_ns));
  archiver_hurry(&s->drive.machine);
  while (archiver_runner_step(&s->drive) == 0) continue;
}

static void run_maintenance(void *arg) {
  struct archive_service *s = arg;
  for (uint64_t next_ns = UINT64_MAX; service_wait(&s->maintenance_thread, next_ns);) {
    pthread_mutex_lock(&s->mu);
    const struct archiver_state turn = s->turn;
    pthread_mutex_unlock(&s->mu);
    const bool lost = archive_maintenance_round(&s->archive_maintenance, &turn);
    next_ns = env_mono_ns(s->env) + s->round_ns;
    pthread_mutex_lock(&s->mu);
    s->log_lost |= lost;
    if (lost) s->turn.tip = (struct object_header){0};
    pthread_mutex_unlock(&s->mu);
  }
}

static void check_copy(void *arg) {
  struct archive_service *s = arg;
  erasure_check_running_copy(&s->erasure_check);
}

int archive_service_start(dw_engine *e) {
  const dw_options *opt = engine_options(e);
  if (!opt->archive) return DW_OK;
  struct archive_service *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  struct archiver_config config = {
      .interval_ns = opt->archive_ms * 1000000, .object_bytes = OBJECT_CLOSE_BYTES, .delayed = opt->apply_delay_ms > 0};
  struct bucket *bucket = NULL, *erasures_bucket = NULL;
  s->env = engine_env(e);
  s->round_ns = least(ROUND_INTERVALS * config.interval_ns, ROUND_MOST_NS);
  s->archive_maintenance.engine = e;
  pthread_mutex_init(&s->mu, NULL);
  service_init(&s->archiver_thread, s->env);
  service_init(&s->maintenance_thread, s->env);
  int rc = s->env->ops->random(s->env, &config.draw, sizeof config.draw);
  if (rc == DW_OK) rc = backup_open_bucket(e, opt->archive, &bucket);
  archiver_runner_init(&s->drive, e, bucket, &config);
  if (rc == DW_OK) rc = backup_open_bucket(e, opt->archive, &s->archive_maintenance.bucket);
  if (rc == DW_OK) rc = backup_open_bucket(e, opt->archive, &erasures_bucket);
  erasure_check_init(&s->erasure_check, e, erasures_bucket);
  engine_set_archiver(e, s, &s->archiver_thread, check_copy); /* first, because a promotion can already begin */
  if (rc == DW_OK) rc = erasure_check_start(&s->erasure_check);
  if (rc == DW_OK) rc = service_start(&s->maintenance_thread, run_maintenance, s, "dw-keeper");
  if (rc == DW_OK) rc = service_start(&s->archiver_thread, run_archiver, s, "dw-archiver");
  if (rc) return dw_fail_prefix(rc, "cannot start archiving (option `archive`)");
  log_readers_set_archive(e, archive_for_feeds());
  return DW_OK;
}

int archive_service_promote(dw_engine *e, uint64_t epoch, dw_history_gap gap) {
  struct archive_service *s = engine_archiver(e);
  if (s) erasure_check_before_promotion(&s->erasure_check, gap);
  const int rc = engine_promote_with_gap(e, epoch, gap);
  if (s) erasure_check_after_promotion(&s->erasure_check);
  return rc;
}

void archive_service_stop(dw_engine *e) {
  struct archive_service *s = engine_archiver(e);
  if (!s) return;
  erasure_check_stop(&s->erasure_check);
  if (s->archive_maintenance.bucket) bucket_cancel(s->archive_maintenance.bucket);
  service_request_stop(&s->maintenance_thread);
  service_request_stop(&s->archiver_thread);
  service_await_end(&s->archiver_thread, env_mono_ns(s->env) + LAST_PUT_NS);
  if (s->drive.bucket) bucket_cancel(s->drive.bucket);
  service_stop(&s->archiver_thread);
  service_stop(&s->maintenance_thread);
}

void archive_service_destroy(dw_engine *e) {
  struct archive_service *s = engine_archiver(e);
  if (!s) return;
  engine_set_archiver(e, NULL, NULL, NULL);
  service_destroy(&s->archiver_thread);
  service_destroy(&s->maintenance_thread);
  erasure_check_free(&s->erasure_check);
  archiver_runner_free(&s->drive);
  archive_maintenance_free(&s->archive_maintenance);
  bucket_close(s->drive.bucket);
  bucket_close(s->archive_maintenance.bucket);
  pthread_mutex_destroy(&s->mu);
  free(s);
}
