/* Fills a catalog from the indexes and a listing, while other nodes archive and merge.
 *
 * A listing is not a snapshot. It may pass the name of a merged object before that object appears, and reach the
 * small objects
 * after they are deleted. Merging never replaces the last object of an epoch, so this shows up as a hole. An index
 * may also
 * name objects that have been merged since. Holes and missing objects are therefore accepted only if a second pass
 * finds the
 * same ones. */
#include <inttypes.h>
#include <stdlib.h>

#include "replication/archive/log/catalog.h"
#include "replication/archive/log/day_index.h"
#include "replication/archive/log/unreadable.h"

#define LOOKS 8

/* One pass. The arrays grow in buffers, which the catalog takes over at the end. */
struct look {
  struct catalog c;
  const struct catalog *known; /* headers that need not be read again */
  struct buf days, removed, indexed, objects, bytes;
  size_t next_indexed;
  bool vanished; /* a listed object no longer existed when it was read */
};

static int by_name(const void *a, const void *b) {
  return object_compare(a, b); /* the header is a catalog_object's first member */
}

static const struct object_header *indexed_next(const struct look *l) {
  const struct object_header *all = (const struct object_header *)l->indexed.data;
  return l->next_indexed < l->indexed.len / sizeof *all ? &all[l->next_indexed] : NULL;
}

static int foreign_name(struct look *l, const char *name) {
  catalog_add_fault(&l->c, CATALOG_FOREIGN, name, "the name is not part of the archive layout that this release knows");
  return DW_OK;
}

/* Records a bad object as a fault. Any other error ends the pass. */
static int fault_or_error(struct look *l, int rc, const char *name) {
  if (rc == DW_NOT_FOUND)
    l->vanished = true;
  else if (unreadable_explain(l->c.bucket, rc))
    catalog_add_unreadable(&l->c, name);
  else if (rc == DW_CORRUPT || rc == DW_UNSUPPORTED)
    catalog_add_fault(&l->c, rc == DW_CORRUPT ? CATALOG_DAMAGED : CATALOG_FOREIGN, name, dw_error_keep().text);
  else
    return rc;
  return DW_OK;
}

static int see_removed(void *arg, const struct bucket_entry *entry) {
  struct look *l = arg;
  struct catalog_removal mark;
  const char *at = entry->name + strlen(archive_name(&l->c.cluster, "removed/").text);
  if (!archive_name_number(&at, 20, 10, '-', &mark.first) || !archive_name_number(&at, 20, 10, '-', &mark.last) ||
      !archive_name_number(&at, 16, 16, '\0', &mark.epoch) || mark.first > mark.last)
    return foreign_name(l, entry->name);
  return buf_append(&l->removed, &mark, sizeof mark);
}

static int see_index(void *arg, const struct bucket_entry *entry) {
  struct look *l = arg;
  uint32_t day;
  if (!day_index_name_parse(entry->name, &day)) return foreign_name(l, entry->name);
  return buf_append(&l->days, &day, sizeof day);
}

/* Lowers *lowest to the lowest from.lsn in the index. */
static int read_index(struct look *l, uint32_t day, dw_lsn *lowest) {
  const struct archive_name name = day_index_name(&l->c.cluster, day);
  size_t entries = 0;
  int rc = bucket_get(l->c.bucket, name.text, DAY_INDEX_MAX_BYTES, &l->bytes);
  if (rc == DW_OK) rc = day_index_check(l->bytes.data, l->bytes.len, &l->c.cluster, day, &entries);
  if (rc) return fault_or_error(l, rc, name.text);
  for (size_t i = 0; rc == DW_OK && i < entries; i++) {
    const struct object_header h = day_index_entry(l->bytes.data, i);
    if (h.from.lsn < *lowest) *lowest = h.from.lsn;
    rc = buf_append(&l->indexed, &h, sizeof h);
  }
  return rc;
}

/* Reads indexes from the newest one back, as far as from_lsn requires. */
static int read_indexes(struct look *l) {
  struct catalog *c = &l->c;
  dw_lsn lowest = UINT64_MAX;
  size_t left = c->day_count;
  for (; left > 0; left--) {
    if (c->from_lsn > 0 && c->day_count - left >= 2 && lowest <= c->from_lsn && l->indexed.len > 0) break;
    int rc = read_index(l, c->days[left - 1], &lowest);
    if (rc) return rc;
  }
  c->from_day = left ? c->days[left] : 0;
  if (l->indexed.len)
    qsort(l->indexed.data, l->indexed.len / sizeof(struct object_header), sizeof(struct object_header), by_name);
  return DW_OK;
}

