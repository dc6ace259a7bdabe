/* See verify.h.
 *
 * If a listed object no longer exists, it has been merged or removed, and the findings so far may be out of date.
 * The log is
 * then checked again. Objects that were already found intact are not read a second time. */
#include "replication/archive/backup/verify.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/backup/restore_range.h"
#include "replication/archive/log/chain.h"
#include "replication/archive/log/loss_record.h"
#include "replication/archive/log/unreadable.h"
#include "replication/util/text.h"
#include "wal/base/rfc3339.h"

#define ROUNDS 8

struct verifier {
  struct bucket *bucket;
  const struct verify_options *options;
  struct verify_report *report;
  struct catalog catalog;
  struct bases bases; /* only the complete ones */
  struct buf sound;   /* sorted array of object_header: found intact in earlier rounds */
  struct buf scratch;
  uint64_t done_bytes, total_bytes;
  int rc; /* the error from recording a problem */
};

__attribute__((format(printf, 2, 3))) static void problem(struct verifier *v, const char *format, ...) {
  char line[1200];
  va_list arguments;
  if (v->report->problems++ >= VERIFY_PROBLEMS_NAMED || v->rc) return;
  va_start(arguments, format);
  vsnprintf(line, sizeof line, format, arguments);
  va_end(arguments);
  text_printable(line);
  const size_t n = strlen(line);
  line[n] = '\n';
  v->rc = buf_append(&v->report->lines, line, n + 1);
}

static int progress(struct verifier *v, uint64_t bytes) {
  const struct verify_options *o = v->options;
  v->done_bytes += bytes;
  if (v->total_bytes < v->done_bytes) v->total_bytes = v->done_bytes;
  if (!o->progress || !o->progress(o->arg, v->done_bytes, v->total_bytes, UINT64_MAX)) return DW_OK;
  return dw_fail(DW_CLOSED, "the verification of %s was interrupted", v->bucket->url);
}

static bool judged(const struct verifier *v, dw_lsn last) {
  return last >= v->options->from_lsn;
}

/* ---- unknown names ---- */

static int see_folder(void *arg, const struct bucket_entry *entry) {
  static const char *const ours[] = {"log/",    "index/",      "removed/", "base/",
                                     "pieces/", "unfinished/", "keys/",    "erasures/"};
  struct verifier *v = arg;
  for (size_t i = 0; i < sizeof ours / sizeof *ours; i++)
    if (strcmp(strchr(entry->name, '/') + 1, ours[i]) == 0) return DW_OK;
  problem(v, "foreign: %s/%s: the name is not part of the archive layout that this release knows", v->bucket->url,
          entry->name);
  return DW_OK;
}

static int check_loss_record(struct verifier *v, const struct hash128 *cluster) {
  char what[LOSS_TEXT_BYTES];
  const int rc = loss_record_read(v->bucket, cluster, what);
  if (rc == DW_OK && what[0])
    problem(v, "lost: %s. Find out what deletes objects, then delete %s/%s to acknowledge the loss", what,
            v->bucket->url, loss_record_name(cluster).text);
  return rc;
}

/* ---- base backups ---- */

static void damaged_manifest(void *arg, const char *sentence) {
  problem(arg, "damaged: %s", sentence);
}

static void unreadable_manifest(void *arg, const char *sentence) {
  problem(arg, "unreadable: %s", sentence);
}

/* Returns DW_CORRUPT if it has reported damaged chunks. */
static int read_chunks(struct verifier *v, const struct base_info *info) {
  struct base b = {0};
  bool damaged = false;
  int rc = bases_read(v->bucket, info->name.text, &b);
  for (struct base_chunk p = {0}; rc == DW_OK && base_next_chunk(&b, &p);) {
    const struct base_name name = base_chunk_name(&b.cluster, &b.set, &b.hashes[p.number]);
    rc = bucket_get_range(v->bucket, name.text, 0, p.bytes, &v->scratch);
    if (unreadable_explain(v->bucket, rc)) {
      problem(v, "unreadable: %s/%s, of the base backup of LSN %" PRIu64 ": %s", v->bucket->url, name.text,
              info->pos.lsn, dw_error_keep().text);
      rc = DW_CORRUPT;
    }
    if (rc) break;
    const struct hash128 found = hash128(v->scratch.data, v->scratch.len);
    if (!hash128_eq(&found, &b.hashes[p.number])) {
      problem(v,
              "damaged: %s/%s: the chunk does not match the hash in its name; it belongs to the base backup of LSN "
              "%" PRIu64,
              v->bucket->url, name.text, info->pos.lsn);
      damaged = true;
    }
    rc = progress(v, p.bytes);
  }
  base_free(&b);
  return rc || !damaged ? rc : DW_CORRUPT;
}

