/* See log_readers.h. */
#include "engine/log_readers/log_readers.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "engine/commit/pipeline.h"
#include "engine/core/access.h"
#include "engine/core/internal.h"
#include "engine/log_readers/position.h"
#include "engine/read/open_handles.h"
#include "wal/base/minmax.h"

struct archive_use {
  void *reader;
  LIST_ENTRY(archive_use) link;
};

struct log_reader_list {
  /* Not the engine's list, because feeds must be revoked before the log is closed. */
  struct handle_list *handles;
  const struct log_archive *archive;
  LIST_HEAD(, archive_use) archive_uses; /* guarded by mu */
  LIST_HEAD(, log_reader) readers;       /* guarded by mu */
  atomic_uint open;
  atomic_uint_fast64_t closed_ns; /* 0 if no feed was closed yet */
};

int log_readers_create(dw_engine *e) {
  if (!(e->log_readers = calloc(1, sizeof *e->log_readers))) return dw_fail_nomem(sizeof *e->log_readers);
  e->log_readers->handles = handle_list_create();
  return e->log_readers->handles ? DW_OK : DW_NO_MEMORY;
}

void log_readers_destroy(dw_engine *e) {
  if (e->log_readers) (void)handle_list_close(e->log_readers->handles);
  free(e->log_readers);
}

void log_readers_stop(dw_engine *e) {
  struct archive_use *use;
  LIST_FOREACH(use, &e->log_readers->archive_uses, link) e->log_readers->archive->cancel(use->reader);
}

void log_readers_close(dw_engine *e) {
  engine_lock(e);
  log_readers_stop(e);
  pipeline_moved(e);
  engine_unlock(e);
  (void)handle_list_close(e->log_readers->handles);
  e->log_readers->handles = NULL;
}

struct handle_list *log_readers_handles(dw_engine *e) {
  return e->log_readers->handles;
}

void log_readers_set_archive(dw_engine *e, const struct log_archive *archive) {
  e->log_readers->archive = archive;
}

void log_reader_register(dw_engine *e, struct log_reader *w, dw_lsn lsn) {
  atomic_fetch_add(&e->log_readers->open, 1);
  engine_lock(e);
  w->position = lsn;
  LIST_INSERT_HEAD(&e->log_readers->readers, w, reader);
  engine_unlock(e);
}

void log_reader_unregister(dw_engine *e, struct log_reader *w) {
  engine_lock(e);
  LIST_REMOVE(w, reader);
  engine_unlock(e);
  atomic_store(&e->log_readers->closed_ns, engine_now_ns(e));
  atomic_fetch_sub(&e->log_readers->open, 1);
}

dw_lsn log_readers_oldest_lsn(dw_engine *e) {
  const struct log_reader *w;
  dw_lsn oldest = UINT64_MAX;
  engine_lock(e);
  LIST_FOREACH(w, &e->log_readers->readers, reader) oldest = least(oldest, w->position);
  engine_unlock(e);
  return oldest;
}

bool log_readers_in_use(dw_engine *e, uint64_t within_ns) {
  if (atomic_load(&e->log_readers->open)) return true;
  const uint64_t closed_ns = atomic_load(&e->log_readers->closed_ns);
  return closed_ns && engine_now_ns(e) - closed_ns < within_ns;
}

/* ---- positions ------------------------------------------------------------------------------------- */

/* Requires mu, and is valid while it is held. */
REQUIRES_MU static struct log_history history_of(const dw_engine *e) {
  return (struct log_history){.cluster = e->node.cluster_id,
                              .epochs = e->epochs.records,
                              .count = e->epochs.count,
                              .end = greatest(e->gate.written, shown_lsn(e)),
                              .primary = is_primary(e) && !e->tenure.fenced,
                              .alone = is_primary(e) && !e->tenure.fenced && engine_alone(e)};
}

static bool has_cluster(const dw_engine *e) {
  return !hash128_zero(&e->node.cluster_id);
}

/* Requires mu. */
REQUIRES_MU static int check_locked(dw_engine *e, const dw_position *p, dw_dropped *dropped) {
  const struct log_history history = history_of(e);
  return has_cluster(e) ? position_check(&history, p, dropped) : DW_TIMEOUT;
}

