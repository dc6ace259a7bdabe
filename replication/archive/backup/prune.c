/* See prune.h. */
#include "replication/archive/backup/prune.h"

#include "replication/archive/bucket/write_once.h"
#include "replication/archive/log/removal.h"

struct run {
  struct bucket *bucket;
  const struct hash128 *cluster;
  bool dry_run;
  struct prune_report *report;
  size_t prefix;               /* length of the prefix that is being listed */
  struct buf sets, unfinished; /* arrays of base_set: those with chunks, and those with an "unfinished" marker */
  struct bases bases;
  struct catalog catalog;
  struct retention_plan plan;
};

static size_t count_of(const struct buf *sets) {
  return sets->len / sizeof(struct base_set);
}

static const struct base_set *set_of(const struct buf *sets, size_t i) {
  return (const struct base_set *)(const void *)sets->data + i;
}

static int take_set(void *arg, const struct bucket_entry *entry) {
  struct run *r = arg;
  struct base_set set;
  const char *rest = base_set_parse(entry->name + r->prefix, &set);
  return rest && strcmp(rest, "/") == 0 ? buf_append(&r->sets, &set, sizeof set) : DW_OK;
}

static int take_unfinished(void *arg, const struct bucket_entry *entry) {
  struct run *r = arg;
  struct base_set set;
  const char *rest = base_set_parse(entry->name + r->prefix, &set);
  return rest && !*rest ? buf_append(&r->unfinished, &set, sizeof set) : DW_OK;
}

/* The catalog treats a foreign object as a hole, so the log after it would look useless and be deleted. */
static int refuse_foreign_log(const struct catalog *c) {
  struct object_header h;
  for (size_t i = 0; i < c->fault_count; i++)
    if (c->faults[i].kind == CATALOG_FOREIGN && object_name_parse(c->faults[i].name, &h))
      return dw_fail(DW_UNSUPPORTED, "nothing was removed, because the log object %s/%s cannot be used: %s",
                     c->bucket->url, c->faults[i].name, c->faults[i].why);
  return DW_OK;
}

static int look(struct run *r, bases_say_fn *say, void *arg) {
  const struct base_name chunks = base_folder(r->cluster, "pieces"), unfinished = base_folder(r->cluster, "unfinished");
  r->prefix = strlen(chunks.text);
  int rc = bucket_list_folders(r->bucket, chunks.text, take_set, r);
  r->prefix = strlen(unfinished.text);
  if (rc == DW_OK) rc = bucket_list(r->bucket, unfinished.text, NULL, take_unfinished, r);
  if (rc == DW_OK) rc = bases_list(r->bucket, r->cluster, say, arg, &r->bases);
  if (rc == DW_OK && r->bases.unread)
    rc = dw_fail(DW_CORRUPT,
                 "nothing was removed, because %zu base backup manifests cannot be read. Repair them, or delete each "
                 "with `dabbawal archive remove-backup URL LSN-ID`",
                 r->bases.unread);
  if (rc == DW_OK) rc = catalog_load(&r->catalog, r->bucket, r->cluster, 0);
  return rc ? rc : refuse_foreign_log(&r->catalog);
}

static int remove_chunk(void *arg, const struct bucket_entry *entry) {
  struct run *r = arg;
  struct hash128 hash;
  const char *hex = entry->name + r->prefix;
  if (!archive_name_hash(&hex, '\0', &hash)) return DW_OK; /* another program put it there */
  bool deleted = true;
  const int rc = r->dry_run ? DW_OK : write_once_try_delete(r->bucket, entry->name, &deleted);
  if (deleted) r->report->base_bytes += entry->bytes;
  return rc;
}

static bool dead(const struct base_set *set, uint64_t now_ns) {
  return now_ns > set->begun_ns && now_ns - set->begun_ns > PRUNE_UNFINISHED_NS;
}

static bool set_stays(const struct run *r, const struct base_set *set, uint64_t now_ns) {
  for (size_t i = 0; i < r->bases.count; i++)
    if (r->plan.bases[i] && base_set_eq(&r->bases.all[i].set, set)) return true;
  for (size_t i = 0; i < count_of(&r->unfinished); i++)
    if (base_set_eq(set_of(&r->unfinished, i), set)) return !dead(set, now_ns);
  return false;
}

