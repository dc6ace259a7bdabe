/* See rejoin.h. */
#include "engine/shard/rejoin.h"

#include "engine/log_readers/log_readers.h"
#include "engine/shard/shard.h"
#include "wal/base/status.h"
#include "wal/wal.h"

struct copy_search {
  dw_lsn shared_lsn, gain_lsn;
  struct buf scratch;
};

static int refuse_copied_keys(void *arg, const struct wal_block *b) {
  struct copy_search *s = arg;
  const uint8_t *raw;
  size_t n, at = 0;
  struct wal_commit c;
  if (b->h.first_lsn >= s->gain_lsn) return DW_NOT_FOUND;
  if (b->h.kind != BLOCK_COMMITS) return DW_OK;
  int rc = wal_block_raw(b, &s->scratch, &raw, &n);
  for (dw_lsn lsn = b->h.first_lsn; rc == DW_OK && (rc = payload_next_commit(raw, n, &at, &c)) == DW_OK; lsn++)
    if (lsn > s->shared_lsn && lsn < s->gain_lsn && commit_has_extension(&c, EXT_MOVED_IN))
      return dw_fail(DW_DIVERGED, "a rejoin would lose the keys of a finished slot move. See 'dabbawal doctor'");
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* An ordinary failover can lose the last step of a move, but not its copy, and the new primary then repeats that step.
 * If the log is trimmed, engine_part refuses the rejoin. */
int shard_check_rejoin(dw_engine *e, dw_lsn shared_lsn) {
  struct copy_search s = {shared_lsn, shard_last_gain(e), {0}};
  const int rc = s.gain_lsn > shared_lsn ? log_visit_blocks(e, shared_lsn, refuse_copied_keys, &s) : DW_OK;
  buf_free(&s.scratch);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}
