/* See restore.h. */
#include "engine/prepared/record.h"
#include "replication/archive/backup/restore.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/encryption/encryption.h"
#include "engine/core/engine.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/later_writes.h"
#include "engine/format/features.h"
#include "engine/lifecycle/identity.h"
#include "engine/restore/restore_dir.h"
#include "engine/read/store_checksum.h"
#include "replication/archive/backup/restore_nearest.h"
#include "replication/archive/backup/restore_others.h"
#include "replication/archive/backup/restore_range.h"
#include "replication/archive/log/archive_erasures.h"
#include "replication/archive/log/archive_keys.h"
#include "replication/archive/log/reading/reader.h"
#include "replication/archive/log/unreadable.h"
#include "wal/base/minmax.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"

#define TELL_NS (100 * NS_PER_MS)
#define TELL_BLOCKS 1024u

typedef unsigned long long ull;

struct run {
  struct env *env;
  struct bucket *bucket;
  const struct restore_options *opt;
  struct restore_report *report;
  struct catalog catalog;
  struct bases bases;
  struct restore_plan plan;
  struct restore_dir *restore_dir;
  struct key_ring *keys; /* NULL in a dry run */
  size_t faults_said;
  bool base_bad; /* the base backup caused the error, so another one may work */
  bool resumed;  /* this run continues with the store of an earlier attempt instead of the base backup */
  uint64_t began_ns, told_ns, done;
  uint64_t reused; /* the bytes of `done` that an earlier attempt fetched */
};

__attribute__((format(printf, 2, 3))) static void say(const struct run *r, const char *fmt, ...) {
  char line[1200];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  if (r->opt->say) r->opt->say(r->opt->arg, line);
}

static void say_faults(struct run *r) {
  for (; r->faults_said < r->catalog.fault_count; r->faults_said++) {
    const struct catalog_fault *f = &r->catalog.faults[r->faults_said];
    say(r, "%s: %s/%s: %s", catalog_fault_word(f), r->bucket->url, f->name, f->why);
  }
}

static void print_timelines(const struct run *r) {
  const struct timeline *h = &r->plan.timeline;
  for (const struct timeline_choice *c = h->choices; c && c < h->choices + h->choice_count; c++)
    say(r, "--epoch %llu stops at LSN %llu (%s)%s", (ull)c->epoch, (ull)c->lsn, rfc3339_format(c->ns).text,
        c == h->choices ? "; this is the newest epoch, the one that the cluster continues with" : "");
  for (const struct timeline_span *s = h->left; s && s < h->left + h->left_count; s++)
    say(r, "not restored: LSN %llu to %llu of epoch %llu are on another timeline; --epoch %llu restores them",
        (ull)s->from.lsn + 1, (ull)s->last, (ull)s->epoch, (ull)s->epoch);
}

/* A frozen period always begins a restored cluster's log, so the first commit has the frozen time. */
static void say_frozen_time(const struct run *r) {
  const struct catalog_run *first = r->catalog.run_count ? r->catalog.runs : NULL;
  const struct restore_plan *p = &r->plan;
  if (r->opt->target.kind != TIMELINE_TO_TIME || !first || first->first_ns != p->stop_ns ||
      p->stop_lsn <= first->from.lsn + 1)
    return;
  say(r,
      "warning: LSN %llu to %llu all have the time %s, as after a restore until `dabbawal go-on`. They are all "
      "restored, although some may be later than --to-time. To stop among them, give --to-lsn instead",
      (ull)first->from.lsn + 1, (ull)p->stop_lsn, rfc3339_format(p->stop_ns).text);
}

static int goes_on(void *arg) {
  struct run *r = arg;
  const uint64_t now = env_mono_ns(r->env), all = r->report->base.bytes + r->report->log_bytes;
  if (r->opt->progress && now - r->told_ns >= TELL_NS) {
    const uint64_t done = r->done < all ? r->done : all;
    const uint64_t left_ms =
        done > r->reused
            ? (uint64_t)((double)(all - done) / (double)(done - r->reused) * (double)(now - r->began_ns) / NS_PER_MS)
            : UINT64_MAX;
    r->told_ns = now;
    if (r->opt->progress(r->opt->arg, done, all, left_ms)) return dw_fail(DW_CLOSED, "the restore was interrupted");
  }
  return bucket_check_cancelled(r->bucket);
}

