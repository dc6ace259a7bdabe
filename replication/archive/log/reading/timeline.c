/* See timeline.h. Runs form trees through their parents, and a timeline is a path in one tree. */
#include "replication/archive/log/reading/timeline.h"

#include <inttypes.h>
#include <stdlib.h>

#include "replication/archive/log/reading/reader.h"
#include "wal/base/rfc3339.h"

/* The search uses a copy of the runs, because reading an object may reload the catalog. */
struct search {
  struct catalog *catalog;
  struct timeline_target target;
  uint64_t until_ns;
  struct catalog_run *runs;
  size_t count;
  dw_lsn *taken; /* for each run, the last LSN that is on the timeline; 0 if none is */
  struct timeline *out;
};

void timeline_free(struct timeline *h) {
  free(h->spans);
  free(h->left);
  free(h->choices);
  *h = (struct timeline){0};
}

/* Advances *stop over the commits of one object that are within `limit` and the target time. Sets *ended at the
 * first commit that is not. */
static int stop_in_object(const struct search *s, dw_lsn limit, struct timeline_choice *stop, bool *ended) {
  struct buf object = {0};
  struct block_header b;
  int rc = archive_fetch(s->catalog, stop->epoch, stop->lsn + 1, &object);
  for (size_t at = OBJECT_HEADER_BYTES; rc == DW_OK && !*ended && at < object.len; at += block_total_bytes(&b)) {
    if ((rc = block_header_decode(object.data + at, &b))) break;
    if (b.kind != BLOCK_COMMITS || block_last_lsn(&b) <= stop->lsn) continue;
    *ended = b.first_lsn > limit || b.wall_ns > s->until_ns;
    if (*ended) break;
    stop->lsn = block_last_lsn(&b) < limit ? block_last_lsn(&b) : limit;
    if (b.wall_ns > stop->ns) stop->ns = b.wall_ns;
  }
  buf_free(&object);
  return rc;
}

/* Finds the last commit of a run that is within `limit` and the target time. The run's first commit must be within
 * both. */
static int stop_in_run(const struct search *s, size_t i, dw_lsn limit, struct timeline_choice *stop) {
  const struct catalog_run *run = &s->runs[i];
  const struct catalog *c = s->catalog;
  *stop = (struct timeline_choice){run->to.epoch, run->from.lsn, 0};
  const size_t now = catalog_run_of(c, run->to.epoch, run->from.lsn + 1);
  for (size_t k = now == CATALOG_NONE ? 0 : c->runs[now].first; now != CATALOG_NONE && k < c->runs[now].end; k++) {
    const struct object_header *h = &c->objects[k].h;
    if (h->from.lsn > stop->lsn) break;
    if (h->from.lsn == stop->lsn && h->first_ns > s->until_ns) return DW_OK;
    if (h->to.lsn > limit || h->last_ns > s->until_ns || h->to.lsn <= stop->lsn) continue;
    stop->lsn = h->to.lsn;
    if (h->last_ns > stop->ns) stop->ns = h->last_ns;
  }
  int rc = DW_OK;
  for (bool ended = false; rc == DW_OK && !ended && stop->lsn < limit;) rc = stop_in_object(s, limit, stop, &ended);
  return rc;
}

static struct timeline_span span_of(const struct catalog_run *run, dw_lsn last) {
  return (struct timeline_span){run->to.epoch, run->from, last};
}

/* Builds the timeline that ends in run i. */
static void take_path(struct search *s, size_t i, const struct timeline_choice *stop) {
  struct timeline *h = s->out;
  h->stop_lsn = stop->lsn;
  h->stop_epoch = stop->epoch;
  h->stop_ns = stop->ns;
  for (dw_lsn last = stop->lsn; i != CATALOG_NONE; last = s->runs[i].from.lsn, i = s->runs[i].parent)
    s->taken[i] = last;
  for (i = 0; i < s->count; i++)
    if (s->taken[i]) h->spans[h->span_count++] = span_of(&s->runs[i], s->taken[i]);
}

/* Collects the commits that are on other timelines. A parent run precedes its children. */
static void name_left(const struct search *s) {
  struct timeline *h = s->out;
  for (size_t i = 0; i < s->count; i++) {
    const struct catalog_run *run = &s->runs[i];
    struct timeline_span rest = span_of(run, run->to.lsn);
    if (s->taken[i]) rest.from.lsn = s->taken[i];
    const bool near = s->taken[i] || run->from.lsn >= h->spans[0].from.lsn;
    if (near && rest.from.lsn < rest.last && rest.from.lsn < h->stop_lsn) h->left[h->left_count++] = rest;
  }
}

