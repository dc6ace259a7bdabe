/* Manages disk space. Carries out the decisions of retention.c, and reports what uses the disk when it is full.
 *
 *   every 50 ms     prepares a file for the next segment, if one is needed
 *   every 250 ms    measures the disk, log and store; flushes the store; trims the log; picks the follower to
 *                   disconnect; maintains the reserve and frees the space of deleted keys (disk_reserve.c)
 *   when idle       does the same every 5 s, or every second if part of the log can be trimmed
 *   on a refusal    builds the error message: how much space must be freed, and what uses the disk
 *
 * The maintenance job does this work (engine_step does if there are no threads). Refusals are handled by the thread
 * that meets them: the log leader, an applier or a receiver. */
#include "engine/maintenance/disk_space.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/log_readers/log_readers.h"
#include "engine/maintenance/disk_reserve.h"
#include "engine/maintenance/disk_reserve_policy.h"
#include "engine/maintenance/disk_space_internal.h"
#include "engine/maintenance/forecast.h"
#include "engine/maintenance/retention.h"
#include "engine/role/known_nodes_run.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define IDLE_NS 5000000000ull
#define LOOK_NS 250000000u /* between measurements while there are writes */
#define ASK_AGAIN_NS 10000000000ull
#define PREPARE_AGAIN_NS 1000000000u
#define FLUSH_SLACK_BYTES (256u << 10) /* for a table file's index and the store's list of files */
#define REFUSED_NS 1000000000u         /* a refusal stays in effect this long unless another follows */

int disk_space_create(dw_engine *e) {
  e->space = calloc(1, sizeof *e->space);
  if (!e->space) return dw_fail_nomem(sizeof *e->space);
  e->space->pin_lsn = UINT64_MAX;
  return DW_OK;
}

/* Returns all segments, because retention counts back from the newest one. The caller frees the array. */
static struct wal_segment_info *list_segments(dw_engine *e, size_t *n) {
  for (size_t cap = wal_segments(e->wal, NULL, 0) + 16;; cap = *n + 16) {
    struct wal_segment_info *segments = malloc(cap * sizeof *segments);
    if (!segments) return NULL; /* the next step tries again */
    *n = wal_segments(e->wal, segments, cap);
    if (*n <= cap) return segments;
    free(segments);
  }
}

/* Returns the LSN up to which replay does not need the log. An epoch record shares its LSN with the commit before
 * it. While the store may have persisted that commit but not the record, the segment that ends with the record must
 * stay. Otherwise the log would begin after the store's applied position. */
static dw_lsn not_needed(dw_engine *e, const struct wal_pos *persisted) {
  engine_lock(e);
  bool record_behind = persisted->epoch < e->tenure.epoch;
  engine_unlock(e);
  return persisted->lsn && record_behind ? persisted->lsn - 1 : persisted->lsn;
}

/* ---- reporting ---- */

static void measure_disk(dw_engine *e, struct space_in *in) {
  struct env_space disk = {.free_bytes = UINT64_MAX};
  if (e->env->ops->disk_space)
    (void)e->env->ops->disk_space(e->env, e->dir, &disk); /* on failure the space stays unknown */
  in->free = disk.free_bytes;
  in->total = disk.total_bytes;
}

/* mu held. */
REQUIRES_MU static void describe(dw_engine *e, const struct space_in *in, char *out, size_t cap) {
  disk_space_describe(in, &e->space->share, e->name, e->space->why, out, cap);
  if (e->space->log_refused) snprintf(e->space->text, sizeof e->space->text, "%s", out);
  if (e->trouble.store_error_rc == DW_NO_SPACE && !e->trouble.failed_rc)
    snprintf(e->trouble.failed, sizeof e->trouble.failed, "%s", out);
}

int disk_space_refused(dw_engine *e, int rc, bool by_log) {
  if (rc != DW_NO_SPACE) return rc;
  char why[200], text[256];
  dw_error_copy(why, sizeof why);
  engine_lock(e);
  struct space_in in = e->space->in;
  memcpy(e->space->why, why, sizeof why);
  engine_unlock(e);
  measure_disk(e, &in);
  in.log_refused |= by_log;
  in.store_refused |= !by_log;
  engine_lock(e);
  bool first = by_log && !e->space->log_refused;
  if (by_log) {
    e->space->log_refused = true;
    e->space->refused_ns = engine_now_ns(e);
  }
  describe(e, &in, text, sizeof text);
  engine_unlock(e);
  if (first) engine_log(e, DW_LOG_ERROR, "writes are refused because the log has no disk space: %s (%s)", text, why);
  return dw_fail(rc, "%s", text);
}

