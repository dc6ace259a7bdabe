/* See backup_due.h. */
#include "replication/archive/backup/backup_due.h"

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/backup/restore_range.h"
#include "replication/archive/log/unreadable.h"

static int judge(struct catalogue *c, const struct base_info *base, const struct wal_pos *node, uint64_t max_replay_ms,
                 struct backup_due *out) {
  struct reach reach;
  const struct reach wanted = {.epoch = node->epoch, .lsn = node->lsn};
  const int rc = reach_readable(c, &base->pos, UINT64_MAX, UNREADABLE_PROBE_ALL, &reach);
  if (rc) return rc;
  out->lsn = base->pos.lsn;
  out->bytes = base->bytes;
  out->replay_ms = reach_replay_ms(reach.lsn - base->pos.lsn, reach.bytes);
  if (out->replay_ms > max_replay_ms) return DW_OK;
  if (reach_before(&reach, &wanted)) {
    const struct wal_pos *end = c->run_count ? &c->runs[c->run_count - 1].to : NULL;
    out->may_come = end && end->epoch == reach.epoch && end->lsn == reach.lsn;
  } else {
    out->due = false;
  }
  return DW_OK;
}

int backup_due(struct bucket *bucket, const struct hash128 *cluster, const struct wal_pos *node, uint64_t max_replay_ms,
               struct backup_due *out) {
  struct bases bases = {0};
  struct catalogue c = {0};
  *out = (struct backup_due){.due = true};
  int rc = bases_list(bucket, cluster, NULL, NULL, &bases);
  const struct base_info *newest = NULL;
  for (size_t i = 0; i < bases.count; i++)
    if (!newest || !wal_pos_before(&bases.all[i].pos, &newest->pos)) newest = &bases.all[i];
  if (newest) rc = bases_check_usable(bucket, newest, NULL);
  if (newest && rc == DW_OK) {
    rc = catalogue_load(&c, bucket, cluster, newest->pos.lsn);
    if (rc == DW_OK) rc = judge(&c, newest, node, max_replay_ms, out);
  } else if (newest && (rc == DW_CORRUPT || rc == DW_NOT_FOUND)) {
    rc = DW_OK;
  }
  catalogue_free(&c);
  bases_free(&bases);
  return rc;
}
