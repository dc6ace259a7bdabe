/* The dw_feed functions. feed.h has an overview of the folder. */
#include "engine/feed/feed.h"

#include <stdlib.h>
#include <time.h>

#include "engine/core/access.h"
#include "engine/feed/commit_changes.h"
#include "engine/feed/consumers.h"
#include "engine/feed/snapshot_changes.h"
#include "engine/log_readers/position.h"
#include "engine/read/consistency.h"
#include "engine/read/open_handles.h"
#include "engine/role/withhold.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"

#define SUSPENSION_POLL_MS 10u
#define MS 1000000ull
#define DEFAULT_PROGRESS_MS 1000u
#define SNAPSHOT_FLAGS (DW_FEED_SNAPSHOT | DW_FEED_SNAPSHOT_ONLY)
/* The least time between two wake-ups of a reader, if it has received changes or if it has only skipped commits. */
#define BUSY_PAUSE_MS 1u
#define IDLE_PAUSE_MS 20u

enum stage { BEFORE_SNAPSHOT, IN_SNAPSHOT, BETWEEN_COMMITS, IN_COMMIT, ENDED };

struct dw_feed {
  struct open_handle open_handle; /* must be first */
  struct feed_filter filter;
  bool snapshot_only;
  enum stage stage;
  int error; /* is returned from now on, with `why` */
  struct dw_message why;
  dw_change change;

  /* The reported position. It stays before commits of consumers, so that acknowledging it again writes nothing. */
  dw_position position;
  dw_lsn reported_lsn;
  uint64_t progress_ns, reported_ns; /* reported_ns is 0 until the clock is read after a report */
  uint64_t read_ns;                  /* when the last batch was read */
  bool commit_matched, batch_matched;

  char consumer[DW_CONSUMER_NAME_BYTES]; /* empty unless the feed was opened by name */
  struct consumer_gap gap;               /* is reported first */
  bool reports_failovers;
  uint64_t checked_epoch; /* the failovers up to it need no report */
  dw_lsn common_lsn;      /* limits the report until the feed advances; see history_find_failover */

  struct snapshot_changes snapshot;
  struct commit_changes changes;
  struct commit_source source;
  uint8_t bounds[]; /* the filter's prefix and its end */
};

static uint64_t now_ns(const dw_feed *f) {
  struct env *env = engine_env(f->source.engine);
  return env->ops->mono_ns(env);
}

/* ---- opening and closing --------------------------------------------------------------------------- */

static void release(struct open_handle *open_handle) {
  dw_feed *f = (dw_feed *)open_handle;
  log_reader_unwatch(f->source.engine, &f->source.watch);
  log_reader_leave_archive(f->source.engine, &f->source.watch);
  if (!f->snapshot_only) log_reader_unregister(f->source.engine, &f->source.watch);
}

static int check_options(dw_engine *e, const dw_feed_options *o) {
  if (o->flags & ~(uint32_t)(SNAPSHOT_FLAGS | DW_FEED_RENAMES | DW_FEED_FAILOVERS) || o->reserved[0] ||
      o->reserved[1] || o->reserved[2] || o->reserved[3])
    return dw_fail(DW_INVALID, "dw_feed_open: the options have an unknown flag, or a reserved field that is not 0");
  if (!!o->from + !!o->consumer + !!(o->flags & SNAPSHOT_FLAGS) > 1)
    return dw_fail(DW_INVALID, "a feed can begin at only one of a position, a consumer and a snapshot");
  if (o->databases >> DATABASES) return dw_fail(DW_INVALID, "a feed can select only the databases 0 to 15");
  if (o->prefix.size && !o->prefix.data) return dw_fail_null("dw_feed_open", "the prefix");
  if (o->prefix.size > DW_MAX_KEY_BYTES)
    return dw_fail(DW_INVALID, "the prefix of %zu bytes is longer than the maximum key size of %u bytes",
                   o->prefix.size, DW_MAX_KEY_BYTES);
  if (o->flags & DW_FEED_SNAPSHOT_ONLY || !engine_refuse_read_only(e)) return DW_OK;
  return dw_fail_prefix(DW_READ_ONLY, "cannot read changes, only a snapshot");
}

static void set_filter(dw_feed *f, const dw_feed_options *o) {
  const size_t n = o->prefix.size;
  f->filter.databases = o->databases ? o->databases : UINT32_MAX;
  if (!n) return;
  f->filter.prefix = (struct slice){memcpy(f->bounds, o->prefix.data, n), n};
  f->filter.prefix_end = (struct slice){f->bounds + n, prefix_end(memcpy(f->bounds + n, o->prefix.data, n), n)};
}

