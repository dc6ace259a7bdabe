/* See loss_detect.h. */
#include "replication/archive/backup/loss_detect.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/log/removal.h"

struct range {
  uint64_t epoch;
  dw_lsn first, last;
};

static struct range *ranges(const struct buf *set, size_t *count) {
  *count = set->len / sizeof(struct range);
  return (struct range *)(void *)set->data;
}

static int by_start(const void *a, const void *b) {
  const struct range *x = a, *y = b;
  return x->epoch != y->epoch ? (x->epoch > y->epoch) - (x->epoch < y->epoch)
                              : (x->first > y->first) - (x->first < y->first);
}

static bool extend(struct range *r, const struct range *by) {
  if (by->epoch != r->epoch || by->first < r->first || by->first - 1 > r->last) return false;
  if (by->last > r->last) r->last = by->last;
  return true;
}

static int add_object(struct buf *set, const struct object_header *h) {
  size_t n;
  struct range *all = ranges(set, &n);
  const struct range r = {h->to.epoch, h->from.lsn + 1, h->to.lsn};
  return n && extend(&all[n - 1], &r) ? DW_OK : buf_append(set, &r, sizeof r);
}

static void sort_and_join(struct buf *set) {
  size_t n, kept = 0;
  struct range *all = ranges(set, &n);
  if (n) qsort(all, n, sizeof *all, by_start);
  for (size_t i = 0; i < n; i++)
    if (!kept || !extend(&all[kept - 1], &all[i])) all[kept++] = all[i];
  set->len = kept * sizeof *all;
}

/* Finds the ranges of `known`, from `floor` on, that are not in `present` and were not removed by retention. Returns
 * a hash of them, or 0 if there are none. Sets *first to the first one. */
static uint64_t find_missing(const struct buf *known, const struct buf *present, const struct catalog *c,
                             const struct range *floor, struct range *first) {
  size_t known_count, count, at = 0;
  const struct range *wanted = ranges(known, &known_count), *has = ranges(present, &count);
  uint64_t sum = 0;
  for (size_t i = 0; i < known_count; i++) {
    struct range rest = wanted[i];
    if (rest.epoch < floor->epoch) continue;
    if (by_start(&rest, floor) < 0) rest.first = floor->first;
    while (rest.first && rest.first <= rest.last) {
      while (at < count && (has[at].epoch < rest.epoch || (has[at].epoch == rest.epoch && has[at].last < rest.first)))
        at++;
      const bool overlaps = at < count && has[at].epoch == rest.epoch && has[at].first <= rest.last;
      const struct range hole = {rest.epoch, rest.first, overlaps ? has[at].first - 1 : rest.last};
      if (hole.first <= hole.last && !catalog_removed_in(c, hole.epoch, hole.first, hole.last)) {
        if (!sum) *first = hole;
        sum += hash64(&hole, sizeof hole);
      }
      if (!overlaps) break;
      rest.first = has[at].last + 1;
    }
  }
  return sum;
}

struct listing {
  struct buf present;
  uint64_t objects;
  dw_lsn cold_lsn;
};

static int see_object(void *arg, const struct bucket_entry *entry) {
  struct listing *l = arg;
  struct object_header h;
  l->objects++;
  if (!object_name_parse(entry->name, &h)) return DW_OK;
  if (entry->cold && h.to.lsn > l->cold_lsn) l->cold_lsn = h.to.lsn;
  return add_object(&l->present, &h);
}

struct excuse {
  const struct buf *known;
  struct buf ranges;
};

static int excuse_range(void *arg, const struct catalog_removal *notice) {
  struct excuse *e = arg;
  size_t n;
  const struct range *known = ranges(e->known, &n);
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n && known[i].epoch <= notice->epoch; i++)
    rc = buf_append(&e->ranges, &(struct range){known[i].epoch, notice->first, notice->last}, sizeof *known);
  return rc;
}

/* Like find_missing, but log that retention has begun to delete is not missing. */
static int find_lost(const struct buf *known, const struct buf *present, const struct catalog *c, uint64_t *missing,
                     struct range *first) {
  struct excuse e = {.known = known};
  if (!(*missing = find_missing(known, present, c, &(struct range){0}, first))) return DW_OK;
  int rc = archive_list_removal_notices(c, excuse_range, &e);
  if (rc == DW_OK && present->len) rc = buf_append(&e.ranges, present->data, present->len);
  sort_and_join(&e.ranges);
  if (rc == DW_OK) *missing = find_missing(known, &e.ranges, c, &(struct range){0}, first);
  buf_free(&e.ranges);
  return rc;
}

static int compare_with_listing(struct loss_watch *w, const struct catalog *c, char what[LOSS_TEXT_BYTES]) {
  struct listing l = {0};
  struct range lost = {0};
  uint64_t missing = 0;
  int rc = bucket_list(c->bucket, archive_name(&c->cluster, "log/").text, NULL, see_object, &l);
  sort_and_join(&l.present);
  if (rc == DW_OK) rc = find_lost(&w->known, &l.present, c, &missing, &lost);
  if (rc == DW_OK) {
    if (missing && missing == w->suspected)
      snprintf(what, LOSS_TEXT_BYTES, "archived log from LSN %" PRIu64 " to %" PRIu64 " was deleted", lost.first,
               lost.last);
    w->suspected = what[0] ? 0 : missing;
    w->listed = l.objects;
    w->cold_lsn = l.cold_lsn;
    if (!w->suspected) {
      const struct buf old = w->known;
      w->known = l.present;
      l.present = old;
    }
  }
  buf_free(&l.present);
  return rc;
}

int loss_watch_step(struct loss_watch *w, const struct catalog *c, const struct object_header *tip, bool list,
                    char what[LOSS_TEXT_BYTES]) {
  struct buf recent = {0};
  struct range floor = {0}, unused;
  what[0] = '\0';
  int rc = tip->to.lsn ? add_object(&w->known, tip) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < c->object_count; i++)
    if (!c->objects[i].gone) rc = add_object(&recent, &c->objects[i].h);
  if (rc == DW_OK && recent.len) rc = buf_append(&w->known, recent.data, recent.len);
  sort_and_join(&w->known);
  if (c->from_day && c->object_count) floor = (struct range){c->objects[0].h.to.epoch, c->objects[0].h.from.lsn + 1, 0};
  const uint64_t missing = find_missing(&w->known, &recent, c, &floor, &unused);
  buf_free(&recent);
  if (rc || !(list || w->suspected || (missing && missing != w->explained))) return rc;
  rc = compare_with_listing(w, c, what);
  if (rc == DW_OK && !w->suspected) w->explained = what[0] ? 0 : missing;
  return rc;
}

void loss_watch_free(struct loss_watch *w) {
  buf_free(&w->known);
}