/* Call when the file for the next segment exists or is not needed. */
static void log_has_space(dw_engine *e) {
  e->space->disk_full = false;
  engine_lock(e);
  bool over =
      e->space->log_refused && !disk_space_deletes_only(e) && engine_now_ns(e) - e->space->refused_ns >= REFUSED_NS;
  if (over) e->space->log_refused = false;
  engine_unlock(e);
  if (over) engine_log(e, DW_LOG_INFO, "the disk has free space again, and the log accepts writes");
}

void disk_space_note_file_rewrite(dw_engine *e, uint64_t needed_bytes) {
  e->space->file_rewrite_bytes = needed_bytes;
}

static void report_waiting_rewrite(dw_engine *e, uint64_t store_lacks_bytes, uint64_t free_bytes) {
  const uint64_t for_file = e->space->file_rewrite_bytes;
  const uint64_t lacks_bytes = greatest(store_lacks_bytes, for_file - least(for_file, free_bytes));
  if (lacks_bytes && !e->space->rewrite_lacks_bytes)
    engine_log(e, DW_LOG_WARN, "a background rewrite is waiting for %llu MB more free disk space",
               (unsigned long long)lacks_bytes / 1000000 + 1);
  e->space->rewrite_lacks_bytes = lacks_bytes;
}

/* ---- actions ---- */

/* On a full disk this keeps failing. The failure is logged once, and the call is retried every second. */
void disk_space_prepare_segment(dw_engine *e) {
  if (!wal_wants_prepare(e->wal)) {
    log_has_space(e);
    return;
  }
  if (engine_now_ns(e) < e->space->next_prepare_ns) return;
  int rc = wal_prepare(e->wal);
  bool failed = rc != DW_OK;
  /* Only the second failure in a row counts: a compaction may have held the space briefly. */
  e->space->disk_full = rc == DW_NO_SPACE && e->space->prepare_failed;
  if (failed) {
    char why[200];
    dw_error_copy(why, sizeof why);
    if (!e->space->prepare_failed)
      engine_log(e, DW_LOG_WARN, "cannot prepare the next log segment; will retry: %s", why);
    e->space->next_prepare_ns = engine_now_ns(e) + PREPARE_AGAIN_NS;
  }
  e->space->prepare_failed = failed;
}

static void note_flushing(dw_engine *e, bool flushing) {
  engine_lock(e);
  e->trouble.flushing = flushing;
  engine_unlock(e);
}

static void flush_store(dw_engine *e, struct store *store) {
  note_flushing(e, true);
  const int rc = store->ops->flush(store, false);
  note_flushing(e, false);
  if (rc == DW_OK) {
    e->space->flush_failed = false;
    return;
  }
  char why[300];
  dw_error_copy(why, sizeof why);
  if (!e->space->flush_failed) engine_log(e, DW_LOG_WARN, "cannot flush the store; will retry: %s", why);
  e->space->flush_failed = true;
}

/* Tracks the log's write rate. A burst's rate decays within minutes, or sooner on an idle node, which then drops its
 * large spare segments. */
static void measure_write_rate(dw_engine *e, const struct wal_stat *st) {
  struct disk_space_state *r = e->space;
  const uint64_t now = engine_now_ns(e), grown = st->end_bytes > r->end_bytes ? st->end_bytes - r->end_bytes : 0;
  const uint64_t pace = r->looked_ns ? grown * 1000 / ((now - r->looked_ns) / 1000000 + 1) : 0;
  for (uint64_t ns = now - r->looked_ns; r->looked_ns && ns >= LOOK_NS && r->bytes_per_s >= 256; ns -= LOOK_NS)
    r->bytes_per_s -= r->bytes_per_s / 256;
  if (pace > r->bytes_per_s) r->bytes_per_s = pace;
  if (grown || !r->looked_ns) r->grew_ns = now;
  if (now - r->grew_ns >= 4 * IDLE_NS) r->bytes_per_s = 0;
  r->end_bytes = st->end_bytes;
  r->looked_ns = now;
}

