/* See removal.h. The marker is written first, then the objects are deleted, then the indexes and markers that are
 * obsolete. */
#include "replication/archive/log/removal.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "replication/archive/bucket/write_once.h"
#include "replication/archive/log/day_index.h"

struct sweep {
  struct catalog *catalog;
  uint64_t objects, bytes;
};

static int sweep_object(void *arg, const struct bucket_entry *entry) {
  struct sweep *s = arg;
  struct object_header h;
  if (!object_name_parse(entry->name, &h) || !catalog_removed_in(s->catalog, h.to.epoch, h.from.lsn + 1, h.to.lsn))
    return DW_OK;
  bool deleted;
  const int rc = write_once_try_delete(s->catalog->bucket, entry->name, &deleted);
  if (!deleted) return rc;
  s->objects++;
  s->bytes += entry->bytes;
  return DW_OK;
}

static int sweep_indexes(const struct catalog *c) {
  int rc = DW_OK;
  for (size_t d = 0, from = 0; rc == DW_OK && d < c->day_count; d++) {
    size_t passed = 0; /* days usually ascend with the objects, so each search starts where the last one ended */
    while (passed < c->object_count && object_day(&c->objects[(from + passed) % c->object_count].h) != c->days[d])
      passed++;
    if (passed < c->object_count)
      from += passed;
    else
      rc = write_once_try_delete(c->bucket, day_index_name(&c->cluster, c->days[d]).text, NULL);
  }
  return rc;
}

/* Writes one marker that covers the range and all adjacent or overlapping markers of the same epoch. */
static int mark(const struct catalog *c, struct catalog_removal range) {
  const struct catalog_removal asked = range;
  for (size_t i = 0; i < c->removed_count; i++) {
    const struct catalog_removal *old = &c->removed[i];
    if (old->epoch != asked.epoch || old->first > asked.last + 1 || old->last < asked.first - 1) continue;
    if (old->first < range.first) range.first = old->first;
    if (old->last > range.last) range.last = old->last;
  }
  int rc = bucket_put(c->bucket, catalog_removed_name(&c->cluster, &range).text, "", 0);
  for (size_t i = 0; rc == DW_OK && i < c->removed_count; i++) {
    const struct catalog_removal *old = &c->removed[i];
    if (old->first >= range.first && old->last <= range.last && old->epoch <= range.epoch &&
        memcmp(old, &range, sizeof range) != 0)
      rc = write_once_try_delete(c->bucket, catalog_removed_name(&c->cluster, old).text, NULL);
  }
  return rc;
}

#define NOTICE_PREFIX "unfinished/removal-"

static struct archive_name notice_name(const struct catalog *c, const struct catalog_removal *range) {
  char rest[96];
  snprintf(rest, sizeof rest, NOTICE_PREFIX "%020" PRIu64 "-%020" PRIu64 "-%016" PRIx64, range->first, range->last,
           range->epoch);
  return archive_name(&c->cluster, rest);
}

struct notice_listing {
  size_t prefix;
  removal_notice_fn *fn;
  void *arg;
};

static int see_notice(void *arg, const struct bucket_entry *entry) {
  const struct notice_listing *l = arg;
  struct catalog_removal range;
  const char *at = entry->name + l->prefix;
  const bool valid = archive_name_number(&at, 20, 10, '-', &range.first) &&
                     archive_name_number(&at, 20, 10, '-', &range.last) &&
                     archive_name_number(&at, 16, 16, '\0', &range.epoch) && range.first <= range.last;
  return valid ? l->fn(l->arg, &range) : DW_OK;
}

int archive_list_removal_notices(const struct catalog *c, removal_notice_fn *fn, void *arg) {
  const struct archive_name prefix = archive_name(&c->cluster, NOTICE_PREFIX);
  return bucket_list(c->bucket, prefix.text, NULL, see_notice, &(struct notice_listing){strlen(prefix.text), fn, arg});
}

/* A notice that is still locked is deleted by a later run. */
static int sweep_notice(void *arg, const struct catalog_removal *range) {
  const struct catalog *c = arg;
  if (!catalog_removed_in(c, range->epoch, range->first, range->last)) return DW_OK;
  const int rc = bucket_delete(c->bucket, notice_name(c, range).text);
  return rc == DW_LOCKED ? DW_OK : rc;
}

/* In a write-once bucket a marker would hide locked objects from every restore, and could not be deleted again. So the
 * objects go first, oldest first, and markers cover only what has gone. Until then the notice tells the nodes that the
 * deleted objects are not a loss. */
static int delete_then_mark(struct sweep *s, struct catalog_removal range) {
  const struct catalog *c = s->catalog;
  struct catalog_removal done = {.first = range.first};
  bool deleted = true;
  int rc = bucket_put(c->bucket, notice_name(c, &range).text, "", 0);
  for (size_t i = 0; rc == DW_OK && deleted && i < c->object_count; i++) {
    const struct catalog_object *o = &c->objects[i];
    if (o->h.from.lsn + 1 < range.first || o->h.to.lsn > range.last) continue;
    if (done.last && done.epoch != o->h.to.epoch) {
      if ((rc = mark(c, done))) break;
      done.last = 0;
    }
    if (!o->gone) rc = write_once_try_delete(c->bucket, object_name(&o->h).text, &deleted);
    if (!deleted) break;
    if (!o->gone) s->objects++, s->bytes += o->h.bytes;
    if (o->h.to.lsn > done.last) done.last = o->h.to.lsn;
    done.epoch = o->h.to.epoch;
  }
  if (rc == DW_OK && deleted) return mark(c, range);
  const struct dw_message why = dw_error_keep();
  const int marked = done.last ? mark(c, done) : DW_OK;
  return rc ? dw_fail_again(rc, &why) : marked;
}

int archive_remove_log(struct catalog *c, dw_lsn first, dw_lsn last, uint64_t *objects, uint64_t *bytes) {
  assert(c->from_lsn == 0);
  if (c->run_count == 0) return DW_OK;
  const struct wal_pos newest = c->runs[c->run_count - 1].to;
  if (last >= newest.lsn) last = newest.lsn - 1;
  if (first == 0) first = 1;
  if (first > last) return DW_OK;
  const struct hash128 cluster = c->cluster;
  struct sweep sweep = {.catalog = c};
  const struct catalog_removal range = {first, last, newest.epoch};
  int rc = c->bucket->write_once ? delete_then_mark(&sweep, range) : mark(c, range);
  if (rc == DW_OK) rc = catalog_load(c, c->bucket, &cluster, 0);
  if (rc == DW_OK) rc = bucket_list(c->bucket, archive_name(&cluster, "log/").text, NULL, sweep_object, &sweep);
  if (rc == DW_OK) rc = sweep_indexes(c);
  if (rc == DW_OK && c->bucket->write_once) rc = archive_list_removal_notices(c, sweep_notice, c);
  if (objects) *objects += sweep.objects;
  if (bytes) *bytes += sweep.bytes;
  return rc;
}