/* Whether the error is about the data. Otherwise the cause is outside, such as an outage or Ctrl-C. */
static bool is_bad_data(int rc) {
  return rc == DW_CORRUPT || rc == DW_DIVERGED || rc == DW_NOT_FOUND || rc == DW_UNSUPPORTED;
}

/* ---- the base backup ---- */

static int fetch_chunk(struct run *r, const struct base *b, const struct base_chunk *p, struct buf *bytes) {
  const struct base_name name = base_chunk_name(&b->cluster, &b->set, &b->hashes[p->number]);
  int rc = goes_on(r);
  if (rc == DW_OK) rc = bucket_get(r->bucket, name.text, p->bytes, bytes);
  r->base_bad = unreadable_explain(r->bucket, rc);
  if (r->base_bad) return dw_fail_prefix(DW_CORRUPT, "%s/%s is unreadable", r->bucket->url, name.text);
  if (rc && rc != DW_NOT_FOUND && rc != DW_CORRUPT) return rc;
  const struct hash128 got = hash128(bytes->data, bytes->len);
  r->done += p->bytes;
  r->base_bad = rc || bytes->len != p->bytes || !hash128_eq(&got, &b->hashes[p->number]);
  if (!r->base_bad) return DW_OK;
  return dw_fail(DW_CORRUPT, "%s/%s is %s: it is a chunk of file %s in the base backup of LSN %llu", r->bucket->url,
                 name.text, rc == DW_NOT_FOUND ? "missing" : "damaged", b->copy.files[p->file].name,
                 (ull)b->copy.pos.lsn);
}

/* Whether an earlier attempt has written this chunk. A chunk that cannot be read from disk is downloaded again. */
static bool has_chunk(struct run *r, struct env_file *f, const struct base *b, const struct base_chunk *p,
                      struct buf *bytes) {
  size_t n = 0;
  bytes->len = 0;
  if (buf_reserve(bytes, p->bytes) || r->env->ops->pread(f, p->offset, bytes->data, p->bytes, &n) || n != p->bytes)
    return false;
  const struct hash128 got = hash128(bytes->data, n);
  return hash128_eq(&got, &b->hashes[p->number]);
}

/* On entry *p is the chunk before the file's first one. On return it is the file's last chunk. */
static int fetch_file(struct run *r, const struct base *b, uint32_t file, struct base_chunk *p, struct buf *bytes) {
  struct env_file *f = NULL;
  char *path = path_join(restore_dir_store(r->restore_dir), b->copy.files[file].name);
  int rc = path ? r->env->ops->open(r->env, path, ENV_CREATE, &f) : DW_NO_MEMORY;
  free(path);
  if (rc) return rc;
  for (uint64_t n = base_chunks_of(b->copy.files[file].bytes); rc == DW_OK && n; n--) {
    base_next_chunk(b, p);
    if (has_chunk(r, f, b, p, bytes)) {
      r->done += p->bytes, r->reused += p->bytes;
      rc = goes_on(r);
    } else if ((rc = fetch_chunk(r, b, p, bytes)) == DW_OK) {
      rc = env_pwrite(r->env, f, p->offset, bytes->data, bytes->len);
    }
  }
  if (rc == DW_OK) rc = r->env->ops->truncate(f, b->copy.files[file].bytes);
  if (rc == DW_OK) rc = r->env->ops->fdatasync(f);
  r->env->ops->close(f);
  return rc;
}