int log_position_check(dw_engine *e, const dw_position *p, dw_dropped *dropped, uint64_t *epoch) {
  engine_lock(e);
  const int rc = check_locked(e, p, dropped);
  if (epoch) *epoch = e->tenure.epoch;
  engine_unlock(e);
  return rc;
}

bool log_find_failover(dw_engine *e, uint64_t *epoch, dw_lsn common, dw_lsn *kept) {
  engine_lock(e);
  const struct log_history history = history_of(e);
  const bool found = history_find_failover(&history, epoch, common, kept);
  engine_unlock(e);
  return found;
}

/* Requires mu. */
REQUIRES_MU static int position_locked(dw_engine *e, dw_lsn lsn, dw_position *p) {
  const struct log_history history = history_of(e);
  if (!has_cluster(e)) return dw_fail(DW_STALE, "this follower has not joined a cluster yet, so it has no data");
  return position_at(&history, lsn, p, NULL);
}

int log_position_at(dw_engine *e, dw_lsn lsn, dw_position *p) {
  engine_lock(e);
  const int rc = position_locked(e, lsn, p);
  engine_unlock(e);
  return rc;
}

int log_position_now(dw_engine *e, dw_position *p) {
  engine_lock(e);
  const int rc = position_locked(e, shown_lsn(e), p);
  engine_unlock(e);
  return rc;
}

/* Requires mu. */
REQUIRES_MU static int check_within(dw_engine *e, const dw_position *within, dw_dropped *dropped, dw_lsn lsn) {
  const int rc = check_locked(e, within, dropped);
  if (rc != DW_TIMEOUT && (rc || lsn >= position_horizon(within))) return rc;
  return dw_fail(DW_STALE, "this node has replaced its data with an older checkpoint; open the feed again");
}

/* A bootstrap replaces the store and the history together, and changes the generation. */
int log_position_snapshot(dw_engine *e, const dw_position *within, dw_dropped *dropped, dw_snapshot **out,
                          dw_position *p) {
  for (;;) {
    dw_snapshot *snapshot;
    engine_lock(e);
    const uint32_t generation = e->node.generation;
    engine_unlock(e);
    int rc = dw_snapshot_create(e, NULL, &snapshot);
    if (rc) return rc;
    engine_lock(e);
    const bool replaced = generation != e->node.generation;
    rc = position_locked(e, dw_snapshot_lsn(snapshot), p);
    if (rc == DW_OK && within) rc = check_within(e, within, dropped, p->lsn);
    engine_unlock(e);
    if (rc == DW_OK && !replaced) {
      *out = snapshot;
      return DW_OK;
    }
    dw_snapshot_destroy(snapshot);
    if (!replaced) return rc;
  }
}

struct wal_segment_info *log_list_segments(dw_engine *e, size_t *n) {
  struct wal_segment_info *segments = NULL;
  engine_lock(e);
  const size_t cap = e->wal ? wal_segments(e->wal, NULL, 0) : 0;
  if (cap) segments = malloc(cap * sizeof *segments);
  *n = segments ? least(wal_segments(e->wal, segments, cap), cap) : 0;
  engine_unlock(e);
  return segments;
}

/* ---- reading --------------------------------------------------------------------------------------- */

void log_batch_clear(struct log_batch *b) {
  while (b->count) wal_block_unref(b->blocks[--b->count]);
}

/* Fills the batch with the blocks that hold the commits after `lsn`, and lowers b->last if they do not all fit. `next`
 * may return earlier blocks and epoch records too. An error after the first block is left for the next batch. */
static int fill(struct log_batch *b, dw_lsn lsn, int (*next)(void *arg, dw_lsn wanted, struct wal_block **),
                void *arg) {
  int rc = DW_OK;
  for (size_t bytes = 0; lsn < b->last && b->count < LOG_BATCH_BLOCKS && bytes < LOG_BATCH_BYTES;) {
    struct wal_block *block;
    if ((rc = next(arg, lsn + 1, &block))) break;
    if (block_last_lsn(&block->h) <= lsn) {
      wal_block_unref(block);
      continue;
    }
    b->blocks[b->count++] = block;
    bytes += block_total_bytes(&block->h) + (block->raw ? block->h.raw_bytes : 0);
    lsn = block_last_lsn(&block->h);
  }
  if (!b->count) return rc;
  b->last = least(b->last, lsn);
  return DW_OK;
}

