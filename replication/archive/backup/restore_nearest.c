/* See restore_nearest.h.
 *
 * Each base backup, and the start of a log that begins with the cluster, opens a restorable range. The nearest point
 * before the target is the end of such a range, and the nearest point after it is the start of one.
 */
#include "replication/archive/backup/restore_nearest.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/backup/restore_range.h"
#include "replication/archive/log/unreadable.h"
#include "wal/base/rfc3339.h"

struct range {
  const struct base_info *base; /* NULL: the range starts with the cluster's first commit */
  struct wal_pos from;
  struct restore_range first, last;
  bool probed, rejected;
};

struct search {
  struct catalog *catalog;
  const struct bases *bases;
  const struct timeline_target *target;
  struct range *ranges;
  size_t count;
};

struct point_text {
  char text[130];
};

static bool after_target(const struct timeline_target *t, const struct restore_range *point) {
  return t->kind == TIMELINE_TO_LSN ? point->lsn > t->value : t->kind == TIMELINE_TO_TIME && point->ns > t->value;
}

static int find_end(const struct search *s, struct range *r, size_t probes) {
  const struct timeline_target *t = s->target;
  const int rc = restore_range_readable(s->catalog, &r->from, t->kind == TIMELINE_TO_TIME ? t->value : UINT64_MAX,
                                        probes, &r->last);
  if (r->last.lsn == r->from.lsn && r->base) r->last = r->first;
  return rc;
}

static int list_ranges(struct search *s) {
  const struct catalog *c = s->catalog;
  int rc = DW_OK;
  for (size_t i = 0; i < c->run_count && !s->count; i++)
    if (c->runs[i].from.lsn == 0)
      s->ranges[s->count++] = (struct range){
          .from = c->runs[i].from, .first = {.epoch = c->runs[i].to.epoch, .lsn = 1, .ns = c->runs[i].first_ns}};
  for (size_t i = 0; i < s->bases->count; i++) {
    const struct base_info *b = &s->bases->all[i];
    s->ranges[s->count++] = (struct range){
        .base = b, .from = b->pos, .first = {.epoch = b->pos.epoch, .lsn = b->pos.lsn, .ns = b->time_ns}};
  }
  for (size_t i = 0; rc == DW_OK && i < s->count; i++) rc = find_end(s, &s->ranges[i], 0);
  return rc;
}

/* Returns NULL if no range is left on that side. If several ranges end at the same point, the one with the latest
 * base backup wins, because it needs the least log. */
static struct range *nearest_range(const struct search *s, bool after) {
  struct range *best = NULL;
  for (struct range *r = s->ranges; r < s->ranges + s->count; r++) {
    if (r->rejected || after_target(s->target, &r->first) != after) continue;
    if (!after && (after_target(s->target, &r->last) || (!r->base && !r->last.lsn))) continue;
    if (!best || (after ? restore_range_before(&r->first, &best->first) : !restore_range_before(&r->last, &best->last)))
      best = r;
  }
  return best;
}

/* Plans a restore. *stop: where it would end. */
static int try_target(const struct search *s, const struct timeline_target *t, struct restore_range *stop) {
  struct restore_plan plan;
  const int rc = restore_plan_make(s->catalog, s->bases, t, &plan);
  *stop = (struct restore_range){.epoch = plan.stop_epoch, .lsn = plan.stop_lsn, .ns = plan.stop_ns};
  restore_plan_free(&plan);
  return rc;
}

/* by_time: --to-lsn does not take 0, and LSN 1 may lie inside a group of commits, which --rejoin refuses. */
static int describe(const struct search *s, const struct restore_range *point, bool by_time, struct point_text *out) {
  struct timeline_target t = {.kind = by_time ? TIMELINE_TO_TIME : TIMELINE_TO_LSN,
                              .value = by_time ? point->ns : point->lsn};
  struct restore_range stop, same;
  char epoch[40] = "", time[64] = "";
  int rc = try_target(s, &t, &stop);
  if (rc == DW_CONFLICT || (rc == DW_OK && s->target->epoch)) {
    t.epoch = point->epoch;
    rc = try_target(s, &t, &stop);
    snprintf(epoch, sizeof epoch, " --epoch %" PRIu64, t.epoch);
  }
  if (rc) return rc;
  if (by_time) {
    snprintf(out->text, sizeof out->text, "--to-time %s%s", rfc3339_format(t.value).text, epoch);
    return DW_OK;
  }
  /* The time of a base backup is only an upper bound, and may select later commits. */
  t.kind = TIMELINE_TO_TIME, t.value = stop.ns;
  if (try_target(s, &t, &same) == DW_OK && same.lsn == stop.lsn && same.epoch == stop.epoch)
    snprintf(time, sizeof time, " (%s)", rfc3339_format(stop.ns).text);
  snprintf(out->text, sizeof out->text, "--to-lsn %" PRIu64 "%s%s", stop.lsn, epoch, time);
  return DW_OK;
}

/* Leaves the text unchanged if there is no such point. Each iteration probes or rejects one range. */
static int find_point(const struct search *s, bool after, struct point_text *out) {
  for (struct range *r; (r = nearest_range(s, after));) {
    int rc;
    if (r->probed) {
      const struct restore_range *point = after ? &r->first : &r->last;
      rc = describe(s, point, !point->lsn || (after && !r->base), out);
      if (rc == DW_OK) return DW_OK;
    } else {
      r->probed = true;
      rc = r->base ? bases_check_readable(s->catalog->bucket, r->base, UNREADABLE_PROBE_ALL, NULL) : DW_OK;
      if (rc == DW_OK && !after) rc = find_end(s, r, UNREADABLE_PROBE_ALL);
    }
    r->rejected = rc == DW_CORRUPT || rc == DW_NOT_FOUND || rc == DW_CONFLICT || rc == DW_UNSUPPORTED;
    if (rc && !r->rejected) return rc;
  }
  return DW_OK;
}

int nearest_add_to_error(struct catalog *c, const struct bases *bases, const struct timeline_target *target, int rc) {
  if ((rc != DW_NOT_FOUND && rc != DW_CORRUPT) || !c->bucket) return rc;
  const struct dw_message why = dw_error_keep();
  struct search s = {c, bases, target, calloc(bases->count + 1, sizeof *s.ranges), 0};
  struct point_text before = {"none"}, after = {"none"};
  const bool searched =
      s.ranges && !list_ranges(&s) && !find_point(&s, false, &before) && !find_point(&s, true, &after);
  free(s.ranges);
  if (!searched) return dw_fail_again(rc, &why);
  char points[sizeof why.text];
  const int n = target->kind == TIMELINE_TO_END
                    ? snprintf(points, sizeof points, ". Newest restorable point: %s", before.text)
                    : snprintf(points, sizeof points, ". Nearest restorable point before: %s; after: %s", before.text,
                               after.text);
  return dw_fail(rc, "%.*s%s", (int)sizeof why.text - 1 - n, why.text, points);
}