static int prove_base(struct run *r, const struct base *b) {
  struct store_checksum sum;
  char found[33], noted[33];
  const int rc = store_checksum_of(r->env, restore_dir_store(r->restore_dir), goes_on, r, &sum);
  if (rc || (sum.records == b->records && hash128_eq(&sum.hash, &b->checksum))) return rc;
  hash128_hex(&sum.hash, found);
  hash128_hex(&b->checksum, noted);
  return dw_fail(
      DW_CORRUPT,
      "%s/%s: the restored data has %llu records with checksum %s, but the manifest says %llu records with checksum %s",
      r->bucket->url, r->plan.base->name.text, (ull)sum.records, found, (ull)b->records, noted);
}

/* `base` may be NULL. */
static bool is_file_of(const void *base, const char *name) {
  const struct base *b = base;
  for (uint32_t i = 0; b && i < b->copy.count; i++)
    if (strcmp(b->copy.files[i].name, name) == 0) return true;
  return false;
}

static int merge_keys(void *keys, const void *wrapped, size_t n) {
  return key_ring_merge(keys, wrapped, n);
}

static int fetch_base(struct run *r) {
  struct base b = {0};
  struct base_chunk chunk = {0};
  struct buf bytes = {0};
  int rc = bases_read(r->bucket, r->plan.base->name.text, &b);
  r->base_bad = rc == DW_NOT_FOUND || rc == DW_CORRUPT;
  if (rc == DW_OK && b.copy.format > ENGINE_READS)
    rc = dw_fail(DW_UNSUPPORTED, "%s/%s has data format %u, but this release reads only up to format %u",
                 r->bucket->url, r->plan.base->name.text, b.copy.format, ENGINE_READS);
  if (rc == DW_OK) rc = features_readable(block_features_known(), b.copy.features, "the base backup");
  if (rc == DW_OK) rc = restore_dir_keep_files(r->restore_dir, is_file_of, &b);
  for (uint32_t i = 0; rc == DW_OK && i < b.copy.count; i++) rc = fetch_file(r, &b, i, &chunk, &bytes);
  if (rc == DW_OK && r->reused)
    say(r, "reused %llu bytes of the base backup that an earlier run had downloaded", (ull)r->reused);
  if (rc == DW_OK) rc = key_ring_take_file(r->env, restore_dir_store(r->restore_dir), merge_keys, r->keys);
  if (rc == DW_OK && r->opt->prove) rc = prove_base(r, &b);
  r->report->checksum = b.checksum;
  r->report->features = b.copy.features;
  buf_free(&bytes);
  base_free(&b);
  return rc;
}

/* ---- the log ---------------------------------------------------------------------------------- */

/* The log of a follower must end between two blocks of its primary's log. */
static int take_block(struct run *r, struct wal_block *b) {
  const dw_lsn stop = r->plan.stop_lsn;
  r->done += block_total_bytes(&b->h);
  r->report->features |= b->h.flags & BLOCK_FEATURES;
  const int rc = encryption_collect_keys(r->keys, b);
  if (rc) return rc;
  if (block_last_lsn(&b->h) <= stop) return restore_dir_append(r->restore_dir, b);
  if (!r->opt->rejoin) return restore_dir_append_part(r->restore_dir, b, (uint32_t)(stop - b->h.first_lsn + 1));
  return dw_fail(DW_INVALID,
                 "LSN %llu is in the middle of a group commit, and --rejoin cannot restore part of a group: use "
                 "--to-lsn %llu or --to-lsn %llu",
                 (ull)stop, (ull)b->h.first_lsn - 1, (ull)block_last_lsn(&b->h));
}

static int replay_log(struct run *r, const struct wal_pos *from) {
  struct archive_reader *reader = NULL;
  struct wal_block *b;
  int rc = archive_reader_open(&r->catalog, &r->plan.timeline, from, &reader);
  for (unsigned n = 0; rc == DW_OK && archive_reader_pos(reader).lsn < r->plan.stop_lsn; n++) {
    if (n % TELL_BLOCKS == 0 && (rc = goes_on(r))) break;
    rc = archive_reader_next(reader, &b);
    r->base_bad = rc == DW_DIVERGED && n == 0; /* the backup is from a copied node that used the same epoch */
    if (rc) break;
    if (b->h.stored_bytes > 65536) n |= TELL_BLOCKS - 1;
    rc = take_block(r, b);
    wal_block_unref(b);
  }
  archive_reader_close(reader);
  return rc;
}

