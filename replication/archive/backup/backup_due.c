/* See backup_due.h. */
#include "replication/archive/backup/backup_due.h"

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/backup/restore_range.h"
#include "replication/archive/log/unreadable.h"

static int judge(struct catalog *c, const struct base_info *base, const struct wal_pos *node, uint64_t max_replay_ms,
                 struct backup_due *out) {
  struct restore_range restore_range;
  const struct restore_range wanted = {.epoch = node->epoch, .lsn = node->lsn};
  const int rc = restore_range_readable(c, &base->pos, UINT64_MAX, UNREADABLE_PROBE_ALL, &restore_range);
  if (rc) return rc;
  out->lsn = base->pos.lsn;
  out->bytes = base->bytes;
  out->replay_ms = restore_replay_ms(restore_range.lsn - base->pos.lsn, restore_range.bytes);
  if (out->replay_ms > max_replay_ms) return DW_OK;
  if (restore_range_before(&restore_range, &wanted)) {
    const struct wal_pos *end = c->run_count ? &c->runs[c->run_count - 1].to : NULL;
    out->may_come = end && end->epoch == restore_range.epoch && end->lsn == restore_range.lsn;
  } else {
    out->due = false;
  }
  return DW_OK;
}

int backup_due(struct bucket *bucket, const struct hash128 *cluster, const struct wal_pos *node, uint64_t max_replay_ms,
               struct backup_due *out) {
  struct bases bases = {0};
  struct catalog c = {0};
  *out = (struct backup_due){.due = true};
  int rc = bases_list(bucket, cluster, NULL, NULL, &bases);
  const struct base_info *newest = NULL;
  for (size_t i = 0; i < bases.count; i++)
    if (!newest || !wal_pos_before(&bases.all[i].pos, &newest->pos)) newest = &bases.all[i];
  if (newest) rc = bases_check_usable(bucket, newest, NULL);
  if (newest && rc == DW_OK) {
    rc = catalog_load(&c, bucket, cluster, newest->pos.lsn);
    if (rc == DW_OK) rc = judge(&c, newest, node, max_replay_ms, out);
  } else if (newest && (rc == DW_CORRUPT || rc == DW_NOT_FOUND)) {
    rc = DW_OK;
  }
  catalog_free(&c);
  bases_free(&bases);
  return rc;
}
