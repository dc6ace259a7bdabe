/* See remove.h. */
#include "replication/archive/backup/remove.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/backup/restore_range.h"
#include "replication/archive/bucket/write_once.h"
#include "replication/archive/log/loss_record.h"
#include "wal/base/rfc3339.h"

#define MAX_CLUSTERS 256u

/* ---- is a backup intact? ---------------------------------------------------------------------- */

/* Reads the whole backup, because a listing does not show a flipped bit. An error proves neither answer. */
static int check_intact(struct bucket *bucket, const char *manifest, const struct archive_remove_options *o,
                        bool *intact) {
  char line[700];
  snprintf(line, sizeof line, "checking the base backup %s", manifest);
  o->say(o->arg, line);
  const int rc = bases_verify(bucket, manifest);
  *intact = rc == DW_OK;
  if (rc != DW_CORRUPT && rc != DW_NOT_FOUND) return rc;
  snprintf(line, sizeof line, "the base backup is broken: %s", dw_error_keep().text);
  o->say(o->arg, line);
  return DW_OK;
}

/* ---- deleting --------------------------------------------------------------------------------- */

struct sweep {
  struct bucket *bucket;
  bool dry_run;
  uint64_t *objects, *bytes; /* either may be NULL */
};

static int sweep_object(void *arg, const struct bucket_entry *entry) {
  const struct sweep *s = arg;
  bool deleted = true;
  if (!bucket_name_valid(entry->name)) return DW_OK; /* another program put it there */
  const int rc = s->dry_run ? DW_OK : write_once_try_delete(s->bucket, entry->name, &deleted);
  if (deleted && s->objects) ++*s->objects;
  if (deleted && s->bytes) *s->bytes += entry->bytes;
  return rc;
}

static int sweep(struct sweep s, const char *prefix) {
  return bucket_list(s.bucket, prefix, NULL, sweep_object, &s);
}

/* ---- one backup ------------------------------------------------------------------------------- */

struct search {
  const char *wanted;
  const struct archive_remove_options *options;
  struct base_name found;
  size_t count;
};

/* Compares only the name, so that an unreadable manifest can be selected too. */
static int match_manifest(void *arg, const struct bucket_entry *entry) {
  struct search *s = arg;
  if (!bucket_name_valid(entry->name) || strlen(entry->name) >= sizeof s->found.text) return DW_OK;
  const char *name = strrchr(entry->name, '/') + 1, *lsn = name + strspn(name, "0");
  const char *wanted = s->wanted + strspn(s->wanted, "0");
  const size_t n = strlen(wanted);
  if (!s->wanted[0] || strncmp(lsn, wanted, n) != 0 || (lsn[n] && lsn[n] != '-')) return DW_OK;
  if (s->count == 1) s->options->say(s->options->arg, strrchr(s->found.text, '/') + 1);
  if (s->count++) s->options->say(s->options->arg, name);
  snprintf(s->found.text, sizeof s->found.text, "%s", entry->name);
  return DW_OK;
}

static const struct base_info *find_base(const struct bases *bases, const char *manifest) {
  for (size_t i = 0; i < bases->count; i++)
    if (strcmp(bases->all[i].name.text, manifest) == 0) return &bases->all[i];
  return NULL;
}

/* Another intact backup must lead at least as far as this one. If the manifest is unreadable, its name gives the LSN.
 */
static int require_replacement(struct bucket *bucket, const struct hash128 *cluster, const struct bases *bases,
                               const char *manifest, const struct archive_remove_options *o) {
  const struct base_info *target = find_base(bases, manifest);
  struct restore_range needed = {.lsn = strtoull(strrchr(manifest, '/') + 1, NULL, 10)}, other;
  struct catalog c = {0};
  bool found = false;
  int rc = catalog_load(&c, bucket, cluster, 0);
  if (rc == DW_OK && target) rc = restore_range_from(&c, &target->pos, UINT64_MAX, &needed);
  for (size_t i = bases->count; rc == DW_OK && !found && i-- > 0;) {
    if (&bases->all[i] == target || (rc = restore_range_from(&c, &bases->all[i].pos, UINT64_MAX, &other))) continue;
    if (target ? !restore_range_before(&other, &needed) : other.lsn >= needed.lsn)
      rc = check_intact(bucket, bases->all[i].name.text, o, &found);
  }
  catalog_free(&c);
  if (rc || found) return rc;
  return dw_fail(DW_INVALID,
                 "nothing was removed: no other intact base backup restores LSN %llu or later. Make one first with "
                 "`dabbawal backup --max-replay 0`, or add --allow-last",
                 (unsigned long long)needed.lsn);
}