uint64_t disk_space_segment_bytes(dw_engine *e, uint64_t *most) {
  struct store_ref *ref = store_ref_get(e);
  struct store_health health = {0};
  ref->store->ops->health(ref->store, &health);
  store_ref_put(ref);
  struct space_in disk = {0};
  measure_disk(e, &disk);
  *most = retention_segment_bytes(e->opt.segment_bytes, 0, disk.total, UINT64_MAX, 0);
  return retention_segment_bytes(e->opt.segment_bytes, 0, disk.total, health.sst_bytes, 0);
}

static bool idle(const struct disk_space_state *r) {
  return r->looked_ns - r->grew_ns >= IDLE_NS;
}

/* A flush takes time. It is not requested again meanwhile, or every measurement would create a table file. */
static void flush_if_due(dw_engine *e, struct store *store, const struct store_health *health,
                         const struct retention_in *in, bool lacking) {
  struct disk_space_state *r = e->space;
  if (in->persisted < r->asked_lsn && r->looked_ns - r->asked_ns < ASK_AGAIN_NS) return;
  struct flush_in f = {
      .buffered = health->memtable_bytes, .memtable_bytes = e->opt.memtable_bytes, .idle = idle(r), .lacking = lacking};
  dw_lsn applied = e->applied_lsn;
  for (size_t i = 0; i + 1 < in->n && in->segments[i].last_lsn <= applied; i++)
    if (in->segments[i].last_lsn > in->persisted) f.closed += in->segments[i].bytes;
  const bool behind = health->write_stopped || health->delayed_write_rate; /* a flush request would block too */
  if (!retention_flush_due(&f) || health->flush_pending || behind) return;
  r->asked_lsn = applied;
  r->asked_ns = r->looked_ns;
  flush_store(e, store);
}

static void trim(dw_engine *e, dw_lsn lsn) {
  dw_lsn oldest;
  if (wal_trim(e->wal, lsn, &oldest) == DW_OK) {
    e->space->trim_failed = false;
    return;
  }
  char why[300];
  dw_error_copy(why, sizeof why);
  if (!e->space->trim_failed) engine_log(e, DW_LOG_WARN, "cannot trim the log; will retry: %s", why);
  e->space->trim_failed = true;
}

/* After a promotion the old primary's followers will connect to this node, which has not seen them yet. */
static bool promoted_recently(dw_engine *e) {
  const uint64_t now = e->env->ops->wall_ns(e->env);
  uint64_t since = 0;
  engine_lock(e);
  for (size_t i = e->epochs.count; i-- > 0 && !since;)
    if (e->epochs.records[i].reason == EPOCH_PROMOTED) since = e->epochs.records[i].wall_ns;
  engine_unlock(e);
  return since && (now < since || now - since < e->tuned.retain_ms * 1000000ull);
}

/* Returns how much log to retain for other nodes. A follower that has no followers still retains about as much as
 * its primary needs for replay, because the primary may have to repair its log from here. */
static uint64_t retain_bytes(dw_engine *e) {
  const uint64_t most = e->tuned.retain_bytes, replay = 2 * e->opt.memtable_bytes;
  if (engine_has_peers(e) || known_followers(e)) return most;
  if (is_primary(e)) return promoted_recently(e) ? most : 0;
  return most < replay ? most : replay;
}

