/* See loss_record.h. */
#include "replication/archive/log/loss_record.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "engine/maintenance/archive_hooks.h"
#include "replication/archive/log/object.h"
#include "replication/archive/log/unreadable.h"
#include "replication/util/text.h"
#include "wal/base/rfc3339.h"
#include "wal/base/service/clock.h"

#define ABSENCE_FILE "NOMARKER"
#define ABSENCE_BYTES 16u

struct loss_name loss_record_name(const struct hash128 *cluster) {
  struct loss_name name;
  char hex[33];
  hash128_hex(cluster, hex);
  snprintf(name.text, sizeof name.text, "%s.loss", hex);
  return name;
}

int loss_record_read(struct bucket *bucket, const struct hash128 *cluster, char text[LOSS_TEXT_BYTES]) {
  struct buf bytes = {0};
  char line[LOSS_TEXT_BYTES] = "";
  int rc = bucket_get_range(bucket, loss_record_name(cluster).text, 0, sizeof line - 1, &bytes);
  if (bytes.len) memcpy(line, bytes.data, bytes.len);
  buf_free(&bytes);
  if (unreadable_explain(bucket, rc)) rc = DW_OK;
  line[strcspn(line, "\n")] = '\0';
  if (rc == DW_OK) text_clean(text, LOSS_TEXT_BYTES, line[0] ? line : "objects were deleted");
  if (rc == DW_NOT_FOUND) text[0] = '\0';
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int loss_record_write(struct bucket *bucket, const struct hash128 *cluster, uint64_t wall_ns, const char *what) {
  char line[LOSS_TEXT_BYTES];
  const int rc = loss_record_read(bucket, cluster, line);
  if (rc || line[0]) return rc;
  snprintf(line, sizeof line, "%.110s (found at %.30s)\n", what,
           rfc3339_format(wall_ns / 1000000000u * 1000000000u).text);
  return bucket_put(bucket, loss_record_name(cluster).text, line, strlen(line));
}

static int see_record(void *found, const struct bucket_entry *entry) {
  const char *at = entry->name;
  struct hash128 cluster;
  if (archive_name_hash(&at, '.', &cluster) && strcmp(loss_record_name(&cluster).text, entry->name) == 0)
    *(struct loss_name *)found = loss_record_name(&cluster);
  return DW_OK;
}

int loss_record_find_any(struct bucket *bucket, struct loss_name *found) {
  *found = (struct loss_name){0};
  return bucket_list_folders(bucket, "", see_record, found);
}

int loss_marker_missing(struct bucket *bucket, bool *missing) {
  struct buf byte = {0};
  const int rc = bucket_get_range(bucket, BUCKET_MARK, 0, 1, &byte);
  buf_free(&byte);
  *missing = rc == DW_NOT_FOUND;
  return *missing || unreadable_explain(bucket, rc) ? DW_OK : rc;
}

/* Retention and merging always keep the newest commit. The node forgets that it has archived, so that the operator can
 * acknowledge the loss even if the node has no log to upload. */
int loss_record_if_emptied(dw_engine *e, struct bucket *bucket, const struct hash128 *cluster) {
  bool had_log = false, has_any = false;
  int rc = engine_archive_had_log(e, &had_log);
  if (rc || !had_log) return rc;
  rc = bucket_has_any(bucket, archive_name(cluster, "log/").text, &has_any);
  if (rc || has_any) return rc;
  rc = loss_record_write(bucket, cluster, env_wall_ns(engine_env(e)),
                         "all archived log was deleted, so the archive was probably emptied");
  return rc ? rc : engine_note_archive_has_log(e, false);
}

struct marker_absence loss_load_marker_absence(dw_engine *e) {
  struct env *env = engine_env(e);
  struct marker_absence absence = {0};
  uint8_t *bytes = NULL;
  size_t n = 0;
  char *path = env->ops->place ? path_join(engine_dir(e), ABSENCE_FILE) : NULL;
  if (path && env_read_file(env, path, ABSENCE_BYTES, &bytes, &n) == DW_OK && n == ABSENCE_BYTES)
    absence = (struct marker_absence){get_u64(bytes), get_u64(bytes + 8)};
  free(bytes);
  free(path);
  return absence;
}

int loss_save_marker_absence(dw_engine *e, struct marker_absence absence) {
  struct env *env = engine_env(e);
  uint8_t bytes[ABSENCE_BYTES];
  if (!env->ops->place) return DW_OK;
  if (!absence.since_ns) return state_file_delete(env, engine_dir(e), ABSENCE_FILE);
  put_u64(bytes, absence.since_ns);
  put_u64(bytes + 8, absence.dir_inode);
  return env_write_file_atomic(env, engine_dir(e), ABSENCE_FILE, bytes, sizeof bytes);
}
