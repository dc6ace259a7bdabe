/* See time_freeze.h. cluster_time.c implements the frozen clock itself. */
#include "engine/clock/time_freeze.h"

#include "engine/clock/cluster_time.h"
#include "engine/commit/batch_v2.h"
#include "engine/expiry/sweep.h"
#include "wal/base/bytes.h"

#define FROZEN_KEY "\0stands" /* in NS_SYSTEM; older releases ignore the key and use the current time */
#define RESUMED_KEY "went-on" /* in NS_CLUSTER: the frozen time as a u64. Nothing reads it */

static int see_time(void *arg, const char *val, size_t n) {
  if (n == 8) *(uint64_t *)arg = get_u64(val);
  return DW_OK;
}

static int look(struct store *s, const void *key, size_t klen, uint64_t *time_ns) {
  *time_ns = 0;
  const int rc = s->ops->look(s, key, klen, see_time, time_ns);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int time_freeze_read_bound(struct store *s, uint64_t *time_ns) {
  uint8_t unused[8];
  struct wal_op op;
  cluster_time_bound_op(0, unused, &op);
  return look(s, op.key, op.klen, time_ns);
}

int time_freeze_load(struct store *s, uint64_t *time_ns) {
  uint64_t upto = 0;
  *time_ns = 0;
  int rc = store_value_tag(s) ? look(s, FROZEN_KEY, sizeof FROZEN_KEY - 1, time_ns) : DW_OK;
  if (rc == DW_OK && *time_ns) rc = time_freeze_read_bound(s, &upto);
  if (upto != *time_ns) *time_ns = 0;
  return rc;
}

static int has_any(struct store *s, uint8_t ns, bool *yes) {
  struct store_iter *it;
  int rc = s->ops->iter_create(s, ns, &it);
  if (rc) return rc;
  it->ops->iter_first(it);
  *yes |= it->ops->iter_valid(it);
  rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

int time_freeze_set(struct store *s, const struct wal_pos *pos, uint64_t time_ns, bool *frozen) {
  bool ends = false;
  int rc = has_any(s, NS_DEADLINES, &ends);
  if (rc == DW_OK) rc = has_any(s, NS_RESERVATIONS, &ends);
  if (rc) return rc;
  *frozen = *frozen && ends && time_ns;
  uint8_t val[8];
  struct wal_op ops[2] = {
      {*frozen ? OP_PUT : OP_DELETE, (const uint8_t *)FROZEN_KEY, sizeof FROZEN_KEY - 1, val, *frozen ? 8 : 0}};
  cluster_time_bound_op(time_ns, val, &ops[1]);
  return s->ops->write(s, NULL, 0, ops, 2, pos);
}

/* Always writes the commit, even if the clock already runs, because the caller retries after a commit that was
 * rejected or is in doubt. */
static int resume(dw_engine *e, dw_lsn *lsn) {
  uint8_t frozen_at[8];
  if (engine_role(e) != DW_PRIMARY)
    return dw_fail(DW_READ_ONLY, "cannot resume expiry on a follower; send the request to the primary");
  if (engine_format(e) < BATCH_NEWER_BLOCK) return DW_OK; /* format 1 has no TTLs, so its clock is never frozen */
  dw_batch *batch = dw_batch_create();
  if (!batch) return dw_fail_nomem(sizeof *batch);
  put_u64(frozen_at, cluster_time_resume(e));
  int rc = batch_put_in(batch, NS_CLUSTER, RESUMED_KEY, sizeof RESUMED_KEY - 1, frozen_at, sizeof frozen_at);
  if (rc == DW_OK) rc = dw_write(e, NULL, batch, lsn);
  dw_batch_destroy(batch);
  sweep_wake(e);
  return rc;
}

int dw_go_on(dw_engine *e, dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  int rc = e ? engine_ours(e) : dw_fail_null("dw_go_on", "the engine");
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  rc = resume(e, lsn);
  engine_call_end(e, call);
  return rc;
}
