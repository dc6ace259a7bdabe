/* See archiver.h. */
#include "replication/archive/log/archiver.h"

#include <stdio.h>

#define COURTESY_PUTS 12u /* a primary lets a follower take over after this many uploads */
#define UNSEEN_OBJECTS 4u /* a node lists the archive at the latest after writing this many objects' worth of log */
#define GAP_INTERVALS 2u
#define ORPHAN_INTERVALS 12u

void archiver_init(struct archiver *a, const struct archiver_config *config, uint64_t now_ns) {
  *a = (struct archiver){.config = *config, .others_ns = now_ns};
}

void archiver_free(struct archiver *a) {
  buf_free(&a->tips);
}

/* ---- what is archived ------------------------------------------------------------------------ */

static struct object_header *tips(const struct archiver *a, size_t *count) {
  *count = a->tips.len / sizeof(struct object_header);
  return (struct object_header *)a->tips.data;
}

/* Records `h` as the last object of its epoch. Sets *rose if it reaches farther than the one known before. */
static int raise_tip(struct archiver *a, const struct object_header *h, bool *rose) {
  size_t count;
  struct object_header *all = tips(a, &count);
  size_t at = count;
  while (at > 0 && all[at - 1].to.epoch > h->to.epoch) at--;
  const bool has = at > 0 && all[at - 1].to.epoch == h->to.epoch;
  *rose = !has || all[at - 1].to.lsn < h->to.lsn;
  if (has && *rose) all[at - 1] = *h;
  if (has) return DW_OK;
  int rc = buf_append(&a->tips, h, sizeof *h);
  if (rc) return rc;
  all = tips(a, &count);
  memmove(all + at + 1, all + at, (count - 1 - at) * sizeof *h);
  all[at] = *h;
  return DW_OK;
}

/* Returns the last archived object of this node's timeline, or NULL. Sets *end to where the timeline leaves that
 * object, which is inside it if a new epoch starts there. */
static const struct object_header *archive_end(const struct archiver *a, const struct committed_log *log,
                                               struct wal_pos *end) {
  const struct epoch_record *epochs = (const struct epoch_record *)log->epochs.data;
  const size_t epoch_count = log->epochs.len / sizeof *epochs;
  size_t count, next = epoch_count; /* the first epoch above the tip's */
  const struct object_header *all = tips(a, &count);
  while (count-- > 0) {
    *end = all[count].to;
    while (next > 0 && epochs[next - 1].epoch > end->epoch) next--;
    if (end->epoch != (next > 0 ? epochs[next - 1].epoch : log->oldest.epoch)) continue;
    if (next < epoch_count && epochs[next].start.lsn < end->lsn) *end = epochs[next].start;
    if (next == 0 || end->lsn > epochs[next - 1].start.lsn) return &all[count];
  }
  return NULL;
}

static bool after_epoch_record(const struct committed_log *log, const struct wal_pos *pos) {
  const struct epoch_record *epochs = (const struct epoch_record *)log->epochs.data;
  for (size_t i = log->epochs.len / sizeof *epochs; i-- > 0;)
    if (epochs[i].epoch == pos->epoch) return epochs[i].start.lsn == pos->lsn;
  return false;
}

/* Plans the next upload, and updates the archived position. */
static struct archiver_action next_object(struct archiver *a, const struct committed_log *log) {
  struct archiver_action put = {.kind = ARCHIVER_PUT};
  struct wal_pos end;
  const struct object_header *last = archive_end(a, log, &end);
  if (last) put.last = *last;
  if (last && !wal_pos_before(&end, &log->oldest)) {
    put.from = end;
  } else {
    put.from = wal_pos_before(&log->oldest, &a->skipped) ? a->skipped : log->oldest;
    put.skip_first = after_epoch_record(log, &put.from);
    put.leaves_gap = a->tips.len > 0 && put.from.lsn > 0;
  }
  const dw_lsn lsn = last ? end.lsn : a->archived.known && !a->tips.len ? put.from.lsn : 0;
  a->archived.lsn = lsn < log->commit_lsn ? lsn : log->commit_lsn;
  a->archived.epoch = put.last.to.epoch;
  a->archived.time_ns = put.last.last_ns;
  return put;
}

/* ---- commits that are not yet archived ---- */

static void sample(struct archiver *a, const struct committed_log *log, uint64_t now_ns) {
  size_t kept = 0;
  dw_lsn seen = a->archived.lsn;
  for (size_t i = 0; i < a->waiting_count; i++) {
    struct archiver_sample s = a->waiting[i];
    if (s.lsn > log->commit_lsn) s.lsn = log->commit_lsn; /* the log was truncated */
    if (s.lsn <= seen) continue;
    a->waiting[kept++] = s;
    seen = s.lsn;
  }
  if (kept == ARCHIVER_SAMPLES) { /* merge the samples in pairs; each pair keeps the earlier time */
    kept /= 2;
    for (size_t i = 0; i < kept; i++)
      a->waiting[i] =
          (struct archiver_sample){a->waiting[2 * i + 1].lsn, a->waiting[2 * i].at_ns, a->waiting[2 * i].end_bytes};
  }
  if (log->commit_lsn > seen) a->waiting[kept++] = (struct archiver_sample){log->commit_lsn, now_ns, log->end_bytes};
  a->waiting_count = kept;
  a->archived.since_ns = kept ? a->waiting[0].at_ns : 0;
}