static int add_object(struct look *l, const struct catalog_object *o) {
  if (catalog_removed_in(&l->c, o->h.to.epoch, o->h.from.lsn + 1, o->h.to.lsn)) return DW_OK;
  return buf_append(&l->objects, o, sizeof *o);
}

/* Adds the indexed objects that sort before `listed` (all the rest if it is NULL) as gone. */
static int pass_unlisted(struct look *l, const struct object_header *listed) {
  int rc = DW_OK;
  for (const struct object_header *h; !rc && (h = indexed_next(l)) && (!listed || by_name(h, listed) < 0);) {
    rc = add_object(l, &(struct catalog_object){.h = *h, .indexed = true, .gone = true});
    l->next_indexed++;
  }
  return rc;
}

/* On entry *h holds the fields from the name. On return it holds the whole header. */
static int read_header(struct look *l, const char *name, struct object_header *h) {
  const struct catalog_object *known =
      l->known->object_count ? bsearch(h, l->known->objects, l->known->object_count, sizeof *known, by_name) : NULL;
  if (known && hash128_eq(&known->h.cluster, &h->cluster)) {
    *h = known->h;
    return DW_OK;
  }
  const struct object_header named = *h;
  int rc = bucket_get_range(l->c.bucket, name, 0, OBJECT_HEADER_BYTES, &l->bytes);
  if (rc == DW_OK) rc = object_header_decode(l->bytes.data, l->bytes.len, h);
  if (rc) return rc;
  if (!hash128_eq(&h->cluster, &named.cluster)) return dw_fail(DW_UNSUPPORTED, "the object belongs to another cluster");
  return by_name(h, &named) ? dw_fail(DW_CORRUPT, "the object's header does not match its name") : DW_OK;
}

static int see_object(void *arg, const struct bucket_entry *entry) {
  struct look *l = arg;
  struct catalog_object o = {.usable = true, .cold = entry->cold};
  if (!object_name_parse(entry->name, &o.h)) return foreign_name(l, entry->name);
  int rc = pass_unlisted(l, &o.h);
  if (rc || catalog_removed_in(&l->c, o.h.to.epoch, o.h.from.lsn + 1, o.h.to.lsn)) return rc;
  for (const struct object_header *h; (h = indexed_next(l)) && by_name(h, &o.h) == 0; l->next_indexed++) {
    o.h = *h;
    o.indexed = true;
  }
  if (!o.indexed && (rc = read_header(l, entry->name, &o.h))) return fault_or_error(l, rc, entry->name);
  if (entry->bytes != o.h.bytes) {
    o.usable = false;
    fault_or_error(l,
                   dw_fail(DW_CORRUPT, "the object has %" PRIu64 " bytes instead of %" PRIu64, entry->bytes, o.h.bytes),
                   entry->name);
  }
  return add_object(l, &o);
}

static int list_objects(struct look *l) {
  struct catalog *c = &l->c;
  struct archive_name after = {""};
  if (c->from_day) { /* start at the LSN of the first indexed object, not at its name, because it may have been merged
                      */
    after = object_name(indexed_next(l));
    *strchr(after.text, '-') = '\0';
  }
  int rc =
      bucket_list(c->bucket, archive_name(&c->cluster, "log/").text, c->from_day ? after.text : NULL, see_object, l);
  return rc ? rc : pass_unlisted(l, NULL);
}

static bool covered(const struct catalog *c, const struct object_header *h) {
  for (dw_lsn have = h->from.lsn; have < h->to.lsn;) {
    const size_t i = catalog_find(c, h->to.epoch, have + 1);
    if (i == CATALOG_NONE) return false;
    have = c->objects[i].h.to.lsn;
  }
  return true;
}