static int several_fit(const struct search *s) {
  const struct timeline_choice *c = s->out->choices;
  return dw_fail(DW_CONFLICT,
                 "%zu timelines match the recovery target: epoch %" PRIu64 " stops at LSN %" PRIu64
                 " (%s), and epoch %" PRIu64 " stops at LSN %" PRIu64 " (%s)",
                 s->out->choice_count, c[0].epoch, c[0].lsn, rfc3339_format(c[0].ns).text, c[1].epoch, c[1].lsn,
                 rfc3339_format(c[1].ns).text);
}

static bool allowed(const struct search *s, size_t i) {
  return !s->target.epoch || s->runs[i].to.epoch == s->target.epoch;
}

/* ---- to an LSN ------------------------------------------------------------------------------- */

static int lsn_not_there(const struct search *s) {
  const dw_lsn lsn = s->target.value;
  dw_lsn before = 0, behind = UINT64_MAX;
  for (size_t i = 0; i < s->count; i++) {
    const struct catalog_run *run = &s->runs[i];
    if (run->to.lsn < lsn && run->to.lsn > before) before = run->to.lsn;
    if (run->from.lsn >= lsn && run->from.lsn < behind) behind = run->from.lsn;
  }
  if (s->target.epoch)
    return dw_fail(DW_NOT_FOUND, "LSN %" PRIu64 " is not archived on the timeline of epoch %" PRIu64, lsn,
                   s->target.epoch);
  if (behind == UINT64_MAX)
    return dw_fail(DW_NOT_FOUND, "LSN %" PRIu64 " is not archived: the archived log ends at LSN %" PRIu64, lsn, before);
  return dw_fail(DW_NOT_FOUND, "LSN %" PRIu64 " is not archived: the log from LSN %" PRIu64 " to %" PRIu64 " %s", lsn,
                 before + 1, behind, catalog_removed(s->catalog, lsn, lsn) ? "has been removed" : "is missing");
}

static int find_lsn(struct search *s) {
  struct timeline *h = s->out;
  const dw_lsn lsn = s->target.value;
  size_t found = CATALOG_NONE;
  for (size_t i = s->count; i-- > 0;) {
    if (!allowed(s, i)) continue;
    size_t at = i;
    while (s->target.epoch && at != CATALOG_NONE && s->runs[at].from.lsn >= lsn) at = s->runs[at].parent;
    if (at == CATALOG_NONE || s->runs[at].from.lsn >= lsn || s->runs[at].to.lsn < lsn) continue;
    found = at;
    int rc = stop_in_run(s, at, lsn, &h->choices[h->choice_count++]);
    if (rc) return rc;
  }
  if (found == CATALOG_NONE) return lsn_not_there(s);
  if (h->choice_count > 1) return several_fit(s);
  take_path(s, found, &h->choices[0]);
  return DW_OK;
}

/* ---- to a time, or the end ------------------------------------------------------------------- */

static int time_not_there(const struct search *s, const struct catalog_run *before, const struct catalog_run *behind) {
  if (!behind) return dw_fail(DW_NOT_FOUND, "no commit of epoch %" PRIu64 " is archived", s->target.epoch);
  if (!before)
    return dw_fail(DW_NOT_FOUND, "%s is before the first archived commit, LSN %" PRIu64 " (%s)",
                   rfc3339_format(s->until_ns).text, behind->from.lsn + 1, rfc3339_format(behind->first_ns).text);
  return dw_fail(
      DW_NOT_FOUND, "%s cannot be restored: the log between LSN %" PRIu64 " (%s) and LSN %" PRIu64 " (%s) %s",
      rfc3339_format(s->until_ns).text, before->to.lsn, rfc3339_format(before->last_ns).text, behind->from.lsn + 1,
      rfc3339_format(behind->first_ns).text,
      catalog_removed(s->catalog, behind->from.lsn, behind->from.lsn) ? "has been removed" : "is not archived");
}

/* Adds the other timelines that have a later commit than the chosen one. */
static int find_other_timelines(struct search *s) {
  struct timeline *h = s->out;
  for (size_t i = s->count; i-- > 0;) {
    const struct catalog_run *run = &s->runs[i];
    if (run->first_ns > s->until_ns || run->last_ns <= h->stop_ns || s->taken[i] == run->to.lsn) continue;
    struct timeline_choice stop;
    int rc = stop_in_run(s, i, run->to.lsn, &stop);
    if (rc) return rc;
    if (stop.ns <= h->stop_ns || stop.lsn <= s->taken[i]) continue;
    h->choices[h->choice_count++] = stop;
    if (run->parent != CATALOG_NONE && s->taken[run->parent] < run->from.lsn) s->taken[run->parent] = run->from.lsn;
  }
  return h->choice_count > 1 ? several_fit(s) : DW_OK;
}