static int find_start(dw_feed *f, const dw_feed_options *o) {
  dw_engine *e = f->source.engine;
  dw_position *at = &f->source.at;
  dw_consumer consumer = {0};
  struct common_history common;
  dw_dropped dropped;
  if (o->from) {
    f->changes.opened_lsn = engine_applied_point(e).lsn;
    *at = *o->from;
    return log_position_check(e, at, &dropped, NULL) == DW_INVALID ? DW_INVALID
                                                                   : DW_OK; /* dw_feed_next reports the rest */
  }
  int rc = read_consistent(e, &o->read);
  f->changes.opened_lsn = engine_applied_point(e).lsn;
  if (rc == DW_OK && o->consumer) rc = consumer_find(e, o->consumer, &consumer, &f->gap, &common);
  if (rc == DW_OK && o->consumer) rc = common_history_update(e, &common, &f->common_lsn);
  if (rc) return rc;
  if (o->consumer) memcpy(f->consumer, o->consumer, strlen(o->consumer)); /* consumer_find has checked its length */
  *at = consumer.position;
  if (!consumer.snapshot && !(o->flags & SNAPSHOT_FLAGS)) return o->consumer ? DW_OK : log_position_now(e, at);
  f->stage = BEFORE_SNAPSHOT;
  f->snapshot.engine = e;
  f->snapshot.with_expired = !f->snapshot_only;
  return log_position_snapshot(e, NULL, NULL, &f->snapshot.snapshot, at);
}

static int create(dw_engine *e, const dw_feed_options *o, dw_feed **out) {
  dw_feed *f = calloc(1, sizeof *f + 2 * o->prefix.size);
  if (!f) return dw_fail_nomem(sizeof *f + 2 * o->prefix.size);
  f->source.engine = e;
  f->changes.source = &f->source;
  f->changes.filter = &f->filter;
  f->changes.began_empty = o->from && !o->from->lsn;
  f->changes.renames = o->flags & DW_FEED_RENAMES;
  f->snapshot_only = o->flags & DW_FEED_SNAPSHOT_ONLY;
  f->progress_ns = (o->progress_ms ? o->progress_ms : DEFAULT_PROGRESS_MS) * MS;
  f->stage = BETWEEN_COMMITS;
  f->common_lsn = UINT64_MAX;
  set_filter(f, o);
  int rc = erasure_filter_create(e, &f->filter.erasures);
  if (rc == DW_OK) rc = find_start(f, o);
  if (rc) {
    erasure_filter_destroy(f->filter.erasures);
    free(f);
    return rc;
  }
  f->position = f->source.at;
  f->reported_lsn = f->position.lsn;
  f->reports_failovers = o->flags & DW_FEED_FAILOVERS || (o->consumer && f->stage != BEFORE_SNAPSHOT);
  f->checked_epoch = consumer_known_epoch(&f->position, &f->gap);
  f->changes.may_lack_expired = (o->from || o->consumer) && f->stage != BEFORE_SNAPSHOT && f->position.lsn;
  if (!f->snapshot_only) log_reader_register(e, &f->source.watch, f->position.lsn);
  handle_register(&f->open_handle, log_readers_handles(e), release);
  *out = f;
  return DW_OK;
}

int dw_feed_open(dw_engine *e, const dw_feed_options *options, dw_feed **out) {
  CANCEL_GUARD;
  static const dw_feed_options defaults;
  if (!e || !out) return dw_fail_null("dw_feed_open", e ? "the output pointer" : "the engine");
  if (!options) options = &defaults;
  int rc = engine_ours(e);
  if (rc || (rc = check_options(e, options))) return rc;
  const unsigned call = engine_call_begin(e);
  rc = create(e, options, out);
  engine_call_end(e, call);
  return rc;
}

void dw_feed_close(dw_feed *f) {
  CANCEL_GUARD;
  if (!f || handle_inherited(&f->open_handle)) return;
  handle_unregister(&f->open_handle);
  snapshot_changes_free(&f->snapshot);
  commit_changes_free(&f->changes);
  commit_source_free(&f->source);
  erasure_filter_destroy(f->filter.erasures);
  free(f);
}

/* ---- reading --------------------------------------------------------------------------------------- */

/* Makes the change a report of the position. */
static int report(dw_feed *f, dw_change_kind kind) {
  f->change.kind = kind;
  f->change.lsn = f->reported_lsn = f->position.lsn;
  f->change.position = &f->position;
  f->reported_ns = 0;
  return DW_OK;
}

