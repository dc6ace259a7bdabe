/* See backup.h. */
#include "replication/archive/backup/backup.h"

#include <stdlib.h>
#include <string.h>

#include "engine/residency/residency.h"
#include "replication/archive/backup/backup_due.h"
#include "replication/archive/backup/backup_list.h"
#include "replication/archive/backup/backup_source.h"
#include "replication/archive/log/archive_erasures.h"
#include "replication/util/sized_struct.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"

#define TELL_NS (100 * NS_PER_MS)
#define ROUNDS 3 /* attempts to upload the chunks that a listing does not show */

struct run {
  struct env *env;
  struct bucket *bucket;
  const struct backup_source *source;
  dw_backup_options opt;
  struct base base;
  struct erasure_page_header erasures;
  struct bucket_outage outage; /* the caller's callback */
  uint64_t began_ns, told_ns;  /* monotonic times of the first upload and of the last progress report */
  uint64_t done, sent;         /* bytes of the backup that are in the archive, and how many of them this run uploaded */
};

static uint64_t left_ms(const struct run *r) {
  const double left = (double)(r->base.copy.total_bytes - r->done);
  if (!r->began_ns) return UINT64_MAX;
  if (r->sent) return (uint64_t)(left / (double)r->sent * (double)(env_mono_ns(r->env) - r->began_ns) / NS_PER_MS);
  return r->opt.bytes_per_s ? (uint64_t)(left * 1000 / (double)r->opt.bytes_per_s) : UINT64_MAX;
}

static int goes_on(void *arg) {
  struct run *r = arg;
  const uint64_t now = env_mono_ns(r->env);
  if (r->opt.progress && now - r->told_ns >= TELL_NS) {
    r->told_ns = now;
    if (r->opt.progress(r->opt.progress_arg, r->done, r->base.copy.total_bytes, left_ms(r)))
      return dw_fail(DW_CLOSED,
                     "the backup was interrupted; the next backup reuses the chunks that were already uploaded");
  }
  const int rc = bucket_check_cancelled(r->bucket);
  return rc || !r->source->goes_on ? rc : r->source->goes_on(r->source->ctx);
}

static int pause_until(struct run *r, uint64_t until_ns) {
  int rc = goes_on(r);
  for (uint64_t now; rc == DW_OK && (now = env_mono_ns(r->env)) < until_ns; rc = goes_on(r))
    sleep_ns(least(until_ns - now, TELL_NS));
  return rc;
}

/* ---- is a backup due? ---- */

/* The archiver is normally a few seconds behind the node, so this waits briefly if the archived log may still catch
 * up. */
static int look_whether_due(struct run *r, const struct hash128 *cluster, const struct wal_pos *pos,
                            dw_backup_result *out) {
  struct backup_due due = {.due = true};
  int rc = DW_OK;
  for (unsigned looks = 0; rc == DW_OK && r->opt.max_replay_ms; looks++) {
    rc = backup_due(r->bucket, cluster, pos, &r->erasures, r->opt.max_replay_ms, &due);
    if (rc || !due.may_come || looks == BACKUP_DUE_LOOKS) break;
    rc = pause_until(r, env_mono_ns(r->env) + 1000 * NS_PER_MS);
  }
  *out = (dw_backup_result){.made = due.due, .lsn = due.lsn, .bytes = due.bytes, .replay_ms = due.replay_ms};
  return rc;
}

/* ---- uploading ---- */

struct resumption {
  size_t prefix;
  uint64_t now_ns;
  struct base_set *set;
};

static int take_unfinished(void *arg, const struct bucket_entry *entry) {
  const struct resumption *r = arg;
  struct base_set set;
  const char *rest = base_set_parse(entry->name + r->prefix, &set);
  if (rest && !*rest && set.node_id == r->set->node_id && set.begun_ns <= r->now_ns &&
      r->now_ns - set.begun_ns < BACKUP_RESUME_NS)
    *r->set = set;
  return DW_OK;
}

/* A write-once bucket keeps the "unfinished" marker of a finished backup. Reusing its chunks would give the new backup
 * data whose locks expire early. If the manifests cannot be read, starting a new set is always safe. */