/* ---- the commits that may have followed an erasure ---- */

struct log_start {
  uint64_t after_ms;
  struct wal_pos pos; /* the latest one that has no commit from after that time before it, if first_ms <= after_ms */
  uint64_t first_ms;  /* the earliest time for which there is such a position, or UINT64_MAX */
};

static void consider_start(const struct run *r, struct log_start *s, const struct wal_pos *pos, uint64_t time_ns) {
  if (!timeline_has(&r->plan.timeline, pos)) return;
  s->first_ms = least(s->first_ms, time_ns / NS_PER_MS);
  if (time_ns / NS_PER_MS <= s->after_ms && pos->lsn >= s->pos.lsn) s->pos = *pos;
}

/* The position may be before the base backup that is restored. */
static struct log_start find_log_start(const struct run *r, uint64_t after_ms) {
  const struct wal_pos genesis = wal_genesis(&r->opt->cluster);
  struct log_start s = {.after_ms = after_ms, .first_ms = UINT64_MAX};
  consider_start(r, &s, &genesis, 0);
  for (size_t i = 0; i < r->bases.count; i++) consider_start(r, &s, &r->bases.all[i].pos, r->bases.all[i].time_ns);
  for (size_t i = 0; i < r->catalog.object_count; i++) {
    const struct object_header *h = &r->catalog.objects[i].h;
    if (r->catalog.objects[i].usable) consider_start(r, &s, &h->from, h->first_ns);
  }
  return s;
}

static int read_later_writes(void *arg, uint64_t after_ms, struct later_writes *writes) {
  struct run *r = arg;
  const struct log_start start = find_log_start(r, after_ms);
  struct archive_reader *reader = NULL;
  struct wal_block *b;
  int rc = start.first_ms > after_ms ? dw_fail(DW_NOT_FOUND, "that log has been removed")
                                     : archive_reader_open(&r->catalog, &r->plan.timeline, &start.pos, &reader);
  while (rc == DW_OK && archive_reader_pos(reader).lsn < r->plan.stop_lsn) {
    if ((rc = goes_on(r)) || (rc = archive_reader_next(reader, &b))) break;
    rc = encryption_collect_keys(r->keys, b);
    if (rc == DW_OK) rc = later_writes_add_block(writes, b, r->plan.stop_lsn);
    wal_block_unref(b);
  }
  archive_reader_close(reader);
  if (!is_bad_data(rc) && rc != DW_BAD_KEY) return rc;
  say(r, "warning: cannot tell which keys were written after an erasure: %s", dw_error_keep().text);
  return DW_NOT_FOUND;
}

/* Whether a later epoch has left the restored timeline before its last commit. */
static bool is_abandoned(const struct run *r) {
  for (size_t i = 0; i < r->catalog.run_count; i++) {
    const struct catalog_run *run = &r->catalog.runs[i];
    if (run->to.epoch > r->plan.stop_epoch && run->from.lsn < r->plan.stop_lsn) return true;
  }
  return false;
}

static void say_order(const struct run *r, const struct restore_dir_end *end) {
  const uint64_t kept = end->concurrent->keys_kept;
  if (kept)
    say(r,
        "warning: kept %llu erased key%s that this timeline wrote after the erasure. Such a key can still hold older "
        "data, for example after APPEND or EXPIRE; erase it again if it must go",
        (ull)kept, kept == 1 ? "" : "s");
  if (end->erased.count && (end->concurrent->by_clocks || is_abandoned(r)))
    say(r, "warning: an erasure comes from another timeline, so the clocks of two primaries decided which writes came "
           "before it. If they disagreed, newer values of its keys are missing, or erased ones are back");
}

/* ---- the whole restore ---- */