static int report_progress(dw_feed *f) {
  f->change = (dw_change){.operation = ""};
  return report(f, DW_CHANGE_PROGRESS);
}

static int report_notice(dw_feed *f, dw_change_kind kind, dw_lsn lsn) {
  f->change = (dw_change){.kind = kind, .lsn = lsn, .operation = ""};
  return DW_OK;
}

static void update_position(dw_feed *f) {
  erasure_filter_extend_position(f->filter.erasures, &f->source.at);
  f->position = f->source.at;
  f->common_lsn = UINT64_MAX;
}

static int next_in_snapshot(dw_feed *f) {
  const int rc = f->stage == IN_SNAPSHOT ? snapshot_changes_next(&f->snapshot, &f->filter, &f->change) : DW_NOT_FOUND;
  if (rc != DW_NOT_FOUND) return rc;
  f->change = (dw_change){
      .kind = DW_CHANGE_SNAPSHOT_BEGIN, .flags = DW_CHANGE_IN_SNAPSHOT, .lsn = f->position.lsn, .operation = ""};
  if (f->stage == BEFORE_SNAPSHOT) {
    f->stage = IN_SNAPSHOT;
    return DW_OK;
  }
  f->stage = f->snapshot_only ? ENDED : BETWEEN_COMMITS;
  update_position(f);
  if (f->snapshot.is_incomplete) position_mark_incomplete(&f->position);
  snapshot_changes_free(&f->snapshot);
  return report(f, DW_CHANGE_SNAPSHOT_END);
}

/* A node that is behind may have opened the feed with the position of an earlier consumer of the same name. */
static bool misses_snapshot(const dw_feed *f) {
  return f->consumer[0] && f->source.at.lsn > f->changes.opened_lsn &&
         consumer_commit_requests_snapshot(&f->source.commit, f->source.batch.tag, f->consumer);
}

/* Returns DW_NOT_FOUND at the end of the batch. */
static int next_in_batch(dw_feed *f) {
  for (;;) {
    int rc;
    if (f->stage == BETWEEN_COMMITS) {
      if ((rc = commit_source_next(&f->source))) return rc;
      if (is_consumer_commit(&f->source.commit)) {
        if (misses_snapshot(f)) return report_notice(f, DW_CHANGE_SKIPPED, 0);
        continue;
      }
      if ((rc = commit_changes_begin(&f->changes))) return rc;
      f->stage = IN_COMMIT;
      f->commit_matched = false;
    }
    rc = commit_changes_next(&f->changes, &f->change);
    if (rc == DW_OK) f->commit_matched = f->batch_matched = true;
    if (rc != DW_NOT_FOUND) return rc;
    f->stage = BETWEEN_COMMITS;
    update_position(f);
    if (!f->commit_matched) continue;
    commit_changes_describe(&f->changes, &f->change);
    return report(f, DW_CHANGE_COMMIT);
  }
}

uint32_t feed_pause_ms(const dw_feed *f) {
  return f->batch_matched ? BUSY_PAUSE_MS : IDLE_PAUSE_MS;
}

/* A reader that sleeps costs writers nothing, whereas one that waits has to be woken by the next commit. */
static void wait_for_commits(dw_feed *f, uint64_t now, uint64_t until) {
  const uint64_t awake = least(f->read_ns + feed_pause_ms(f) * MS, until);
  if (awake > now) (void)nanosleep(&(struct timespec){.tv_nsec = (long)(awake - now)}, NULL);
  log_reader_wait(f->source.engine, &f->source.watch, until);
}