static int find_time(struct search *s) {
  struct timeline *h = s->out;
  const struct catalog_run *after_gap = NULL;
  for (size_t top = s->count; top-- > 0;) {
    if (!allowed(s, top)) continue;
    size_t i = top;
    dw_lsn limit = s->runs[i].to.lsn;
    for (; s->runs[i].first_ns > s->until_ns && s->runs[i].parent != CATALOG_NONE; i = s->runs[i].parent)
      limit = s->runs[i].from.lsn;
    if (s->runs[i].first_ns > s->until_ns) { /* this whole tree is after the target time */
      after_gap = &s->runs[i];
      continue;
    }
    struct timeline_choice stop;
    int rc = stop_in_run(s, i, limit, &stop);
    if (rc) return rc;
    if (stop.lsn == s->runs[i].from.lsn)
      return dw_fail(DW_CORRUPT, "%s: two archived objects give different times for LSN %" PRIu64 " of epoch %" PRIu64,
                     s->catalog->bucket->url, stop.lsn + 1, stop.epoch);
    h->open_end = i == top && stop.lsn == limit;
    if (h->open_end && after_gap && stop.ns < s->until_ns) return time_not_there(s, &s->runs[i], after_gap);
    h->open_end &= !after_gap;
    take_path(s, i, &stop);
    h->choices[h->choice_count++] = (struct timeline_choice){s->runs[top].to.epoch, stop.lsn, stop.ns};
    return s->target.epoch ? DW_OK : find_other_timelines(s);
  }
  return time_not_there(s, NULL, after_gap);
}

int timeline_find(struct catalog *c, const struct timeline_target *target, struct timeline *h) {
  const size_t n = c->run_count;
  *h = (struct timeline){0};
  if (n == 0) return dw_fail(DW_NOT_FOUND, "%s holds no log of this cluster", c->bucket->url);
  struct search s = {.catalog = c,
                     .target = *target,
                     .until_ns = target->kind == TIMELINE_TO_TIME ? target->value : UINT64_MAX,
                     .runs = calloc(n, sizeof *s.runs),
                     .count = n,
                     .taken = calloc(n, sizeof *s.taken),
                     .out = h};
  h->spans = calloc(n, sizeof *h->spans);
  h->left = calloc(n, sizeof *h->left);
  h->choices = calloc(n + 1, sizeof *h->choices);
  int rc;
  if (s.runs && s.taken && h->spans && h->left && h->choices) {
    memcpy(s.runs, c->runs, n * sizeof *s.runs);
    rc = target->kind == TIMELINE_TO_LSN ? find_lsn(&s) : find_time(&s);
    if (rc == DW_OK) name_left(&s);
  } else {
    rc = dw_fail_nomem(n * sizeof *s.runs);
  }
  if (rc != DW_CONFLICT) h->choice_count = 0;
  free(s.runs);
  free(s.taken);
  return rc;
}

bool timeline_has(const struct timeline *h, const struct wal_pos *pos) {
  for (size_t i = 0; i < h->span_count; i++) {
    const struct timeline_span *span = &h->spans[i];
    if (pos->lsn == span->from.lsn && pos->epoch >= span->from.epoch && pos->epoch <= span->epoch) return true;
    if (pos->lsn > span->from.lsn && pos->lsn <= span->last && pos->epoch == span->epoch) return true;
  }
  return false;
}

int timeline_cost(const struct catalog *c, const struct timeline *h, const struct wal_pos *from, uint64_t *objects,
                  uint64_t *bytes) {
  dw_lsn have = from->lsn;
  *objects = *bytes = 0;
  for (size_t i = 0; i < h->span_count; i++) {
    const struct timeline_span *span = &h->spans[i];
    while (have < span->last) {
      const size_t k = catalog_find(c, span->epoch, have + 1);
      if (k == CATALOG_NONE) return archive_fail_lacking(c, span->epoch, have + 1);
      ++*objects;
      *bytes += c->objects[k].h.bytes;
      have = c->objects[k].h.to.lsn < span->last ? c->objects[k].h.to.lsn : span->last;
    }
  }
  return DW_OK;
}

int timeline_probe(struct catalog *c, const struct timeline *h, const struct wal_pos *from, size_t probes) {
  dw_lsn have = from->lsn;
  for (size_t i = 0; i < h->span_count; i++) {
    const struct timeline_span *span = &h->spans[i];
    while (have < span->last) {
      const size_t k = catalog_find(c, span->epoch, have + 1);
      if (k == CATALOG_NONE) return DW_OK;
      const int rc = catalog_probe(c, k, &probes);
      if (rc) return rc;
      if (c->objects[k].usable) have = c->objects[k].h.to.lsn < span->last ? c->objects[k].h.to.lsn : span->last;
    }
  }
  return DW_OK;
}
