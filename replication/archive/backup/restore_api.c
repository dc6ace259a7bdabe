/* dw_restore: the public form of restore_run. */
#include <string.h>

#include "dabbawal_admin.h"
#include "engine/core/cancel_guard.h"
#include "engine/encryption/encryption.h"
#include "replication/archive/backup/restore.h"
#include "replication/util/sized_struct.h"
#include "wal/base/process/standard_fds.h"
#include "wal/base/status.h"

#define OPTIONS SIZED_STRUCT(dw_restore_options, arg)
#define RESULT SIZED_STRUCT(dw_restore_result, archive_ends)

static void say(void *arg, const char *sentence) {
  const dw_restore_options *o = arg;
  if (o->log) o->log(o->arg, DW_LOG_WARN, sentence);
}

static int progress(void *arg, uint64_t done_bytes, uint64_t total_bytes, uint64_t left_ms) {
  const dw_restore_options *o = arg;
  return o->progress ? o->progress(o->arg, done_bytes, total_bytes, left_ms) : 0;
}

static int find_only_cluster(struct bucket *bucket, struct hash128 *cluster) {
  size_t count = 0;
  const int rc = catalog_clusters(bucket, cluster, 1, &count);
  if (rc || count == 1) return rc;
  if (!count) return dw_fail(DW_NOT_FOUND, "%s holds no data of any cluster", bucket->url);
  return dw_fail(DW_INVALID, "%s holds %zu clusters: choose one with cluster_id. `dabbawal backups` lists them",
                 bucket->url, count);
}

static int restore(const char *url, const char *dir, dw_restore_options *o, struct restore_report *report) {
  struct key_source key;
  struct bucket *bucket = NULL;
  struct restore_options run = {
      .target = {.kind = TIMELINE_TO_END, .value = o->to_lsn | o->to_time_ns, .epoch = o->epoch},
      .node_id = o->node_id,
      .rejoin = o->rejoin != 0,
      .go_on = o->go_on != 0,
      .dry_run = o->dry_run != 0,
      .key = o->master_key ? &key : NULL,
      .successors = o->successors,
      .say = say,
      .progress = progress,
      .arg = o};
  if (o->to_lsn && o->to_time_ns) return dw_fail(DW_INVALID, "dw_restore: set to_lsn or to_time_ns, not both");
  if (run.target.value) run.target.kind = o->to_lsn ? TIMELINE_TO_LSN : TIMELINE_TO_TIME;
  memcpy(run.cluster.b, o->cluster_id, sizeof run.cluster.b);
  int rc = o->master_key ? key_source_of(o->master_key, &key) : DW_OK;
  if (rc == DW_OK) rc = bucket_open(env_posix(), url, &bucket);
  if (rc == DW_OK && hash128_zero(&run.cluster)) rc = find_only_cluster(bucket, &run.cluster);
  if (rc == DW_OK) rc = restore_run(env_posix(), bucket, dir, &run, report);
  bucket_close(bucket);
  return rc;
}

int dw_restore(const char *url, const char *dir, const dw_restore_options *given, size_t options_size,
               dw_restore_result *out, size_t result_size) {
  CANCEL_GUARD;
  dw_restore_options o = {0};
  struct restore_report r = {0};
  int rc = sized_read(OPTIONS, &o, given, options_size);
  if (rc == DW_OK && out) rc = sized_check(RESULT, result_size);
  if (rc) return rc;
  if (!url || (!dir && !o.dry_run)) return dw_fail_null("dw_restore", url ? "the directory" : "the URL");
  if (dir && !*dir) return dw_fail(DW_INVALID, "dw_restore: the path of the directory is empty");
  standard_fds_reserve();
  rc = restore(url, dir, &o, &r);
  standard_fds_release();
  if (rc) return rc;
  dw_restore_result result = {.lsn = r.lsn,
                              .epoch = r.epoch,
                              .time_ns = r.time_ns,
                              .node_id = r.node_id,
                              .frozen_ns = r.frozen_ns,
                              .archive_ends = r.open_end};
  memcpy(result.cluster_id, r.cluster.b, sizeof result.cluster_id);
  sized_write(RESULT, &result, out, result_size);
  return DW_OK;
}