static int next_in_log(void *cursor, dw_lsn wanted, struct wal_block **out) {
  (void)wanted;
  return wal_cursor_next(cursor, UINT64_MAX, out);
}

/* The cursor lives only for one batch, because it keeps its segment from being deleted. */
static int read_log(struct wal *wal, dw_lsn lsn, struct log_batch *b) {
  struct wal_cursor *cursor;
  int rc = wal_cursor_open_near(wal, lsn, &cursor);
  if (rc) return rc;
  rc = fill(b, lsn, next_in_log, cursor);
  wal_cursor_close(cursor);
  return rc;
}

int log_visit_blocks(dw_engine *e, dw_lsn since_lsn, int (*visit)(void *, const struct wal_block *), void *arg) {
  struct wal_cursor *cursor;
  struct wal_block *block;
  struct wal *wal = engine_log_enter(e, engine_generation(e));
  if (!wal) return dw_fail(DW_STALE, "this node's log is being replaced");
  int rc = wal_cursor_open_near(wal, since_lsn, &cursor);
  if (rc == DW_OK) {
    while (rc == DW_OK && (rc = wal_cursor_next(cursor, UINT64_MAX, &block)) == DW_OK) {
      rc = visit(arg, block);
      wal_block_unref(block);
    }
    if (rc == DW_NOT_FOUND) rc = DW_OK; /* the end of the log */
    wal_cursor_close(cursor);
  }
  engine_log_leave(e);
  return rc;
}

struct archive_read {
  const struct log_archive *archive;
  void *reader;
  uint64_t epoch;
};

static int next_in_archive(void *arg, dw_lsn wanted, struct wal_block **out) {
  const struct archive_read *r = arg;
  return r->archive->read(r->reader, r->epoch, wanted, out);
}

static int enter_archive(dw_engine *e, struct log_reader *w) {
  struct archive_use *use = calloc(1, sizeof *use);
  const int rc = use ? e->log_readers->archive->open(e, &use->reader) : dw_fail_nomem(sizeof *use);
  if (rc) {
    free(use);
    return rc;
  }
  engine_lock(e);
  LIST_INSERT_HEAD(&e->log_readers->archive_uses, use, link);
  if (e->stopping) log_readers_stop(e);
  engine_unlock(e);
  w->archive = use;
  return DW_OK;
}

void log_reader_leave_archive(dw_engine *e, struct log_reader *w) {
  if (!w->archive) return;
  engine_lock(e);
  LIST_REMOVE(w->archive, link);
  engine_unlock(e);
  e->log_readers->archive->close(w->archive->reader);
  free(w->archive);
  w->archive = NULL;
}

static int read_archive(dw_engine *e, struct log_reader *w, dw_lsn lsn, struct log_batch *b) {
  const struct log_archive *archive = e->log_readers->archive;
  int rc = !archive ? DW_NOT_FOUND : w->archive ? DW_OK : enter_archive(e, w);
  if (rc == DW_OK)
    rc = fill(b, lsn, next_in_archive, &(struct archive_read){archive, w->archive->reader, b->in_epoch.epoch});
  if (rc == DW_NOT_FOUND)
    return dw_fail(DW_STALE,
                   "the reader is too far behind: LSN %" PRIu64
                   " is no longer in this node's log, and %s; start again with a snapshot",
                   lsn + 1, archive ? "the archive does not have it" : "the node has no archive");
  if (rc == DW_OK) return DW_OK;
  /* For a feed, the other codes would mean something else. */
  if (rc != DW_CORRUPT && rc != DW_UNSUPPORTED && rc != DW_NO_MEMORY && rc != DW_CLOSED) rc = DW_IO;
  return dw_fail_prefix(rc, "cannot read LSN %" PRIu64 " from the archive", lsn + 1);
}