/* If a chunk disappears during the read and the manifest is gone too, the backup was removed, which is not a
 * problem. */
static int check_base(struct verifier *v, const struct base_info *b) {
  bool unreadable;
  int rc = bases_check_usable(v->bucket, b, &unreadable);
  if (rc == DW_OK && v->options->all_bytes && judged(v, b->pos.lsn)) {
    rc = read_chunks(v, b);
    if (rc != DW_NOT_FOUND) return rc;
    rc = bases_check_readable(v->bucket, b, 0, &unreadable);
  }
  if (rc == DW_CORRUPT && judged(v, b->pos.lsn))
    problem(v, "%s: %s", unreadable ? "unreadable" : "missing", dw_error_keep().text);
  return rc;
}

static int check_bases(struct verifier *v, const struct hash128 *cluster) {
  size_t whole = 0;
  int rc = bases_list_by_cause(v->bucket, cluster, damaged_manifest, unreadable_manifest, v, &v->bases);
  for (size_t i = 0; i < v->bases.count; i++)
    v->total_bytes += judged(v, v->bases.all[i].pos.lsn) ? v->bases.all[i].bytes : 0;
  for (size_t i = 0; rc == DW_OK && i < v->bases.count; i++) {
    rc = check_base(v, &v->bases.all[i]);
    if (rc == DW_OK) {
      v->report->base_bytes += v->bases.all[i].bytes;
      v->bases.all[whole++] = v->bases.all[i];
    }
    if (rc == DW_CORRUPT || rc == DW_NOT_FOUND) rc = DW_OK;
  }
  v->report->bases = v->bases.count = whole;
  return rc;
}

/* ---- the log ---- */

static int by_name(const void *a, const void *b) {
  return object_compare(a, b);
}

static bool to_be_read(const struct verifier *v, const struct catalog_object *o, size_t sound) {
  return o->usable && judged(v, o->h.to.lsn) && !(sound && bsearch(&o->h, v->sound.data, sound, sizeof o->h, by_name));
}

static int read_objects(struct verifier *v) {
  struct catalog *c = &v->catalog;
  const size_t sound = v->sound.len / sizeof(struct object_header);
  bool gone = false;
  int rc = DW_OK;
  if (sound) qsort(v->sound.data, sound, sizeof(struct object_header), by_name);
  for (size_t i = 0; i < c->object_count; i++)
    v->total_bytes += to_be_read(v, &c->objects[i], sound) ? c->objects[i].h.bytes : 0;
  for (size_t i = 0; rc == DW_OK && i < c->object_count; i++) {
    const struct catalog_object *o = &c->objects[i];
    if (!to_be_read(v, o, sound)) continue;
    rc = catalog_get(c, i, &v->scratch);
    gone |= rc == DW_NOT_FOUND;
    if (rc == DW_OK) rc = buf_append(&v->sound, &o->h, sizeof o->h);
    if (rc == DW_OK || rc == DW_NOT_FOUND || !o->usable) rc = progress(v, o->h.bytes);
  }
  return rc || !gone ? rc : DW_NOT_FOUND;
}

/* Stops at the first unreadable object: years of cold log should cost one request and one line. */
static int probe_cold_objects(struct verifier *v) {
  struct catalog *c = &v->catalog;
  size_t probes = UNREADABLE_PROBE_ALL;
  uint64_t more = 0;
  dw_lsn last = 0;
  bool found = false;
  for (size_t i = 0; i < c->object_count; i++) {
    const struct catalog_object *o = &c->objects[i];
    if (!o->cold || !o->usable || !judged(v, o->h.to.lsn)) continue;
    const int rc = found ? DW_OK : catalog_probe(c, i, &probes);
    if (rc) return rc;
    more += found;
    found |= !o->usable;
    if (o->h.to.lsn > last) last = o->h.to.lsn;
  }
  if (more)
    problem(v, "unreadable: %" PRIu64 " more log objects, up to LSN %" PRIu64 ", are listed in a cold storage class",
            more, last);
  return DW_OK;
}