/* Chunks stay while another manifest may need them; --keep removes them once none does. */
static int delete_backup(struct bucket *bucket, const struct hash128 *cluster, const struct bases *bases,
                         const char *manifest, bool dry_run, struct prune_report *report) {
  const struct base_info *target = find_base(bases, manifest);
  int rc = dry_run ? DW_OK : bucket_delete(bucket, manifest);
  if (rc == DW_LOCKED)
    dw_fail_prefix(rc, "nothing was removed: the bucket has locked this backup; retry after the lock expires");
  if (rc) return rc;
  report->bases = 1;
  if (!target) return DW_OK;
  /* Without this marker no later backup resumes the set and reuses a damaged chunk. */
  if (!dry_run) rc = write_once_try_delete(bucket, base_unfinished_name(cluster, &target->set).text, NULL);
  bool shared = bases->unread > 0;
  for (size_t i = 0; i < bases->count; i++)
    shared |= &bases->all[i] != target && base_set_eq(&bases->all[i].set, &target->set);
  if (rc || shared) return rc;
  return sweep((struct sweep){bucket, dry_run, NULL, &report->base_bytes},
               base_chunk_name(cluster, &target->set, NULL).text);
}

int archive_remove_backup(struct bucket *bucket, const struct hash128 *cluster, const char *backup,
                          const struct archive_remove_options *o, struct prune_report *report) {
  struct search search = {.wanted = strrchr(backup, '/') ? strrchr(backup, '/') + 1 : backup, .options = o};
  struct bases bases = {0};
  bool intact = false;
  *report = (struct prune_report){0};
  bucket->locked_deletes = 0;
  int rc = bucket_list(bucket, base_folder(cluster, "base").text, NULL, match_manifest, &search);
  if (rc) return rc;
  if (search.count == 0)
    return dw_fail(DW_NOT_FOUND, "%s has no base backup '%.80s'; `dabbawal backups` lists their LSNs", bucket->url,
                   backup);
  if (search.count > 1)
    return dw_fail(DW_INVALID, "%zu base backups have that LSN; give one of the names above instead", search.count);
  const char *manifest = search.found.text;
  if (!o->allow_intact && (rc = check_intact(bucket, manifest, o, &intact)))
    return dw_fail_prefix(
        rc, "nothing was removed: the backup could not be checked for damage (--allow-intact skips the check)");
  if (intact)
    return dw_fail(DW_INVALID,
                   "nothing was removed: this base backup is intact. To remove it anyway, add --allow-intact");
  rc = bases_list(bucket, cluster, NULL, NULL, &bases);
  if (rc == DW_OK && !o->allow_last) rc = require_replacement(bucket, cluster, &bases, manifest, o);
  if (rc == DW_OK) rc = delete_backup(bucket, cluster, &bases, manifest, o->dry_run, report);
  report->locked = bucket->locked_deletes;
  bases_free(&bases);
  return rc;
}

/* ---- a cluster -------------------------------------------------------------------------------- */

struct activity {
  uint64_t last_ns; /* the newest commit or start of a backup */
  bool unreadable;  /* some objects do not reveal their time */
  struct bases bases;
};

static int see_unfinished(void *arg, const struct bucket_entry *entry) {
  struct activity *a = arg;
  struct base_set set;
  if (base_set_parse(strrchr(entry->name, '/') + 1, &set) && set.begun_ns > a->last_ns) a->last_ns = set.begun_ns;
  return DW_OK;
}