static uint64_t upload_delay_ns(const struct archiver *a, const struct committed_log *log) {
  const uint64_t percent = a->config.interval_ns / 100;
  const bool in_turn = a->archived.by_us && !a->config.delayed;
  /* A commit may have waited for a tick before it was seen. */
  if (log->alone || (in_turn && !(log->primary && a->puts % COURTESY_PUTS == 0)))
    return a->config.interval_ns - a->config.interval_ns / ARCHIVER_TICKS;
  if (log->primary) return 150 * percent;
  if (a->config.delayed) return 170 * percent;
  return (120 + a->config.draw % 17) * percent;
}

static bool due(const struct archiver *a, const struct committed_log *log, uint64_t now_ns) {
  const struct archiver_sample *first = &a->waiting[0];
  if (a->waiting_count == 0) return false;
  if (a->hurry && (log->primary || a->archived.by_us)) return true;
  if (now_ns - first->at_ns >= upload_delay_ns(a, log)) return true;
  const bool courteous = log->primary && a->puts % COURTESY_PUTS == 0;
  return (log->alone || (a->archived.by_us && !courteous)) &&
         log->end_bytes >= first->end_bytes + a->config.object_bytes;
}

/* Whether this node may upload now. Before it leaves a gap, it gives other nodes time to fill it. */
static bool may_put(struct archiver *a, const struct committed_log *log, const struct archiver_action *put,
                    uint64_t now_ns) {
  if (put->leaves_gap && !log->alone && now_ns - a->gap_since_ns < GAP_INTERVALS * a->config.interval_ns) return false;
  return put->from.lsn < log->commit_lsn;
}

struct archiver_action archiver_next(struct archiver *a, const struct committed_log *log, uint64_t now_ns) {
  const struct archiver_action put = next_object(a, log), look = {.kind = ARCHIVER_LOOK, .last = put.last},
                               wait = {.kind = ARCHIVER_WAIT,
                                       .until_ns = now_ns + a->config.interval_ns / ARCHIVER_TICKS};
  sample(a, log, now_ns);
  const bool fresh = a->fresh && now_ns - a->looked_ns < a->config.interval_ns;
  a->fresh = false;
  if (!put.leaves_gap)
    a->gap_since_ns = 0;
  else if (fresh && !a->gap_since_ns)
    a->gap_since_ns = now_ns;
  const bool is_due = due(a, log, now_ns);
  if (is_due && a->others_busy && !a->hurry) a->not_before_ns = now_ns + a->config.interval_ns;
  a->others_busy = false;
  if (now_ns < a->not_before_ns) return wait;
  if (is_due && fresh) {
    if (may_put(a, log, &put, now_ns)) return put;
    a->archived.by_us = false;
    a->not_before_ns = now_ns + a->config.interval_ns / 2;
    return wait;
  }
  const bool unseen = log->end_bytes >= a->looked_bytes + UNSEEN_OBJECTS * a->config.object_bytes;
  if (!is_due && !unseen && a->archived.known && !a->archived.error[0]) return wait;
  if (fresh && !unseen) { /* the archive responds, and there is no upload that could fail */
    a->archived.error[0] = '\0';
    return wait;
  }
  a->looked_bytes = log->end_bytes;
  return look;
}

/* ---- results of actions ---- */

bool archiver_knows(const struct archiver *a, const struct wal_pos *to) {
  size_t count;
  const struct object_header *all = tips(a, &count);
  while (count > 0 && all[count - 1].to.epoch > to->epoch) count--;
  return count > 0 && all[count - 1].to.epoch == to->epoch && all[count - 1].to.lsn >= to->lsn;
}

struct object_header archiver_tip(const struct archiver *a) {
  size_t count;
  const struct object_header *all = tips(a, &count);
  return count ? all[count - 1] : (struct object_header){0};
}

void archiver_forget(struct archiver *a) {
  a->tips.len = 0;
  a->archived.known = false;
}

int archiver_found(struct archiver *a, const struct object_header *h, uint64_t now_ns) {
  bool rose;
  int rc = raise_tip(a, h, &rose);
  if (rc || !rose || !a->archived.known) return rc;
  a->archived.by_us = false;
  a->puts = 0;
  a->others_ns = now_ns;
  a->gap_since_ns = 0;
  a->others_busy |= h->bytes >= a->config.object_bytes / 2;
  return DW_OK;
}

void archiver_looked(struct archiver *a, uint64_t now_ns) {
  a->archived.known = a->fresh = true;
  a->looked_ns = now_ns;
}

int archiver_put(struct archiver *a, const struct object_header *h) {
  bool rose;
  a->archived.by_us = a->fresh = true;
  a->archived.error[0] = '\0';
  a->backoff = (struct backoff){0};
  a->puts++;
  return raise_tip(a, h, &rose);
}

void archiver_skipped(struct archiver *a, const struct wal_pos *pos) {
  a->skipped = *pos;
}

void archiver_failed(struct archiver *a, const char *why, uint64_t now_ns) {
  const uint64_t most = a->config.interval_ns;
  snprintf(a->archived.error, sizeof a->archived.error, "%.255s", why);
  a->not_before_ns = now_ns + backoff_next(&a->backoff, most / 8, most);
  a->gap_since_ns = 0; /* the other nodes could not upload either */
}

void archiver_hurry(struct archiver *a) {
  a->hurry = true;
  a->not_before_ns = 0;
}

bool archiver_should_maintain(const struct archiver *a, const struct committed_log *log, uint64_t now_ns) {
  if (!a->archived.known) return false;
  return a->archived.by_us || log->alone ||
         (log->primary && now_ns - a->others_ns >= ORPHAN_INTERVALS * a->config.interval_ns);
}