static int next_in_log(dw_feed *f, uint32_t wait_ms) {
  uint64_t deadline = 0;
  if (f->gap.exists) {
    f->gap.exists = false;
    return report_notice(f, DW_CHANGE_SKIPPED, f->gap.after);
  }
  for (bool has_read = false;;) {
    int rc = next_in_batch(f);
    if (rc != DW_NOT_FOUND) return rc;
    const uint64_t now = now_ns(f);
    if (!deadline) deadline = now + (engine_has_threads(f->source.engine) ? wait_ms * MS : 0);
    if (!f->reported_ns) f->reported_ns = now;
    const bool unreported = f->position.lsn != f->reported_lsn, time_is_up = has_read && now >= deadline;
    const uint64_t report_ns = unreported ? f->reported_ns + f->progress_ns : UINT64_MAX;
    if (now >= report_ns || (unreported && time_is_up && f->source.batch.more)) return report_progress(f);
    const bool caught_up = f->source.batch.count && !f->source.batch.more;
    log_batch_clear(&f->source.batch);
    if (caught_up && time_is_up) return DW_TIMEOUT;
    /* Reading at once would make a reader that keeps up take the engine's mutex for every commit. */
    if (caught_up && now < deadline) wait_for_commits(f, now, least(deadline, report_ns));
    rc = commit_source_read(&f->source);
    has_read = true;
    /* This follows the read, so that the report comes before any commit of the new primary. The feed does not go back,
     * so a reader that would have to undo commits before the position needs a snapshot. */
    dw_lsn kept;
    if (f->reports_failovers && (rc == DW_OK || rc == DW_TIMEOUT) &&
        log_find_failover(f->source.engine, &f->checked_epoch, f->common_lsn, &kept))
      return report_notice(f, DW_CHANGE_FAILOVER, kept < f->position.lsn ? 0 : kept);
    if (rc == DW_OK) {
      f->read_ns = now_ns(f);
      f->batch_matched = false;
    } else if (rc != DW_TIMEOUT || now >= deadline) {
      return rc;
    } else {
      wait_for_commits(f, now, least(deadline, report_ns));
      has_read = false;
    }
  }
}

static int over(void) {
  return dw_fail(DW_CLOSED, "the feed is no longer valid: its engine was closed, or was opened by the parent of this "
                            "forked process");
}

/* A suspension ends by itself, and DW_STALE would make the reader discard its data. */
static int await_keys(dw_feed *f, uint32_t wait_ms) {
  dw_engine *e = f->source.engine;
  if (f->stage <= IN_SNAPSHOT || !withhold_is_suspended(e)) return withhold_check(e);
  const uint64_t deadline = now_ns(f) + wait_ms * MS;
  int rc;
  while ((rc = engine_goes_on(e)) == DW_OK && withhold_is_suspended(e)) {
    if (now_ns(f) >= deadline) return DW_TIMEOUT;
    sleep_ms(SUSPENSION_POLL_MS);
  }
  return rc ? rc : withhold_check_role(e);
}

int dw_feed_next(dw_feed *f, uint32_t wait_ms, const dw_change **out) {
  CANCEL_GUARD;
  if (!f || !out) return dw_fail_null("dw_feed_next", f ? "the output pointer" : "the feed");
  if (f->error) return dw_fail_again(f->error, &f->why);
  if (f->stage == ENDED) return dw_fail(DW_NOT_FOUND, "the snapshot is complete");
  if (!handle_enter(&f->open_handle)) return over();
  int rc = await_keys(f, wait_ms);
  if (rc == DW_OK) rc = f->stage <= IN_SNAPSHOT ? next_in_snapshot(f) : next_in_log(f, wait_ms);
  handle_leave_exclusive(&f->open_handle);
  if (rc == DW_TIMEOUT) return dw_fail(rc, "no new commit has been applied");
  if (rc) {
    f->why = dw_error_keep();
    return f->error = rc;
  }
  *out = &f->change;
  return DW_OK;
}

int dw_feed_position(const dw_feed *f, dw_position *out) {
  if (!f || !out) return dw_fail_null("dw_feed_position", f ? "the output pointer" : "the feed");
  if (f->stage <= IN_SNAPSHOT) return dw_fail(DW_NOT_FOUND, "the feed has no position until its snapshot is complete");
  *out = f->position;
  return DW_OK;
}

int dw_feed_dropped(const dw_feed *f, dw_dropped *out) {
  if (!f || !out) return dw_fail_null("dw_feed_dropped", f ? "the output pointer" : "the feed");
  if (f->error != DW_DIVERGED) return dw_fail(DW_NOT_FOUND, "the feed has not reported dropped commits");
  *out = f->source.dropped;
  return DW_OK;
}

/* ---- for the server -------------------------------------------------------------------------------- */

void feed_set_permission(dw_feed *f, feed_permission_fn may_read, feed_permission_change_fn changes_permission,
                         void *arg) {
  f->filter.may_read = may_read;
  f->filter.changes_permission = changes_permission;
  f->filter.arg = arg;
}

bool feed_watch(dw_feed *f, void (*wake)(void *), void *arg) {
  if (!handle_enter(&f->open_handle)) return false;
  const bool waits = log_reader_watch(f->source.engine, &f->source.watch, wake, arg);
  handle_leave_exclusive(&f->open_handle);
  return waits;
}

void feed_unwatch(dw_feed *f) {
  if (!handle_enter(&f->open_handle)) return;
  log_reader_unwatch(f->source.engine, &f->source.watch);
  handle_leave_exclusive(&f->open_handle);
}