static bool may_be_finished(const struct run *r, const struct base_set *set) {
  struct bases bases = {0};
  bool finished = bases_list(r->bucket, &r->base.cluster, NULL, NULL, &bases) != DW_OK;
  for (size_t i = 0; i < bases.count; i++) finished |= base_set_eq(&bases.all[i].set, set);
  bases_free(&bases);
  return finished;
}

/* Resumes the newest chunk set that this node left unfinished, or starts a new one. */
static int take_set(struct run *r) {
  const struct base_name folder = base_folder(&r->base.cluster, "unfinished");
  struct base_set left = {.node_id = r->base.set.node_id};
  struct resumption resumption = {strlen(folder.text), env_wall_ns(r->env), &left};
  const int rc = bucket_list(r->bucket, folder.text, NULL, take_unfinished, &resumption);
  if (rc) return rc;
  if (left.begun_ns && !may_be_finished(r, &left)) {
    r->base.set = left;
    return DW_OK;
  }
  r->base.set.begun_ns = resumption.now_ns;
  return bucket_put(r->bucket, base_unfinished_name(&r->base.cluster, &r->base.set).text, "", 0);
}

static int put_chunk(struct run *r, const struct base_chunk *p, struct buf *bytes) {
  const struct hash128 *hash = &r->base.hashes[p->number];
  const double due_s = r->opt.bytes_per_s ? (double)(r->sent + p->bytes) / (double)r->opt.bytes_per_s : 0;
  int rc = pause_until(r, r->began_ns + (uint64_t)((due_s < 1e9 ? due_s : 1e9) * 1e9));
  if (rc == DW_OK) rc = r->source->read(r->source->ctx, p->number, bytes);
  if (rc) return rc;
  const struct hash128 got = hash128(bytes->data, bytes->len);
  if (bytes->len != p->bytes || !hash128_eq(&got, hash))
    return dw_fail(
        DW_CORRUPT,
        "file %s of the node's checkpoint changed between two reads, in the chunk at byte %llu; check the node's disk",
        r->base.copy.files[p->file].name, (unsigned long long)p->offset);
  rc = bucket_put(r->bucket, base_chunk_name(&r->base.cluster, &r->base.set, hash).text, bytes->data, bytes->len);
  if (rc == DW_OK) r->done += p->bytes, r->sent += p->bytes;
  return rc;
}

/* Uploads missing chunks until a listing shows all of them. */
static int put_chunks(struct run *r) {
  struct buf bytes = {0};
  uint32_t missing = 0;
  bool *has = calloc((size_t)r->base.chunks + 1, sizeof *has);
  if (!has) return dw_fail_nomem(r->base.chunks);
  int rc = DW_OK;
  for (int round = 0; rc == DW_OK; round++) {
    rc = bases_find_chunks(r->bucket, &r->base, has, &missing);
    if (rc || !missing) break;
    if (round == ROUNDS)
      rc = dw_fail(DW_IO, "%s is still missing %u chunks of the base backup after they were uploaded several times",
                   r->bucket->url, missing);
    r->done = 0;
    for (struct base_chunk p = {0}; base_next_chunk(&r->base, &p);) r->done += has[p.number] ? p.bytes : 0;
    for (struct base_chunk p = {0}; rc == DW_OK && base_next_chunk(&r->base, &p);)
      if (!has[p.number]) rc = put_chunk(r, &p, &bytes);
  }
  free(has);
  buf_free(&bytes);
  return rc;
}

/* The checkpoint's ring also unlocks the archive's older backups, whose own rings may need an earlier master key. */
static int put_keys(struct run *r) {
  struct buf ring = {0};
  int rc = DW_OK;
  for (struct base_chunk p = {0}; rc == DW_OK && base_next_chunk(&r->base, &p);) {
    if (strcmp(r->base.copy.files[p.file].name, KEY_RING_FILE) != 0) continue;
    rc = r->source->read(r->source->ctx, p.number, &ring);
    if (rc == DW_OK) rc = archive_keys_put(r->bucket, &r->base.cluster, ring.data, ring.len);
  }
  buf_free(&ring);
  return rc;
}

