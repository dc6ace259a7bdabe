/* Gives up archived log: the mark, then the objects, then indexes and marks that say nothing any more. */
#include "replication/archive/removal.h"

#include <assert.h>

#include "replication/archive/day_index.h"

struct sweep {
  struct catalogue *catalogue;
  uint64_t objects, bytes;
};

static int sweep_object(void *arg, const struct bucket_entry *entry) {
  struct sweep *s = arg;
  struct object_header h;
  if (!object_name_parse(entry->name, &h) || !catalogue_removed_in(s->catalogue, h.to.epoch, h.from.lsn + 1, h.to.lsn))
    return DW_OK;
  int rc = bucket_delete(s->catalogue->bucket, entry->name);
  if (rc) return rc;
  s->objects++;
  s->bytes += entry->bytes;
  return DW_OK;
}

static int sweep_indexes(const struct catalogue *c) {
  int rc = DW_OK;
  for (size_t d = 0, from = 0; rc == DW_OK && d < c->day_count; d++) {
    size_t passed = 0; /* days rise with the objects, as a rule: the search goes on where the last one ended */
    while (passed < c->object_count && object_day(&c->objects[(from + passed) % c->object_count].h) != c->days[d])
      passed++;
    if (passed < c->object_count)
      from += passed;
    else
      rc = bucket_delete(c->bucket, day_index_name(&c->cluster, c->days[d]).text);
  }
  return rc;
}

/* One mark for the range and all of its epoch that it touches. */
static int mark(const struct catalogue *c, struct catalogue_mark range) {
  const struct catalogue_mark asked = range;
  for (size_t i = 0; i < c->removed_count; i++) {
    const struct catalogue_mark *old = &c->removed[i];
    if (old->epoch != asked.epoch || old->first > asked.last + 1 || old->last < asked.first - 1) continue;
    if (old->first < range.first) range.first = old->first;
    if (old->last > range.last) range.last = old->last;
  }
  int rc = bucket_put(c->bucket, catalogue_removed_name(&c->cluster, &range).text, "", 0);
  for (size_t i = 0; rc == DW_OK && i < c->removed_count; i++) {
    const struct catalogue_mark *old = &c->removed[i];
    if (old->first >= range.first && old->last <= range.last && old->epoch <= range.epoch &&
        memcmp(old, &range, sizeof range) != 0)
      rc = bucket_delete(c->bucket, catalogue_removed_name(&c->cluster, old).text);
  }
  return rc;
}

int archive_remove_log(struct catalogue *c, dw_lsn first, dw_lsn last, uint64_t *objects, uint64_t *bytes) {
  assert(c->from_lsn == 0);
  if (c->run_count == 0) return DW_OK;
  const struct wal_pos newest = c->runs[c->run_count - 1].to;
  if (last >= newest.lsn) last = newest.lsn - 1;
  if (first == 0) first = 1;
  if (first > last) return DW_OK;
  const struct hash128 cluster = c->cluster;
  struct sweep sweep = {.catalogue = c};
  int rc = mark(c, (struct catalogue_mark){first, last, newest.epoch});
  if (rc == DW_OK) rc = catalogue_load(c, c->bucket, &cluster, 0);
  if (rc == DW_OK) rc = bucket_list(c->bucket, archive_name(&cluster, "log/").text, NULL, sweep_object, &sweep);
  if (rc == DW_OK) rc = sweep_indexes(c);
  if (objects) *objects += sweep.objects;
  if (bytes) *bytes += sweep.bytes;
  return rc;
}
