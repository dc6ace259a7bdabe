/* The engine's part in archiving. */
#include "engine/maintenance/archive_hooks.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/maintenance/disk_space_internal.h"
#include "engine/maintenance/retention.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/service/service.h"

#define MET_FILE "ARCHIVE"
#define LOG_FILE "ARCHIVED"
#define URL_MAX_BYTES 4096u
/* The minimum, even if retain_bytes is smaller: a node needs a few seconds to learn what is archived. */
#define KEPT_SEGMENTS 4u

/* In archive intervals. Every other node gets a chance to archive within two intervals. */
#define GAP_AFTER 3u
#define BEHIND_AFTER 6u

/* A timeout that suits followers may be too short for the requests to an object store. */
#define RECORDS_WAIT_MIN_MS 10000u

/* ---- the committed log ----------------------------------------------------------------------- */

/* mu held. */
REQUIRES_MU static size_t epochs_before(const dw_engine *e, dw_lsn lsn) {
  size_t n = e->epochs.count;
  while (n > 0 && e->epochs.records[n - 1].start.lsn >= lsn) n--;
  return n;
}

int engine_committed_log(dw_engine *e, struct committed_log *out) {
  uint32_t followers;
  engine_known_count(e, &followers, NULL);
  engine_lock(e);
  int rc = e->wal ? DW_OK : dw_fail(DW_NOT_FOUND, "this follower has not joined a cluster yet");
  if (rc == DW_OK) {
    struct wal_stat st;
    wal_stat(e->wal, &st);
    out->cluster = e->node.cluster_id;
    out->commit_lsn = e->gate.commit;
    out->oldest = st.oldest;
    out->end_bytes = st.end_bytes;
    out->primary = is_primary(e);
    out->alone = out->primary && !followers && !engine_has_peers(e);
    out->epochs.len = 0;
    const size_t epochs = epochs_before(e, e->gate.commit);
    if (epochs) rc = buf_append(&out->epochs, e->epochs.records, epochs * sizeof *e->epochs.records);
  }
  engine_unlock(e);
  return rc;
}