/* Reports the hole that follows *pos, and moves *pos to where usable objects continue. */
static void pass_hole(struct verifier *v, const struct catalog_run *run, struct wal_pos *pos) {
  const struct catalog_object *objects = v->catalog.objects;
  size_t low = run->first, high = run->end;
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    if (objects[middle].h.from.lsn <= pos->lsn)
      low = middle + 1;
    else
      high = middle;
  }
  while (low < run->end && !objects[low].usable) low++;
  const struct wal_pos next = low < run->end ? objects[low].h.from : run->to;
  if (judged(v, next.lsn))
    problem(v, "hole: LSN %" PRIu64 " to %" PRIu64 " of epoch %" PRIu64 " are not in any readable log object",
            pos->lsn + 1, next.lsn, run->to.epoch);
  *pos = next;
}

/* Finds the position that must precede a run: the start of the cluster, or the commit in its parent run. */
static int boundary_before(struct verifier *v, const struct catalog_run *run, struct wal_pos *pos) {
  struct catalog *c = &v->catalog;
  *pos = run->from.lsn ? run->from : wal_genesis(&c->cluster);
  for (size_t i; run->from.lsn && (i = catalog_find(c, run->from.epoch, run->from.lsn)) != CATALOG_NONE;) {
    const int rc = chain_end_inside(c, i, run->from.lsn, pos, &v->scratch);
    if (rc == DW_OK) break;
    *pos = run->from;
    if (c->objects[i].usable) return rc;
  }
  return DW_OK;
}

static int walk_run(struct verifier *v, const struct catalog_run *run) {
  struct catalog *c = &v->catalog;
  struct wal_pos pos;
  int rc = boundary_before(v, run, &pos);
  if (rc == DW_DIVERGED && judged(v, pos.lsn)) problem(v, "foreign: %s", dw_error_keep().text);
  for (size_t i = 0; (rc == DW_OK || rc == DW_DIVERGED || rc == DW_CORRUPT) && pos.lsn < run->to.lsn;) {
    rc = chain_continues(c, run->to.epoch, &pos, &i, &v->scratch);
    if (rc == DW_DIVERGED && judged(v, pos.lsn)) problem(v, "foreign: %s", dw_error_keep().text);
    if (rc == DW_CORRUPT)
      pass_hole(v, run, &pos);
    else if (rc == DW_OK || rc == DW_DIVERGED)
      pos = c->objects[i].h.to;
  }
  return rc == DW_DIVERGED || rc == DW_CORRUPT ? DW_OK : rc;
}

static void name_gaps(struct verifier *v) {
  const struct catalog *c = &v->catalog;
  for (const struct catalog_gap *g = c->gaps; g < c->gaps + c->gap_count; g++)
    if (!g->removed && judged(v, g->last))
      problem(v, "hole: LSN %" PRIu64 " to %" PRIu64 " are not archived, between %s and %s", g->after + 1, g->last,
              rfc3339_format(g->after_ns).text, rfc3339_format(g->before_ns).text);
}

static void name_faults(struct verifier *v) {
  const struct catalog *c = &v->catalog;
  struct object_header named;
  for (const struct catalog_fault *f = c->faults; f < c->faults + c->fault_count; f++)
    if (!object_name_parse(f->name, &named) || judged(v, named.to.lsn))
      problem(v, "%s: %s/%s: %s", catalog_fault_word(f), v->bucket->url, f->name, f->why);
  v->report->problems += c->faults_unnamed;
}