void disk_space_step(dw_engine *e, struct store *store, const struct store_health *health,
                     const struct wal_pos *persisted) {
  size_t n = 0;
  struct wal_segment_info *segments = list_segments(e, &n);
  if (!segments) return;
  struct retention_in in = {.segments = segments,
                            .n = n,
                            .persisted = not_needed(e, persisted),
                            .pinned = UINT64_MAX,
                            .keep_for_absent = e->opt.listen != NULL,
                            .retain_bytes = retain_bytes(e),
                            .retain_ns = e->tuned.retain_ms * 1000000ull,
                            .now_ns = engine_now_ns(e)};
  archiving_retention(e, &in);
  EACH_MODULE(m) if (m->retain_log) m->retain_log(e, &in);
  if (log_readers_in_use(e, in.retain_ns)) { /* a feed is treated like a follower that is offline */
    in.keep_for_absent = true;
    in.retain_bytes = e->tuned.retain_bytes;
  }
  struct space_in disk = {.memtable_bytes = e->opt.memtable_bytes, .store_bytes = health->sst_bytes};
  struct space space;
  struct wal_stat log;
  wal_stat(e->wal, &log);
  measure_disk(e, &disk);
  measure_write_rate(e, &log);
  report_waiting_rewrite(e, health->rewrite_lacks_bytes, disk.free);
  if (idle(e->space)) wal_drop_blocks(e->wal);
  disk.segment_bytes = retention_segment_bytes(e->opt.segment_bytes, log.segment_bytes, disk.total,
                                               health->sst_bytes + log.log_bytes, e->space->bytes_per_s);
  wal_resize(e->wal, disk.segment_bytes);
  engine_lock(e);
  disk.log_refused = e->space->disk_full || e->space->log_refused;
  disk.store_refused = e->trouble.store_error_rc == DW_NO_SPACE;
  engine_unlock(e);
  reserve_step(e, store, health, log.end_bytes, &disk);
  disk_space_evaluate(&disk, &space);
  wal_room(e->wal, space.for_log);
  in.lacking = space.lacking;
  /* A flush that runs out of space would stop the store, and deletes with it. */
  const bool flush_fits = !store->ops->reclaim || disk.free > health->memtable_bytes + FLUSH_SLACK_BYTES;
  if (flush_fits) flush_if_due(e, store, health, &in, space.lacking && !disk.store_refused);

  dw_lsn unpinned = retention_trim_lsn(&in);
  engine_lock(e);
  in.pinned = e->space->pin_lsn;
  dw_lsn lsn = retention_trim_lsn(&in);
  engine_unlock(e);
  const bool full =
      e->space->disk_full || disk.store_refused; /* the log or the store; once one fails, the other is idle */
  const bool spares = full && !lsn && space.for_log < disk.segment_bytes && wal_drop_spares(e->wal);
  engine_lock(e);
  /* Only if nothing else can be freed, report the oldest segment so that the follower that pins it is disconnected.
   * The next segment follows if that is not enough. */
  e->space->crowded_lsn = full && !lsn && !spares && unpinned ? segments[0].last_lsn + 1 : 0;
  e->space->in = disk;
  retention_share(&in, &e->space->share);
  archiving_record_space(e, &in, &space);
  forecast_record_disk(e, space.for_log);
  if (disk.log_refused || disk.store_refused) {
    char text[256];
    describe(e, &disk, text, sizeof text);
  }
  const bool unreported = disk_space_deletes_only(e) && !e->space->log_refused;
  engine_unlock(e);
  if (unreported) (void)disk_space_refused(e, reserve_refuse(e), true);
  if (lsn) trim(e, lsn);
  free(segments);
}

/* ---- for other modules ------------------------------------------------------------------------ */

dw_lsn engine_pin_log(dw_engine *e, dw_lsn lsn) {
  engine_lock(e);
  e->space->pin_lsn = lsn;
  dw_lsn crowded = e->space->crowded_lsn;
  engine_unlock(e);
  return crowded;
}

void disk_space_clear_crowded(dw_engine *e) {
  e->space->crowded_lsn = 0;
}

const char *disk_space_refusal(const dw_engine *e) {
  return e->space->log_refused ? e->space->text : NULL;
}

bool disk_space_deletes_only(const dw_engine *e) {
  return reserve_deletes_only(&e->space->reserve.plan);
}

bool disk_space_needs_reserve(const dw_engine *e) {
  return disk_space_deletes_only(e) || (e->space->log_refused && e->space->reserve.held);
}

bool disk_space_can_shrink_log(const dw_engine *e) {
  return e->space->share.absent || e->space->share.connected;
}

bool disk_space_busy(const dw_engine *e, uint64_t flush_ns) {
  const struct disk_space_state *r = e->space;
  const bool flushing = r->asked_lsn > e->persisted_lsn && r->looked_ns - r->asked_ns < flush_ns;
  return flushing || r->log_refused || r->disk_full || r->prepare_failed || wal_wants_prepare(e->wal);
}

bool disk_space_pauses_compactions(const dw_engine *e) {
  return e->space->reserve.pause_compactions;
}

const atomic_bool *disk_space_writes_refused(const dw_engine *e) {
  return &e->space->reserve.writes_refused;
}

bool disk_space_wants_reopen(const dw_engine *e) {
  return e->space->reserve.reopen;
}

void disk_space_reopen_tried(dw_engine *e) {
  e->space->reserve.reopen = false;
}