/* Reads from *end, and advances it past the last block of commits that `take` accepted. */
static int read_blocks(struct wal *wal, dw_lsn commit_lsn, struct wal_pos *end,
                       int (*take)(void *, const struct wal_block *), void *arg) {
  struct wal_cursor *cursor;
  int rc = wal_cursor_open(wal, end, &cursor);
  if (rc) return rc == DW_NOT_FOUND || end->lsn > commit_lsn ? DW_STALE : rc;
  for (struct wal_block *b; rc == DW_OK && (rc = wal_cursor_next_committed(cursor, commit_lsn, &b)) == DW_OK;) {
    rc = take(arg, b);
    if (rc == DW_OK && b->h.kind == BLOCK_COMMITS) *end = wal_cursor_pos(cursor);
    wal_block_unref(b);
  }
  wal_cursor_close(cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc == DW_DIVERGED ? DW_STALE : rc;
}

/* A follower's tail may have been truncated and rewritten since the commit LSN was read. Requires mu. */
REQUIRES_MU static bool still_committed(const dw_engine *e, const struct wal_pos *pos) {
  const size_t n = epochs_before(e, pos->lsn);
  return pos->lsn <= e->gate.commit && (n == 0 || e->epochs.records[n - 1].epoch == pos->epoch);
}

int engine_read_committed(dw_engine *e, const struct wal_pos *from, int (*take)(void *, const struct wal_block *),
                          void *arg) {
  engine_lock(e);
  if (e->log_users.installing || !e->wal) {
    engine_unlock(e);
    return dw_fail(DW_STALE, "cannot read the log for archiving while the node replaces its log or store; try again");
  }
  e->log_users.syncers++;
  struct wal *wal = e->wal;
  const dw_lsn commit_lsn = e->gate.commit;
  engine_unlock(e);
  struct wal_pos end = *from;
  int rc = read_blocks(wal, commit_lsn, &end, take, arg);
  engine_lock(e);
  if (rc == DW_OK && end.lsn > from->lsn && !still_committed(e, &end))
    rc = dw_fail(DW_STALE, "while the log was being read for archiving, it was truncated before LSN %" PRIu64, end.lsn);
  e->log_users.syncers--;
  pipeline_moved(e);
  engine_unlock(e);
  return rc;
}

/* ---- reports from the archiver ---- */

void engine_archived(dw_engine *e, const struct archived *now) {
  engine_lock(e);
  e->archiving.archived = *now;
  engine_unlock(e);
}

REQUIRES_MU static bool has_records(const dw_engine *e, dw_point upto) {
  return e->archiving.records.epoch == upto.epoch && e->archiving.records.lsn >= upto.lsn;
}

void engine_set_archived_records(dw_engine *e, dw_point upto) {
  engine_lock(e);
  if (!has_records(e, upto)) pipeline_moved(e);
  e->archiving.records = upto;
  e->archiving.is_overdue = false;
  engine_unlock(e);
}

dw_lsn engine_archived_records(dw_engine *e) {
  engine_lock(e);
  const dw_lsn lsn = e->archiving.records.epoch == e->applied.epoch ? e->archiving.records.lsn : 0;
  engine_unlock(e);
  return lsn;
}

int engine_await_archived_records(dw_engine *e, dw_point commit, uint32_t timeout_ms) {
  struct archiving *a = &e->archiving;
  if (!a->thread) return DW_OK;
  const uint64_t wait_ms = greatest(timeout_ms ? timeout_ms : e->tuned.ack_timeout_ms, RECORDS_WAIT_MIN_MS);
  const uint64_t until_ns = env_mono_ns(e->env) + wait_ms * NS_PER_MS;
  service_wake(a->thread);
  engine_lock(e);
  bool is_in_time = !a->is_overdue;
  while (is_in_time && !has_records(e, commit) && !e->stopping) is_in_time = pipeline_wait_moved(e, until_ns);
  const bool is_archived = has_records(e, commit), is_stopping = e->stopping;
  if (!is_archived) a->is_overdue = true;
  engine_unlock(e);
  if (is_archived) return DW_OK;
  return is_stopping
             ? dw_fail(DW_CLOSED, "the engine is closing")
             : dw_fail(DW_TIMEOUT, "the archive does not answer, or fails with an error that this node has logged");
}

void engine_archive_gaps(dw_engine *e, const struct archive_gaps *gaps) {
  engine_lock(e);
  e->archiving.gaps = *gaps;
  engine_unlock(e);
}

void engine_set_archiver(dw_engine *e, void *archiver, struct service *thread, void (*check_copy)(void *archiver)) {
  e->archiving.check_copy = check_copy;
  e->archiving.thread = thread;
  e->archiving.archiver = archiver;
}

void *engine_archiver(dw_engine *e) {
  return e->archiving.archiver;
}

void engine_check_copy(dw_engine *e) {
  void *archiver = engine_archiver(e);
  if (archiver) e->archiving.check_copy(archiver);
}

/* For a node that runs without an archive, any archive counts. */
static int names_archive(dw_engine *e, const char *file, bool *yes) {
  char path[4096];
  uint8_t *url;
  size_t n;
  snprintf(path, sizeof path, "%s/%s", e->dir, file);
  int rc = e->env->ops->exists(e->env, path, yes);
  if (rc || !*yes || !e->opt.archive || (rc = env_read_file(e->env, path, URL_MAX_BYTES, &url, &n))) return rc;
  *yes = n == strlen(e->opt.archive) && memcmp(url, e->opt.archive, n) == 0;
  free(url);
  return DW_OK;
}

static int save_archive_name(dw_engine *e, const char *file) {
  return env_write_file_atomic(e->env, e->dir, file, e->opt.archive, strlen(e->opt.archive));
}

int engine_archive_met(dw_engine *e, bool *yes) {
  return names_archive(e, MET_FILE, yes);
}

int engine_note_archive_met(dw_engine *e) {
  return save_archive_name(e, MET_FILE);
}

/* Like the other files that concern copies, this one needs an environment that can detect them. */
int engine_archive_had_log(dw_engine *e, bool *yes) {
  *yes = false;
  return e->env->ops->place ? names_archive(e, LOG_FILE, yes) : DW_OK;
}

int engine_note_archive_has_log(dw_engine *e, bool has_log) {
  bool had_log;
  const int rc = engine_archive_had_log(e, &had_log);
  if (rc || had_log == has_log || !e->env->ops->place) return rc;
  return has_log ? save_archive_name(e, LOG_FILE) : state_file_delete(e->env, e->dir, LOG_FILE);
}

/* ---- retention and status -------------------------------------------------------------------- */

void engine_archive_keep_log(dw_engine *e, bool keeps) {
  engine_lock(e);
  e->archiving.keeps_log = keeps;
  engine_unlock(e);
}

void archiving_retention(dw_engine *e, struct retention_in *in) {
  if (!e->opt.archive) return;
  const uint64_t least = KEPT_SEGMENTS * e->opt.segment_bytes;
  in->archive_bytes = e->tuned.retain_bytes > least ? e->tuned.retain_bytes : least;
  engine_lock(e);
  in->archived = e->archiving.archived.lsn;
  in->keeps_archived = e->archiving.keeps_log;
  engine_unlock(e);
}

/* Also starts the lag timer, because an archiver that hangs in a call cannot see that commits are waiting. */
void archiving_record_space(dw_engine *e, const struct retention_in *in, const struct space *space) {
  struct archiving *a = &e->archiving;
  if (!e->opt.archive) return;
  a->headroom_bytes = retention_headroom(in, space);
  a->bytes_per_s = e->space->bytes_per_s;
  if (!a->archived.since_ns && e->gate.commit > a->archived.lsn) a->archived.since_ns = in->now_ns;
}

/* mu held. */
REQUIRES_MU static void report_gap(dw_engine *e, dw_status *s) {
  const struct archiving *a = &e->archiving;
  struct wal_stat st = {0};
  if (e->wal) wal_stat(e->wal, &st);
  s->archive_gaps = a->gaps.recent;
  memcpy(s->archive_gap, a->gaps.open, sizeof s->archive_gap);
  if (!a->archived.known || st.oldest.lsn <= a->archived.lsn || s->archive_lag_ms < GAP_AFTER * e->opt.archive_ms)
    return;
  s->archive_gaps++;
  snprintf(s->archive_gap, sizeof s->archive_gap,
           "LSN %" PRIu64 " to %" PRIu64 " were trimmed from this node's log before they were archived. They cannot be "
           "restored unless another node has them",
           a->archived.lsn + 1, st.oldest.lsn);
}

void archiving_status(dw_engine *e, dw_status *s, size_t size) {
  if (!e->opt.archive || e->read_only) return;
  const uint64_t wall_ns = e->env->ops->wall_ns(e->env);
  engine_lock(e);
  const struct archiving *a = &e->archiving;
  const struct archived *at = &a->archived;
  const uint64_t now_ns = engine_now_ns(e);
  s->archive_state = at->by_us ? DW_ARCHIVE_ACTIVE : DW_ARCHIVE_STANDBY;
  s->archived_lsn = at->lsn;
  s->archive_age_ms = !at->time_ns ? UINT64_MAX : wall_ns > at->time_ns ? (wall_ns - at->time_ns) / 1000000 : 0;
  s->archive_lag_ms = at->since_ns && now_ns > at->since_ns ? (now_ns - at->since_ns) / 1000000 : 0;
  s->archive_behind = s->archive_lag_ms >= BEHIND_AFTER * e->opt.archive_ms;
  s->archive_headroom_bytes = a->headroom_bytes;
  s->archive_headroom_ms = a->bytes_per_s ? a->headroom_bytes * 1000 / a->bytes_per_s : UINT64_MAX;
  memcpy(s->archive_error, at->error, sizeof s->archive_error);
  if (size >= offsetof(dw_status, archive_maintenance_error) + sizeof s->archive_maintenance_error) {
    memcpy(s->archive_loss, a->gaps.loss, sizeof s->archive_loss);
    memcpy(s->archive_maintenance_error, a->gaps.error, sizeof s->archive_maintenance_error);
  }
  report_gap(e, s);
  engine_unlock(e);
}