/* The caller frees a->bases whatever is returned. */
static int load_activity(struct bucket *bucket, const struct hash128 *cluster, struct activity *a) {
  struct catalog c = {0};
  struct object_header header;
  *a = (struct activity){0};
  int rc = bucket_list(bucket, base_folder(cluster, "unfinished").text, NULL, see_unfinished, a);
  if (rc == DW_OK) rc = bases_list(bucket, cluster, NULL, NULL, &a->bases);
  if (rc == DW_OK) rc = catalog_load(&c, bucket, cluster, CATALOG_RECENT);
  for (size_t i = 0; i < a->bases.count; i++)
    if (a->bases.all[i].set.begun_ns > a->last_ns) a->last_ns = a->bases.all[i].set.begun_ns;
  for (size_t i = 0; i < c.run_count; i++)
    if (c.runs[i].last_ns > a->last_ns) a->last_ns = c.runs[i].last_ns;
  a->unreadable = a->bases.unread > 0;
  for (size_t i = 0; i < c.fault_count; i++)
    a->unreadable |= c.faults[i].kind != CATALOG_MISSING && object_name_parse(c.faults[i].name, &header);
  catalog_free(&c);
  return rc;
}

static int require_quiet(const struct activity *a, uint64_t now_ns) {
  if (a->unreadable)
    return dw_fail(DW_INVALID, "nothing was removed: some objects of this cluster cannot be read, so it may still be "
                               "live. If all its nodes are stopped for good, add --allow-live");
  if (a->last_ns < now_ns && now_ns - a->last_ns >= REMOVE_QUIET_DAYS * ARCHIVE_DAY_NS) return DW_OK;
  return dw_fail(DW_INVALID,
                 "nothing was removed: this cluster was active at %s, less than %u days ago, so it may still be live. "
                 "If all its nodes are stopped for good, add --allow-live",
                 rfc3339_format(a->last_ns).text, REMOVE_QUIET_DAYS);
}

/* Requiring later activity catches an operator who has swapped the old and the new cluster's id. */
static int require_successor(struct bucket *bucket, const struct hash128 *cluster, uint64_t last_ns,
                             const struct archive_remove_options *o) {
  struct hash128 all[MAX_CLUSTERS];
  size_t count = 0;
  bool found = false;
  int rc = catalog_clusters(bucket, all, MAX_CLUSTERS, &count);
  for (size_t i = 0; rc == DW_OK && !found && i < count && i < MAX_CLUSTERS; i++) {
    struct activity other;
    if (hash128_eq(&all[i], cluster)) continue;
    rc = load_activity(bucket, &all[i], &other);
    for (size_t k = other.bases.count; rc == DW_OK && !found && other.last_ns > last_ns && k-- > 0;)
      rc = check_intact(bucket, other.bases.all[k].name.text, o, &found);
    bases_free(&other.bases);
  }
  if (rc || found) return rc;
  return dw_fail(DW_INVALID, "nothing was removed: no more recently active cluster has an intact base backup in this "
                             "archive. Check the id and back up the new cluster first, or add --allow-last");
}

static int check_retirement(struct bucket *bucket, const struct hash128 *cluster, uint64_t now_ns,
                            const struct archive_remove_options *o) {
  struct activity a;
  if (o->allow_live && o->allow_last) return DW_OK;
  int rc = load_activity(bucket, cluster, &a);
  if (rc == DW_OK && !o->allow_live) rc = require_quiet(&a, now_ns);
  if (rc == DW_OK && !o->allow_last) rc = require_successor(bucket, cluster, a.last_ns, o);
  bases_free(&a.bases);
  return rc;
}

int archive_remove_cluster(struct bucket *bucket, const struct hash128 *cluster, uint64_t now_ns,
                           const struct archive_remove_options *o, struct prune_report *report) {
  const struct {
    const char *folder;
    uint64_t *objects, *bytes;
  } steps[] = {{"base", &report->bases, NULL},
               {"unfinished", NULL, NULL},
               {"pieces", NULL, &report->base_bytes},
               {"index", NULL, NULL},
               {"log", &report->log_objects, &report->log_bytes},
               {"removed", NULL, NULL},
               {"erasures", NULL, NULL},
               {"keys", NULL, NULL}};
  *report = (struct prune_report){0};
  bucket->locked_deletes = 0;
  int rc = check_retirement(bucket, cluster, now_ns, o);
  for (size_t i = 0; rc == DW_OK && !report->locked && i < sizeof steps / sizeof *steps; i++) {
    rc = sweep((struct sweep){bucket, o->dry_run, steps[i].objects, steps[i].bytes},
               base_folder(cluster, steps[i].folder).text);
    report->locked = bucket->locked_deletes;
  }
  if (rc || report->locked) return rc;
  return sweep((struct sweep){bucket, o->dry_run, NULL, NULL}, loss_record_name(cluster).text);
}