static int put_base(struct run *r) {
  struct buf manifest = {0};
  int rc = take_set(r);
  r->began_ns = env_mono_ns(r->env);
  if (rc == DW_OK) rc = put_keys(r);
  if (rc == DW_OK) rc = put_chunks(r);
  if (rc == DW_OK) rc = base_encode(&r->base, &manifest);
  if (rc == DW_OK) rc = bucket_put(r->bucket, base_manifest_name(&r->base).text, manifest.data, manifest.len);
  /* Retention treats a backup that runs for weeks as abandoned, and may just have deleted its chunks. */
  if (rc == DW_OK) rc = put_chunks(r);
  /* The backup is complete even if its marker stays; --keep removes that later. */
  if (rc == DW_OK) (void)bucket_delete(r->bucket, base_unfinished_name(&r->base.cluster, &r->base.set).text);
  buf_free(&manifest);
  return rc;
}

static int put_erasures(struct run *r, const struct hash128 *cluster) {
  struct buf page = {0};
  int rc;
  if (!r->source->erasures) return DW_OK;
  do {
    rc = r->source->erasures(r->source->ctx, r->erasures.cursor, &page);
    if (rc == DW_OK) rc = archive_erasures_import(r->bucket, cluster, &page, &r->erasures);
  } while (rc == DW_OK && r->erasures.cursor);
  buf_free(&page);
  return rc;
}

static int run_backup(struct run *r, dw_backup_result *out) {
  dw_backup_result result = {0};
  struct hash128 cluster;
  struct wal_pos pos;
  int rc = r->source->where(r->source->ctx, &cluster, &pos);
  if (rc == DW_OK) rc = put_erasures(r, &cluster);
  if (rc == DW_OK) rc = look_whether_due(r, &cluster, &pos, &result);
  if (rc == DW_OK && result.made) {
    rc = r->source->begin(r->source->ctx, goes_on, r, &r->base);
    if (rc == DW_OK) rc = put_base(r);
    if (rc == DW_OK) rc = put_erasures(r, &cluster); /* a backup can take hours */
    result = (dw_backup_result){
        .made = 1, .lsn = r->base.copy.pos.lsn, .bytes = r->base.copy.total_bytes, .sent_bytes = r->sent};
  }
  base_free(&r->base);
  if (rc == DW_OK && out) *out = result;
  return rc;
}

int backup_begin_archive(struct bucket *bucket, const char *nodes_url) {
  const size_t n = strlen(bucket->url);
  const bool same = nodes_url && strncmp(nodes_url, bucket->url, n) == 0 && !nodes_url[n + strspn(nodes_url + n, "/")];
  return same ? DW_OK : bucket_begin(bucket);
}

/* The progress callback and the closing of the engine end a backup during an outage, too. */
static int while_waiting(void *arg, const char *notice) {
  struct run *r = arg;
  const int rc = r->outage.waiting(r->outage.arg, notice);
  return rc ? rc : goes_on(r);
}

int backup_from(struct env *env, struct bucket *bucket, const struct backup_source *source,
                const dw_backup_options *opt, dw_backup_result *out) {
  struct run r = {.env = env, .bucket = bucket, .source = source};
  if (opt) r.opt = *opt;
  r.outage = bucket->outage;
  if (r.outage.waiting) bucket->outage = (struct bucket_outage){while_waiting, &r};
  const int rc = run_backup(&r, out);
  bucket->outage = r.outage;
  return rc;
}

/* ---- a node in this process ------------------------------------------------------------------- */

static int check_residency(void *engine, const char *url) {
  return residency_check_archive(engine, residency_text(url));
}

int backup_open_bucket(dw_engine *e, const char *url, struct bucket **out) {
  const int rc = bucket_open(engine_env(e), url, out);
  if (rc) return rc;
  (*out)->may_put = check_residency;
  (*out)->may_put_arg = e;
  return DW_OK;
}

struct own {
  dw_engine *e;
  struct backup_checkpoint *copy;
};

static int own_where(void *ctx, struct hash128 *cluster, struct wal_pos *pos) {
  return backup_checkpoint_where(((struct own *)ctx)->e, cluster, pos);
}