/* Records the missing objects as faults. Returns a hash of them and of the holes, or 0 if there are none. */
static uint64_t name_missing(struct catalog *c) {
  uint64_t sum = 0;
  for (size_t i = 0; i < c->object_count; i++) {
    struct catalog_object *o = &c->objects[i];
    o->missing = o->gone && !covered(c, &o->h);
    if (!o->missing) continue;
    catalog_add_fault(c, CATALOG_MISSING, object_name(&o->h).text,
                      "the object is in the daily index but not in the archive");
    sum += hash64(&o->h, sizeof o->h);
  }
  for (size_t i = 0; i < c->run_count; i++) {
    const struct catalog_run *run = &c->runs[i];
    if (run->parent != CATALOG_NONE || run->from.lsn == 0 ||
        catalog_removed_in(c, run->from.epoch, run->from.lsn, run->from.lsn))
      continue;
    if (i > 0 || !c->from_day) sum += hash64(&run->from, sizeof run->from);
  }
  return sum;
}

static int look(struct look *l, uint64_t *holes_hash) {
  struct catalog *c = &l->c;
  int rc = bucket_list(c->bucket, archive_name(&c->cluster, "removed/").text, NULL, see_removed, l);
  c->removed = (struct catalog_removal *)l->removed.data;
  c->removed_count = l->removed.len / sizeof *c->removed;
  if (rc == DW_OK) rc = bucket_list(c->bucket, archive_name(&c->cluster, "index/").text, NULL, see_index, l);
  c->days = (uint32_t *)l->days.data;
  c->day_count = l->days.len / sizeof *c->days;
  if (rc == DW_OK) rc = read_indexes(l);
  if (rc == DW_OK) rc = list_objects(l);
  c->objects = (struct catalog_object *)l->objects.data;
  c->object_count = l->objects.len / sizeof *c->objects;
  buf_free(&l->indexed);
  buf_free(&l->bytes);
  if (rc == DW_OK) rc = catalog_make_runs(c);
  if (rc == DW_OK) *holes_hash = name_missing(c);
  return rc;
}

int catalog_load(struct catalog *c, struct bucket *bucket, const struct hash128 *cluster, dw_lsn from_lsn) {
  struct catalog last = {0};
  uint64_t before = c->holes_hash, holes_hash = 0;
  for (int i = 0; i < LOOKS; i++, before = holes_hash) {
    struct look l = {.c = {.bucket = bucket, .cluster = *cluster, .from_lsn = from_lsn}, .known = i ? &last : c};
    int rc = look(&l, &holes_hash);
    catalog_free(&last);
    last = l.c;
    if (rc) {
      catalog_free(&last);
      return rc;
    }
    if (!l.vanished && (holes_hash == 0 || holes_hash == before)) break;
  }
  catalog_free(c);
  *c = last;
  c->holes_hash = holes_hash;
  return DW_OK;
}

/* ---- clusters -------------------------------------------------------------------------------- */

struct clusters {
  struct bucket *bucket;
  struct hash128 *out;
  size_t cap, count;
};

static int see_cluster(void *arg, const struct bucket_entry *entry) {
  struct clusters *found = arg;
  struct hash128 cluster;
  const char *at = entry->name;
  if (!archive_name_hash(&at, '/', &cluster)) return DW_OK;
  /* A versioned bucket may still list a prefix whose objects have all been deleted. */
  bool has_objects = false;
  const int rc = bucket_has_any(found->bucket, archive_name(&cluster, "").text, &has_objects);
  if (rc || !has_objects) return rc;
  if (found->count < found->cap) found->out[found->count] = cluster;
  found->count++;
  return DW_OK;
}

int catalog_clusters(struct bucket *bucket, struct hash128 *out, size_t cap, size_t *count) {
  struct clusters found = {bucket, out, cap, 0};
  int rc = bucket_list_folders(bucket, "", see_cluster, &found);
  *count = found.count;
  return rc;
}

int catalog_other_clusters(struct bucket *bucket, const struct hash128 *own,
                           int (*visit)(void *, const struct hash128 *), void *arg) {
  struct hash128 all[CATALOG_MAX_CLUSTERS];
  size_t count = 0;
  int rc = catalog_clusters(bucket, all, CATALOG_MAX_CLUSTERS, &count);
  for (size_t i = 0; rc == DW_OK && i < count && i < CATALOG_MAX_CLUSTERS; i++)
    if (!hash128_eq(&all[i], own)) rc = visit(arg, &all[i]);
  if (rc || count <= CATALOG_MAX_CLUSTERS) return rc;
  return dw_fail(DW_UNSUPPORTED, "%s holds more than %u clusters", bucket->url, CATALOG_MAX_CLUSTERS);
}