static void say_prepared(struct run *r, const struct buf *ids) {
  const size_t count = ids->len / sizeof(dw_token), named = count < 10 ? count : 10;
  if (!count) return;
  say(r,
      "the restored data contains %zu prepared transaction%s. The keys stay locked until you decide each one with "
      "`dabbawal prepared resolve`",
      count, count == 1 ? "" : "s");
  for (size_t i = 0; i < named; i++) say(r, "prepared: %s", prepared_id_text((const dw_token *)ids->data + i).text);
  if (count > named) say(r, "`dabbawal prepared list` shows the other %zu", count - named);
}

static int add_other_erasures(void *arg, dw_engine *shard, struct restore_dir_end *end) {
  struct run *r = arg;
  const int rc = restore_others_check(r->env, r->bucket, r->opt, r->plan.stop_ns / NS_PER_MS, shard, end);
  if (rc == DW_CONFLICT) return dw_fail(DW_INVALID, "%s", dw_error_keep().text); /* it is not about timelines */
  if (rc) say(r, "warning: the erasures of the archive's other clusters were not checked: %s", dw_error_keep().text);
  return goes_on(r);
}

static int load_erasures(struct run *r, struct erasure_set *later, struct restore_dir_end *end) {
  const struct restore_options *o = r->opt;
  const struct restore_point point = {r->plan.stop_epoch, r->plan.stop_ns / NS_PER_MS, find_log_start(r, 0).first_ms};
  const int rc = archive_erasures_load(r->bucket, &o->cluster, r->keys, point, o->say, o->arg, later, end->concurrent,
                                       &end->unapplied);
  if (rc) return rc;
  end->add_erasures = add_other_erasures;
  end->arg = r;
  return goes_on(r);
}

/* Prints one line for each cluster. */
static void say_unapplied(struct run *r, const struct buf *names) {
  const struct erasure_name *all = (const struct erasure_name *)(const void *)names->data;
  const char *of_other =
      r->report->features & BLOCK_FEATURE_SHARDING
          ? "This shard may have missed them, unless that cluster is unrelated or a copy for tests. If `dabbawal shard "
            "confirm` lists them, follow its advice. Otherwise erase the keys again"
          : "If that cluster has had the same data, for example through a restore, erase the keys again";
  char cluster[33], id[33];
  for (size_t first = 0, end = 0, count = names->len / sizeof *all; first < count; first = end) {
    while (end < count && hash128_eq(&all[end].cluster, &all[first].cluster)) end++;
    hash128_hex(&all[first].cluster, cluster);
    hash128_hex(&all[first].id, id);
    say(r, "warning: %zu erasure%s of cluster %s, such as %s, %s not applied, so erased keys may be back. %s",
        end - first, end - first == 1 ? "" : "s", cluster, id, end - first == 1 ? "was" : "were",
        !hash128_eq(&all[first].cluster, &r->opt->cluster) ? of_other
        : r->opt->rejoin                                   ? "The node erases them when it catches up with its cluster"
                         : "A failover may have lost that part of the history, or the archive lacks the log that shows "
                           "which values are newer; erase the keys again");
  }
}

