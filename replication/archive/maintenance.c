/* See maintenance.h. */
#include "replication/archive/maintenance.h"

#include <inttypes.h>
#include <stdio.h>

#include "engine/core/engine.h"
#include "replication/archive/backup/backup.h"
#include "replication/archive/log/merging/merge.h"
#include "replication/archive/log/reading/timeline.h"
#include "wal/base/service/clock.h"

#define BASE_BACK_OFF_INTERVALS 6u
#define BASE_BACK_OFF_MOST_NS 3600000000000ull
#define CHECK_ROUNDS 4u    /* between checks for losses */
#define LISTING_PAGE 1000u /* objects that one listing request returns */
#define COLD_PROBES 4u     /* for each base backup and its log */
#define FAILURES_REPORTED                                                                                              \
  3u /* failed rounds in a row before the status shows an error, so that a short outage is not reported */

void archive_maintenance_free(struct archive_maintenance *k) {
  catalog_free(&k->recent);
  loss_watch_free(&k->watch);
}

static void note_loss(struct archive_maintenance *k, const char *what) {
  engine_log(k->engine, DW_LOG_ERROR, "archive %s: %s", k->bucket->url, what);
  if (!k->unrecorded[0]) snprintf(k->unrecorded, sizeof k->unrecorded, "%s", what);
  k->based = false;
}

/* ---- could the newest commits be restored? --------------------------------------------------- */

/* Returns a hash that changes when the recent log changes in a way that affects restorability, and also once a day.
 * check_inventory covers the older log. */
static uint64_t recent_log_hash(const struct archive_maintenance *k) {
  const struct catalog *c = &k->recent;
  const struct catalog_run *newest = c->run_count ? &c->runs[c->run_count - 1] : &(struct catalog_run){0};
  const uint64_t parts[] = {c->holes_hash, c->fault_count, c->run_count, k->turn.epoch,
                            newest->last_ns / ARCHIVE_DAY_NS};
  return hash64(parts, sizeof parts);
}

/* Whether usable log leads from `pos` to the end of the timeline. A base backup that is ahead of the archived log
 * counts too: either the log will reach it, or a new gap will be found. */
static bool log_continues(const struct catalog *c, const struct timeline *h, const struct wal_pos *pos) {
  uint64_t objects, bytes;
  if (pos->lsn > h->stop_lsn && pos->epoch >= h->stop_epoch) return true;
  return timeline_has(h, pos) && timeline_cost(c, h, pos, &objects, &bytes) == DW_OK;
}

/* `base_fault`: why the newest base backup cannot be used, or "". */
static void say_unrestorable(struct archive_maintenance *k, const struct catalog *c, const struct timeline *h,
                             const char *base_fault) {
  const struct wal_pos *begin = &h->spans[0].from;
  const struct catalog_gap *gap = c->gap_count ? &c->gaps[c->gap_count - 1] : NULL;
  uint64_t objects, bytes;
  char why[190] = "no base backup has archived log that leads from it to those commits";
  const int rc = timeline_cost(c, h, begin, &objects, &bytes);
  if (rc == DW_OK && begin->lsn == 0) return; /* the log is complete from the first commit */
  if (base_fault[0])
    snprintf(why, sizeof why, "%s", base_fault);
  else if (rc)
    dw_error_copy(why, sizeof why);
  else if (gap && gap->last == begin->lsn)
    snprintf(why, sizeof why, "LSN %" PRIu64 " to %" PRIu64 " are not archived", gap->after + 1, gap->last);
  snprintf(k->gaps.open, sizeof k->gaps.open, "the newest commits need a new base backup to be restorable: %s", why);
}

/* Sets k->based and k->base if the backup and the log after it are complete and readable. `h` is NULL if no log is
 * archived. */