/* Requires mu. */
REQUIRES_MU static dw_point current_state(const dw_engine *e) {
  return (dw_point){e->tenure.epoch, shown_lsn(e)};
}

/* Decides which commits the batch may have. Requires mu. */
REQUIRES_MU static int plan_batch(dw_engine *e, struct log_reader *w, const dw_position *p, struct log_batch *b,
                                  dw_dropped *dropped) {
  const struct log_history history = history_of(e);
  const dw_lsn applied = shown_lsn(e);
  dw_lsn epoch_end = 0;
  if (e->stopping) return dw_fail(DW_CLOSED, "the engine is closing");
  w->seen = e->log_users.installing ? (dw_point){UINT64_MAX, 0} : current_state(e);
  if (e->log_users.installing || !e->wal) return DW_TIMEOUT;
  int rc = position_check(&history, p, dropped);
  if (rc == DW_OK && (applied <= p->lsn || applied < position_horizon(p))) rc = DW_TIMEOUT;
  if (rc == DW_OK) rc = position_at(&history, p->lsn + 1, &b->in_epoch, &epoch_end);
  b->last = least(applied, epoch_end);
  b->tag = engine_value_tag(e);
  return rc;
}

/* Applied commits are never truncated, and a bootstrap waits for `syncers`. So the blocks belong to the history that
 * the position was checked against. */
int log_reader_read(dw_engine *e, struct log_reader *w, const dw_position *p, struct log_batch *b,
                    dw_dropped *dropped) {
  log_batch_clear(b);
  b->more = false;
  engine_lock(e);
  w->position = p->lsn;
  int rc = plan_batch(e, w, p, b, dropped);
  struct wal *wal = e->wal;
  e->log_users.syncers += rc == DW_OK;
  engine_unlock(e);
  if (rc) return rc;
  rc = read_log(wal, p->lsn, b);
  engine_lock(e);
  e->log_users.syncers--;
  if (e->log_users.installing) pipeline_moved(e);
  engine_unlock(e);
  if (rc == DW_OK) log_reader_leave_archive(e, w);
  if (rc == DW_NOT_FOUND) rc = read_archive(e, w, p->lsn, b);
  b->more = b->last < w->seen.lsn;
  return rc;
}

/* ---- waiting --------------------------------------------------------------------------------------- */

/* Requires mu. */
REQUIRES_MU static bool is_due(const dw_engine *e, const struct log_reader *w) {
  const dw_point now = current_state(e);
  return e->stopping || (!e->log_users.installing && (now.lsn != w->seen.lsn || now.epoch != w->seen.epoch));
}

void log_reader_wait(dw_engine *e, const struct log_reader *w, uint64_t until_ns) {
  engine_lock(e);
  while (!is_due(e, w) && pipeline_wait_moved(e, until_ns)) continue;
  engine_unlock(e);
}

/* Requires mu. */
REQUIRES_MU static void unlink_watch(struct log_reader *w) {
  if (!w->link) return;
  *w->link = w->next;
  if (w->next) w->next->link = w->link;
  w->link = NULL;
}

bool log_reader_watch(dw_engine *e, struct log_reader *w, void (*wake)(void *), void *arg) {
  engine_lock(e);
  unlink_watch(w);
  const bool waits = !is_due(e, w);
  if (waits) {
    w->wake = wake;
    w->arg = arg;
    w->next = e->waiting_log_readers;
    if (w->next) w->next->link = &w->next;
    w->link = &e->waiting_log_readers;
    e->waiting_log_readers = w;
  }
  engine_unlock(e);
  return waits;
}

void log_reader_unwatch(dw_engine *e, struct log_reader *w) {
  engine_lock(e);
  unlink_watch(w);
  engine_unlock(e);
}

void log_readers_wake(dw_engine *e) {
  for (struct log_reader *w = e->waiting_log_readers, *next; w; w = next) {
    next = w->next;
    if (!is_due(e, w)) continue;
    unlink_watch(w);
    w->wake(w->arg);
  }
}