static int remove_bases(struct run *r, uint64_t now_ns) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < r->bases.count; i++) {
    bool deleted = !r->plan.bases[i];
    if (deleted && !r->dry_run) rc = write_once_try_delete(r->bucket, r->bases.all[i].name.text, &deleted);
    r->report->bases += deleted;
    r->plan.bases[i] = !deleted; /* a locked manifest keeps its chunks, whose own locks expire earlier */
  }
  for (size_t i = 0; rc == DW_OK && !r->dry_run && i < count_of(&r->unfinished); i++)
    if (dead(set_of(&r->unfinished, i), now_ns))
      rc = write_once_try_delete(r->bucket, base_unfinished_name(r->cluster, set_of(&r->unfinished, i)).text, NULL);
  for (size_t i = 0; rc == DW_OK && i < count_of(&r->sets); i++) {
    const struct base_name prefix = base_chunk_name(r->cluster, set_of(&r->sets, i), NULL);
    r->prefix = strlen(prefix.text);
    if (!set_stays(r, set_of(&r->sets, i), now_ns)) rc = bucket_list(r->bucket, prefix.text, NULL, remove_chunk, r);
  }
  return rc;
}

static uint64_t count_log(const struct catalog *c, const struct catalog_range *range, uint64_t *bytes) {
  uint64_t objects = 0;
  for (size_t i = 0; i < c->object_count; i++) {
    const struct object_header *h = &c->objects[i].h;
    if (h->from.lsn + 1 < range->first || h->to.lsn > range->last) continue;
    objects++;
    if (!c->objects[i].gone) *bytes += h->bytes;
  }
  return objects;
}

static struct wal_pos newest(const struct catalog *c) {
  return c->run_count ? c->runs[c->run_count - 1].to : (struct wal_pos){0};
}

/* Each removal reloads the catalog, but the plan does not cover log that has arrived since it was made. So the
 * object that held the newest commit at that time is kept too. */
static int remove_log(struct run *r) {
  const struct wal_pos end = newest(&r->catalog);
  int rc = !r->dry_run && r->plan.drop_count && end.lsn ? write_once_probe(r->bucket) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < r->plan.drop_count && newest(&r->catalog).epoch == end.epoch; i++) {
    struct catalog_range *range = &r->plan.drop[i];
    if (range->first >= end.lsn) break;
    if (range->last >= end.lsn) range->last = end.lsn - 1;
    uint64_t bytes = 0;
    const uint64_t objects = count_log(&r->catalog, range, &bytes);
    if (r->dry_run) {
      r->report->log_objects += objects;
      r->report->log_bytes += bytes;
    } else if (objects || (i == 0 && r->catalog.removed_count)) { /* the call also finishes an interrupted removal */
      rc = archive_remove_log(&r->catalog, range->first, range->last, &r->report->log_objects, &r->report->log_bytes);
    }
  }
  return rc;
}

/* The plan relies on this backup in place of older ones and their log, so it must be readable. */
static int check_kept_base(struct bucket *bucket, const struct base_info *base, bool replaces_another) {
  bool unreadable;
  int rc = bases_check_usable(bucket, base, &unreadable);
  if (rc == DW_OK && replaces_another) rc = bases_verify(bucket, base->name.text); /* no listing shows a flipped bit */
  if (rc != DW_CORRUPT || unreadable) return rc ? dw_fail_prefix(rc, "nothing was removed") : DW_OK;
  return dw_fail_prefix(rc,
                        "nothing was removed, because a backup that must be kept is broken. Repair that backup, or "
                        "delete it with `dabbawal archive remove-backup URL %s`",
                        strrchr(base->name.text, '/') + 1);
}

int prune_run(struct bucket *bucket, const struct hash128 *cluster, const struct retention_policy *rule,
              uint64_t now_ns, bool dry_run, bases_say_fn *say, void *arg, struct prune_report *report) {
  struct run r = {.bucket = bucket, .cluster = cluster, .dry_run = dry_run, .report = report};
  *report = (struct prune_report){0};
  bucket->locked_deletes = 0;
  int rc = look(&r, say, arg);
  if (rc == DW_OK) rc = retention_plan_make(rule, now_ns, &r.catalog, &r.bases, &r.plan);
  size_t after_removed = SIZE_MAX; /* the kept backup that follows the newest one to be removed */
  for (size_t i = 0; rc == DW_OK && !dry_run && i + 1 < r.bases.count; i++)
    if (!r.plan.bases[i] && r.plan.bases[i + 1]) after_removed = i + 1;
  for (size_t i = 0; rc == DW_OK && i < r.bases.count; i++)
    if (r.plan.bases[i]) rc = check_kept_base(bucket, &r.bases.all[i], i == after_removed);
  if (rc == DW_OK) rc = remove_bases(&r, now_ns);
  if (rc == DW_OK) rc = remove_log(&r);
  report->locked = bucket->locked_deletes;
  retention_plan_free(&r.plan);
  catalog_free(&r.catalog);
  bases_free(&r.bases);
  buf_free(&r.sets);
  buf_free(&r.unfinished);
  return rc;
}