static int try_base(struct archive_maintenance *k, struct catalog *c, const struct timeline *h,
                    const struct base_info *base, char fault[static 160]) {
  if (h && !log_continues(c, h, &base->pos)) return DW_OK;
  int rc = h ? timeline_probe(c, h, &base->pos, COLD_PROBES) : DW_OK;
  if (rc || (h && !log_continues(c, h, &base->pos))) return rc;
  bool unreadable;
  rc = bases_check_readable(k->bucket, base, COLD_PROBES, &unreadable);
  k->based = rc == DW_OK;
  if (k->based) k->base = *base;
  if (rc == DW_CORRUPT && !fault[0])
    snprintf(fault, 160, "the base backup of LSN %" PRIu64 " is %s: see dabbawal archive verify", base->pos.lsn,
             unreadable ? "in cold storage or unreadable" : "incomplete");
  return rc == DW_CORRUPT || rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Stops at the first broken base backup, because a new one is needed then. This limits the number of requests. */
static int choose_base(struct archive_maintenance *k, struct catalog *c, const struct timeline *h,
                       const struct bases *bases) {
  char fault[160] = "";
  int rc = DW_OK;
  k->based = false;
  for (size_t i = bases->count; rc == DW_OK && !k->based && !fault[0] && i-- > 0;)
    rc = try_base(k, c, h, &bases->all[i], fault);
  if (rc == DW_OK && h && !k->based) rc = timeline_probe(c, h, &h->spans[0].from, COLD_PROBES);
  if (rc) return rc;
  k->base_from = h ? h->stop_lsn : 0;
  k->gaps.open[0] = '\0';
  if (h && !k->based) say_unrestorable(k, c, h, fault);
  return DW_OK;
}

static int check_timeline(struct archive_maintenance *k, const struct bases *bases) {
  struct catalog c = {0};
  struct timeline h = {0};
  const dw_lsn from_lsn = bases->count ? bases->all[bases->count - 1].pos.lsn : CATALOG_RECENT;
  int rc = catalog_load(&c, k->bucket, &k->recent.cluster, from_lsn);
  uint64_t epoch = 0;
  for (size_t i = 0; i < c.run_count && !(epoch && epoch == k->turn.epoch); i++) epoch = c.runs[i].to.epoch;
  if (rc == DW_OK && epoch) rc = timeline_find(&c, &(struct timeline_target){.epoch = epoch}, &h);
  if (rc == DW_OK) rc = choose_base(k, &c, epoch ? &h : NULL, bases);
  timeline_free(&h);
  catalog_free(&c);
  return rc;
}

/* Retention deletes a base backup only when a newer one exists, so any other deletion is a loss. */
static int check_relied_base(struct archive_maintenance *k, const struct bases *bases) {
  char what[LOSS_TEXT_BYTES];
  if (k->based) return DW_OK;
  for (size_t i = 0; i < bases->count; i++)
    if (wal_pos_before(&k->base.pos, &bases->all[i].pos)) k->base = (struct base_info){0};
  if (!k->base.name.text[0]) return DW_OK;
  bool unreadable;
  const int rc = bases_check_readable(k->bucket, &k->base, 0, &unreadable);
  if (rc && rc != DW_NOT_FOUND && rc != DW_CORRUPT) return rc;
  snprintf(what, sizeof what, "the base backup of LSN %" PRIu64 " was deleted or damaged", k->base.pos.lsn);
  if (rc == DW_NOT_FOUND || (rc && !unreadable)) note_loss(k, what);
  k->base = (struct base_info){0};
  return DW_OK;
}

static int judge(struct archive_maintenance *k) {
  const struct archive_gaps before = k->gaps;
  struct bases bases;
  int rc = DW_OK;
  if (!k->based || k->checked_hash != recent_log_hash(k)) {
    if ((rc = bases_list(k->bucket, &k->recent.cluster, NULL, NULL, &bases))) return rc;
    k->unread_lsn = bases.unread_lsn;
    rc = check_timeline(k, &bases);
    if (rc == DW_OK) rc = check_relied_base(k, &bases);
    bases_free(&bases);
    if (rc) return rc;
    k->checked_hash = recent_log_hash(k);
  }
  k->gaps.recent = 0;
  for (size_t i = 0; i < k->recent.gap_count; i++) k->gaps.recent += !k->recent.gaps[i].removed;
  for (size_t i = 0; i < k->recent.object_count; i++) k->gaps.recent += k->recent.objects[i].missing;
  engine_archive_gaps(k->engine, &k->gaps);
  if (k->gaps.open[0] && !before.open[0]) engine_log(k->engine, DW_LOG_WARN, "archive: %s", k->gaps.open);
  if (!k->gaps.open[0] && before.open[0])
    engine_log(k->engine, DW_LOG_INFO, "archive: the newest commits can be restored again");
  return DW_OK;
}

/* ---- was anything deleted? ------------------------------------------------------------------- */

/* Lists the log and the chunks of one base backup. The larger these listings are, the rarer it runs, so the average
 * number of requests does not grow with the archive. */
static int check_inventory(struct archive_maintenance *k) {
  char what[LOSS_TEXT_BYTES];
  const bool due = k->rounds >= k->next_inventory_round;
  int rc = loss_watch_step(&k->watch, &k->recent, &k->turn.tip, due, what);
  if (rc) return rc;
  k->log_lost = what[0];
  if (k->log_lost) note_loss(k, what);
  if (!due) return DW_OK;
  const uint64_t pages = (k->watch.listed + k->base.bytes / BASE_CHUNK_BYTES) / LISTING_PAGE;
  k->next_inventory_round = k->rounds + CHECK_ROUNDS * (1 + pages);
  if (!k->based) return DW_OK;
  rc = bases_check_readable(k->bucket, &k->base, COLD_PROBES, NULL);
  k->based = rc == DW_OK && k->watch.cold_lsn <= k->base.pos.lsn;
  return rc == DW_CORRUPT || rc == DW_NOT_FOUND ? DW_OK : rc;
}

static void show_loss(struct archive_maintenance *k, const char *what) {
  k->gaps.loss[0] = '\0';
  if (what[0])
    snprintf(k->gaps.loss, sizeof k->gaps.loss, "%.159s; to acknowledge the loss, delete %s from the archive", what,
             loss_record_name(&k->turn.cluster).text);
}

static int check_marker(struct archive_maintenance *k) {
  if (k->rounds < k->next_marker_round) return DW_OK;
  const int rc = loss_marker_missing(k->bucket, &k->marker_missing);
  if (rc == DW_OK && k->marker_missing && !k->unrecorded[0])
    note_loss(k, "the marker object " BUCKET_MARK " was deleted, so the archive was probably emptied");
  return rc;
}

/* The marker is put back only after the record is written, so that a crash cannot hide the loss. */
static int sync_loss_record(struct archive_maintenance *k) {
  struct env *env = engine_env(k->engine);
  char what[LOSS_TEXT_BYTES];
  int rc = DW_OK;
  if (k->unrecorded[0]) {
    rc = loss_record_write(k->bucket, &k->turn.cluster, env_wall_ns(env), k->unrecorded);
    if (rc == DW_OK && k->marker_missing) rc = bucket_begin(k->bucket);
    if (rc)
      return dw_fail_prefix(rc, "objects were lost from the archive, and the record of that loss cannot be written");
    k->unrecorded[0] = '\0';
    k->marker_missing = false;
  } else if (k->rounds < k->next_marker_round) {
    return DW_OK;
  }
  if ((rc = loss_record_read(k->bucket, &k->turn.cluster, what))) return rc;
  show_loss(k, what);
  k->next_marker_round = k->rounds + CHECK_ROUNDS;
  return DW_OK;
}

/* ---- a round --------------------------------------------------------------------------------- */

/* Backs off after a success too, so that a persistent fault cannot fill the archive with base backups. */
static int make_base(struct archive_maintenance *k) {
  struct env *env = engine_env(k->engine);
  struct engine_positions at;
  dw_backup_result result;
  engine_positions(k->engine, &at);
  if (at.applied.lsn == 0 || at.applied.lsn < k->base_from || env_mono_ns(env) < k->next_base_ns) return DW_OK;
  engine_log(k->engine, DW_LOG_INFO, "archive: starting a base backup");
  int rc = backup_of_engine(k->engine, k->bucket, NULL, &result);
  const uint64_t least_ns = BASE_BACK_OFF_INTERVALS * engine_options(k->engine)->archive_ms * 1000000;
  const uint64_t pause_ns = backoff_next(&k->base_backoff, least_ns, BASE_BACK_OFF_MOST_NS);
  k->next_base_ns = env_mono_ns(env) + pause_ns;
  if (rc) {
    dw_fail_prefix(rc, "cannot make a base backup");
    if (pause_ns > least_ns && rc != DW_CLOSED) dw_error_copy(k->base_error, sizeof k->base_error);
    return rc;
  }
  k->base_error[0] = '\0';
  engine_log(k->engine, DW_LOG_INFO, "archive: the base backup of LSN %" PRIu64 " is complete", result.lsn);
  rc = judge(k);
  if (rc || k->based || k->unread_lsn < result.lsn) return rc;
  /* Another base backup would be just as unreadable. */
  k->next_base_ns = env_mono_ns(env) + ARCHIVE_DAY_NS;
  snprintf(k->base_error, sizeof k->base_error, "the new base backup cannot be read back: see dabbawal archive verify");
  return DW_OK;
}

/* A failed base backup is retried only after a pause, and the rounds in between must not clear its error. */
static void report_round(struct archive_maintenance *k, int rc) {
  if (rc == DW_CLOSED) return;
  const struct dw_message why = dw_error_keep();
  if (rc && !k->failures)
    engine_log(k->engine, DW_LOG_WARN, "archive maintenance failed, and will be retried: %s", why.text);
  k->failures = rc ? k->failures + 1 : 0;
  if (k->based) k->base_error[0] = '\0';
  const bool reported = k->gaps.error[0];
  snprintf(k->gaps.error, sizeof k->gaps.error, "%s", k->failures >= FAILURES_REPORTED ? why.text : k->base_error);
  if (reported && !k->gaps.error[0]) engine_log(k->engine, DW_LOG_INFO, "archive maintenance works again");
  engine_archive_gaps(k->engine, &k->gaps);
}

bool archive_maintenance_round(struct archive_maintenance *k, const struct archiver_state *turn) {
  struct env *env = engine_env(k->engine);
  const struct merge_limits limits = {OBJECT_CLOSE_BYTES, MERGE_MANY, (uint32_t)(env_wall_ns(env) / ARCHIVE_DAY_NS)};
  k->turn = *turn;
  k->rounds++;
  k->log_lost = false;
  int rc = catalog_load(&k->recent, k->bucket, &turn->cluster, CATALOG_RECENT);
  if (rc == DW_OK) rc = check_inventory(k);
  if (rc == DW_OK) rc = check_marker(k);
  if (rc == DW_OK) rc = judge(k);
  if (rc == DW_OK) rc = sync_loss_record(k);
  if (k->unrecorded[0] && !k->gaps.loss[0]) show_loss(k, k->unrecorded);
  engine_archive_gaps(k->engine, &k->gaps); /* a base backup can take hours */
  if (rc == DW_OK && turn->should_maintain && !k->based) rc = make_base(k);
  if (rc == DW_OK && turn->should_maintain) rc = merge_round(&k->recent, &limits);
  if (k->based) k->base_backoff.pause = k->next_base_ns = 0;
  report_round(k, rc);
  return k->log_lost;
}