static int own_begin(void *ctx, int (*go_on)(void *), void *arg, struct base *out) {
  struct own *o = ctx;
  const int rc = backup_checkpoint_make(o->e, go_on, arg, &o->copy);
  return rc ? rc
            : base_decode(backup_checkpoint_manifest(o->copy)->data, backup_checkpoint_manifest(o->copy)->len, out);
}

static int own_read(void *ctx, uint32_t chunk, struct buf *out) {
  return backup_checkpoint_read(((struct own *)ctx)->copy, chunk, out);
}

static int own_goes_on(void *ctx) {
  return engine_goes_on(((struct own *)ctx)->e);
}

static int own_erasures(void *ctx, uint64_t cursor, struct buf *page) {
  return archive_erasures_export(((struct own *)ctx)->e, cursor, page);
}

int backup_of_engine(dw_engine *e, struct bucket *bucket, const dw_backup_options *opt, dw_backup_result *out) {
  struct own own = {.e = e};
  const struct backup_source source = {&own, own_where, own_begin, own_read, own_goes_on, own_erasures};
  const int rc = backup_from(engine_env(e), bucket, &source, opt, out);
  const struct dw_message why = dw_error_keep();
  backup_checkpoint_drop(own.copy);
  return dw_fail_again(rc, &why);
}

#define FIRST_OPTIONS_BYTES (offsetof(dw_backup_options, progress_arg) + sizeof(void *))
#define FIRST_RESULT_BYTES (offsetof(dw_backup_result, replay_ms) + sizeof(uint64_t))

static int take_options(dw_backup_options *whole, const dw_backup_options *given, size_t size) {
  if (size < FIRST_OPTIONS_BYTES)
    return dw_fail(DW_INVALID, "dw_backup: the size of dw_backup_options must be at least %zu bytes",
                   FIRST_OPTIONS_BYTES);
  for (size_t i = sizeof *whole; i < size; i++)
    if (((const char *)given)[i])
      return dw_fail(DW_UNSUPPORTED,
                     "dw_backup: an option is set that this version of the library (%s) does not support",
                     dw_version());
  memcpy(whole, given, size < sizeof *whole ? size : sizeof *whole);
  return DW_OK;
}

static int log_outage(void *e, const char *notice) {
  if (notice) engine_log(e, DW_LOG_WARN, "backup: %s", notice);
  return engine_goes_on(e);
}

int dw_backup_sized(dw_engine *e, const char *url, const dw_backup_options *given, size_t options_size,
                    dw_backup_result *out, size_t result_size) {
  CANCEL_GUARD;
  struct bucket *bucket = NULL;
  dw_backup_options opt = {0};
  dw_backup_result result;
  int rc = e && url ? engine_ours(e) : dw_fail_null("dw_backup", e ? "the URL" : "the engine");
  if (rc == DW_OK && given) rc = take_options(&opt, given, options_size);
  if (rc == DW_OK && out && result_size < FIRST_RESULT_BYTES)
    rc = dw_fail(DW_INVALID, "dw_backup: the size of dw_backup_result must be at least %zu bytes", FIRST_RESULT_BYTES);
  if (rc || !url) return rc;
  const unsigned call = engine_call_begin(e);
  rc = engine_refuse_read_only(e);
  if (rc == DW_OK) rc = backup_open_bucket(e, url, &bucket);
  if (rc == DW_OK) rc = check_residency(e, url);
  if (rc == DW_OK) bucket->outage = (struct bucket_outage){log_outage, e};
  if (rc == DW_OK) rc = backup_begin_archive(bucket, engine_options(e)->archive);
  if (rc == DW_OK) rc = backup_of_engine(e, bucket, &opt, &result);
  bucket_close(bucket);
  engine_call_end(e, call);
  if (rc == DW_OK) sized_write(SIZED_STRUCT(dw_backup_result, replay_ms), &result, out, result_size);
  return rc;
}

int(dw_backup)(dw_engine *e, const char *url, const dw_backup_options *opt, dw_backup_result *out) {
  return dw_backup_sized(e, url, opt, FIRST_OPTIONS_BYTES, out, FIRST_RESULT_BYTES);
}