static int finish(struct run *r) {
  const struct timeline_target *t = &r->opt->target;
  struct restore_dir_end end = {.time_ns =
                                    t->kind == TIMELINE_TO_TIME && !r->plan.open_end ? t->value : r->plan.stop_ns,
                                .rejoin = r->opt->rejoin,
                                .stands = !r->opt->go_on,
                                .no_commits = r->opt->prove};
  struct erasure_set erasures = {0};
  struct concurrent_erasures concurrent = {.read_log = read_later_writes, .arg = r, .last_lsn = r->plan.stop_lsn};
  end.concurrent = &concurrent;
  int rc = r->opt->prove ? DW_OK : load_erasures(r, &erasures, &end);
  end.erasures = &erasures;
  if (rc == DW_OK) rc = restore_dir_finish(r->restore_dir, &end);
  if (rc == DW_OK && end.erased.keys == UINT64_MAX)
    say(r, "applied %llu later erasures again, so the restored data lacks their keys", (ull)end.erased.count);
  else if (rc == DW_OK && end.erased.count)
    say(r, "applied %llu later erasure%s again, which deleted %llu key%s", (ull)end.erased.count,
        end.erased.count == 1 ? "" : "s", (ull)end.erased.keys, end.erased.keys == 1 ? "" : "s");
  if (rc == DW_OK && end.erased.keeps_records)
    say(r, "warning: an erasure was still waiting for a linked cluster at this point, so the restored files hold the "
           "names "
           "and sums of its linked counters. The node removes them once that cluster has the erasure or is forgotten");
  if (rc == DW_OK) say_order(r, &end);
  if (rc == DW_OK) say_unapplied(r, &end.unapplied);
  if (rc == DW_OK) say_prepared(r, &end.prepared);
  buf_free(&end.unapplied);
  buf_free(&end.prepared);
  buf_free(&erasures.bytes);
  buf_free(&concurrent.set.bytes);
  r->report->cluster = end.cluster;
  r->report->node_id = end.node_id;
  r->report->frozen_ns = end.stands ? end.time_ns : 0;
  return rc;
}

/* The position must be before the target, because only the next block's chain hash proves that it is on this
 * timeline. */
static bool can_resume(const struct run *r, struct wal_pos *from) {
  const struct restore_plan *p = &r->plan;
  return !r->opt->prove && restore_dir_resumable(r->restore_dir, from) && from->lsn > p->from.lsn &&
         from->lsn < p->stop_lsn && timeline_has(&p->timeline, from);
}

/* Reads all records, which verifies the checksums of files that may have been on disk for a long time. */
static int resume(struct run *r, const struct wal_pos *from) {
  const struct restore_plan *p = &r->plan;
  const double replayed = (double)(from->lsn - p->from.lsn) / (double)(p->stop_lsn - p->from.lsn);
  struct store_checksum sum;
  r->done = r->reused = r->report->base.bytes + (uint64_t)(replayed * (double)p->log_bytes);
  say(r, "continuing after LSN %llu, which an earlier run had restored", (ull)from->lsn);
  const int rc = store_checksum_of(r->env, restore_dir_store(r->restore_dir), goes_on, r, &sum);
  return rc == DW_OK || rc == DW_CLOSED || rc == DW_NO_MEMORY ? rc : DW_CORRUPT;
}

static int restore_dir(struct run *r, const char *dir, bool may_resume) {
  const struct restore_plan *p = &r->plan;
  struct wal_pos from;
  r->began_ns = env_mono_ns(r->env);
  r->done = r->reused = 0;
  r->base_bad = r->resumed = false;
  int rc = restore_dir_begin(r->env, dir, r->opt->round_bytes ? r->opt->round_bytes : RESTORE_DIR_ROUND_BYTES,
                             &r->restore_dir);
  if (rc) return rc;
  r->resumed = may_resume && can_resume(r, &from);
  if (r->resumed) {
    rc = resume(r, &from);
  } else {
    from = p->from;
    rc = p->base ? fetch_base(r) : restore_dir_keep_files(r->restore_dir, is_file_of, NULL);
  }
  /* A follower takes its keys from its cluster. */
  if (rc == DW_OK && key_source_set(r->opt->key) && !key_ring_current(r->keys) && !r->opt->rejoin)
    rc = key_ring_generate(r->keys);
  restore_dir_use_keys(r->restore_dir, r->keys, r->opt->key);
  if (rc == DW_OK) rc = restore_dir_start(r->restore_dir, &r->opt->cluster, r->opt->node_id, &from);
  if (rc == DW_OK && p->stop_lsn > from.lsn) rc = replay_log(r, &from);
  if (rc == DW_OK) rc = finish(r);
  restore_dir_close(r->restore_dir, !is_bad_data(rc) && rc != DW_NO_SPACE);
  r->restore_dir = NULL;
  return rc;
}