/* Sets *leads if the log leads from `pos` to the newest commit, or if `pos` is newer than that commit. */
static int check_base_continues(struct verifier *v, const struct wal_pos *pos, const char *name, bool *leads) {
  struct catalog *c = &v->catalog;
  const struct wal_pos *end = &c->runs[c->run_count - 1].to;
  struct restore_range restore_range;
  size_t i;
  int rc = name && judged(v, pos->lsn) ? chain_continues(c, pos->epoch, pos, &i, &v->scratch) : DW_OK;
  if (rc == DW_DIVERGED)
    problem(
        v,
        "foreign: %s/%s: this base backup is from a different timeline than the archived log (the chain hashes differ)",
        v->bucket->url, name);
  if (rc && rc != DW_CORRUPT) return rc == DW_DIVERGED ? DW_OK : rc;
  if (*leads) return DW_OK;
  rc = restore_range_readable(c, pos, UINT64_MAX, UNREADABLE_PROBE_ALL, &restore_range);
  *leads = rc == DW_OK &&
           !restore_range_before(&restore_range, &(struct restore_range){.epoch = end->epoch, .lsn = end->lsn});
  return rc;
}

static int check_restorable(struct verifier *v) {
  const struct catalog *c = &v->catalog;
  const struct wal_pos genesis = wal_genesis(&c->cluster);
  bool leads = false;
  int rc = DW_OK;
  for (size_t i = v->bases.count; rc == DW_OK && i-- > 0;)
    rc = check_base_continues(v, &v->bases.all[i].pos, v->bases.all[i].name.text, &leads);
  if (rc == DW_OK) rc = check_base_continues(v, &genesis, NULL, &leads);
  if (rc == DW_OK && !leads)
    problem(v,
            "no base: the newest commit, LSN %" PRIu64
            ", cannot be restored, because no complete base backup has log that leads to it. Run `dabbawal backup`",
            c->runs[c->run_count - 1].to.lsn);
  return rc;
}

static int check_log(struct verifier *v, const struct hash128 *cluster) {
  struct catalog *c = &v->catalog;
  int rc = catalog_load(c, v->bucket, cluster, 0);
  if (rc == DW_OK) rc = v->options->all_bytes ? read_objects(v) : probe_cold_objects(v);
  for (size_t i = 0; rc == DW_OK && i < c->run_count; i++)
    if (judged(v, c->runs[i].to.lsn)) rc = walk_run(v, &c->runs[i]);
  if (rc) return rc;
  name_gaps(v);
  if (c->run_count)
    rc = check_restorable(v);
  else if (!v->bases.count)
    problem(v, "no base: the archive has neither log nor a complete base backup, so nothing can be restored");
  name_faults(v);
  return rc;
}

static void sum_up(const struct catalog *c, struct verify_report *r) {
  for (size_t i = 0; i < c->object_count; i++)
    if (c->objects[i].usable) r->objects++, r->bytes += c->objects[i].h.bytes;
  r->removed_ranges = c->removed_count;
  if (!c->run_count) return;
  r->first_lsn = c->runs[0].from.lsn + 1, r->first_ns = c->runs[0].first_ns;
  r->last_lsn = c->runs[c->run_count - 1].to.lsn, r->last_ns = c->runs[c->run_count - 1].last_ns;
}

int verify_cluster(struct bucket *bucket, const struct hash128 *cluster, const struct verify_options *options,
                   struct verify_report *report) {
  struct verifier v = {.bucket = bucket, .options = options, .report = report};
  *report = (struct verify_report){0};
  int rc = bucket_list_folders(bucket, archive_name(cluster, "").text, see_folder, &v);
  if (rc == DW_OK) rc = check_loss_record(&v, cluster);
  if (rc == DW_OK) rc = check_bases(&v, cluster);
  const size_t said = report->lines.len;
  const uint64_t problems = report->problems;
  if (rc == DW_OK) rc = check_log(&v, cluster);
  for (int round = 1; rc == DW_NOT_FOUND; round++) {
    report->lines.len = said, report->problems = problems;
    rc = round < ROUNDS ? check_log(&v, cluster)
                        : dw_fail(DW_STALE, "the archive %s changed %d times during the verification; try again",
                                  bucket->url, ROUNDS);
  }
  if (rc == DW_OK) sum_up(&v.catalog, report);
  catalog_free(&v.catalog);
  bases_free(&v.bases);
  buf_free(&v.sound);
  buf_free(&v.scratch);
  return rc ? rc : v.rc;
}