static int carry_out(struct run *r, const char *dir) {
  const struct restore_plan *p = &r->plan;
  struct restore_report *report = r->report;
  *report = (struct restore_report){.log_objects = p->log_objects,
                                    .log_bytes = p->log_bytes,
                                    .lsn = p->stop_lsn,
                                    .epoch = p->stop_epoch,
                                    .time_ns = p->stop_ns,
                                    .open_end = p->open_end};
  if (p->base) report->base = *p->base;
  report->expected_ms =
      restore_fetch_ms(report->base.bytes) + restore_replay_ms(p->stop_lsn - p->from.lsn, p->log_bytes);
  int rc = p->base ? bases_check_readable(r->bucket, p->base, UNREADABLE_PROBE_ALL, NULL) : DW_OK;
  r->base_bad = rc == DW_CORRUPT || rc == DW_NOT_FOUND;
  if (rc || r->opt->dry_run) return rc;
  rc = restore_dir(r, dir, true);
  if (!r->resumed || !is_bad_data(rc)) return rc;
  say(r, "the restore starts over, because it cannot continue from the earlier run: %s", dw_error_keep().text);
  return restore_dir(r, dir, false);
}

/* Plans again without the base backup that failed. Returns false if no other backup leads to the same commit.
 * Preserves the error message. */
static bool take_another_base(struct run *r) {
  const struct dw_message why = dw_error_keep();
  const size_t bad = (size_t)(r->plan.base - r->bases.all);
  memmove(r->bases.all + bad, r->bases.all + bad + 1, (--r->bases.count - bad) * sizeof *r->bases.all);
  restore_plan_free(&r->plan);
  const bool same = restore_plan_make(&r->catalog, &r->bases, &r->opt->target, &r->plan) == DW_OK &&
                    r->plan.stop_lsn == r->report->lsn && r->plan.stop_epoch == r->report->epoch;
  if (same) say(r, "%s; restoring from an earlier starting point instead", why.text);
  (void)dw_fail_again(DW_CORRUPT, &why);
  return same;
}

static int load_keys(struct run *r) {
  const int rc = key_ring_open(r->env, NULL, false, r->opt->key, &r->keys);
  return rc ? rc : archive_keys_load(r->bucket, &r->opt->cluster, r->keys);
}

int restore_run(struct env *env, struct bucket *bucket, const char *dir, const struct restore_options *opt,
                struct restore_report *report) {
  struct run r = {.env = env, .bucket = bucket, .opt = opt, .report = report};
  *report = (struct restore_report){0};
  int rc = restore_check_successors(opt->successors);
  if (rc == DW_OK && dir) rc = restore_dir_check(env, dir);
  if (rc == DW_OK) rc = bases_list(bucket, &opt->cluster, opt->say, opt->arg, &r.bases);
  if (rc == DW_OK) rc = catalog_load(&r.catalog, bucket, &opt->cluster, 0);
  if (rc == DW_OK) restore_tighten_base_times(&r.catalog, &r.bases);
  if (rc == DW_OK) rc = restore_plan_make(&r.catalog, &r.bases, &opt->target, &r.plan);
  say_faults(&r);
  print_timelines(&r);
  if (rc == DW_OK) say_frozen_time(&r);
  if (rc == DW_OK && (!opt->dry_run || key_source_set(opt->key)))
    rc = load_keys(&r); /* after the plan, so that it has the keys of all planned objects */
  if (rc == DW_OK)
    while ((rc = carry_out(&r, dir)) && r.base_bad && r.plan.base && !opt->prove && take_another_base(&r)) continue;
  say_faults(&r);
  if (!opt->prove) rc = nearest_add_to_error(&r.catalog, &r.bases, &opt->target, rc);
  if (rc == DW_OK && opt->dry_run) rc = restore_others_preview(bucket, opt);
  key_ring_close(r.keys);
  restore_plan_free(&r.plan);
  catalog_free(&r.catalog);
  bases_free(&r.bases);
  return rc;
}
