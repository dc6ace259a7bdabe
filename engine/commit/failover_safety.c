/* See failover_safety.h. */
#include "engine/commit/failover_safety.h"

#include "engine/core/internal.h"
#include "engine/role/role.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

static bool is_async(const dw_engine *e) {
  return live_commit_defaults(&e->tuned).mode == DW_ASYNC;
}

/* In async mode a promotion asks only the candidate, so every follower must have the write. */
uint32_t failover_safe_copies(dw_engine *e) {
  struct known_node nodes[DW_MAX_ACKS];
  const uint32_t voters = engine_voters(e);
  /* A node that was just promoted may know no follower yet, so only a membership record proves that there is none. */
  if (!is_async(e) && voters != 1) return engine_default_acks(e);
  return (uint32_t)(voters ? least(voters - 1, DW_MAX_ACKS) : engine_known_expected(e, nodes, DW_MAX_ACKS));
}

/* Only the default number falls while a region is out of sync. */
static struct block_need need_of(dw_engine *e, uint32_t copies) {
  const bool by_default = !is_async(e) && copies == engine_default_acks(e);
  return (struct block_need){
      .mode = DW_SYNC, .ack = DW_ACK_DURABLE, .acks = (uint16_t)copies, .default_acks = by_default};
}

bool failover_lacks_followers(dw_engine *e) {
  const struct block_need need = need_of(e, failover_safe_copies(e));
  engine_lock(e);
  const bool lacks = need.acks && gate_lacking(&e->gate, &need);
  engine_unlock(e);
  return lacks;
}

static int await_copies(dw_engine *e, const struct awaited_commit *c, uint32_t timeout_ms) {
  const struct block_need need = need_of(e, c->copies);
  engine_lock(e);
  const bool too_few =
      !gate_acked(&e->gate, &need, c->lsn) && gate_lacking(&e->gate, &need) && !role_awaits_followers(e, &need);
  engine_unlock(e);
  if (too_few) return dw_fail(DW_TIMEOUT, "too few followers are connected");
  const dw_write_options options = {
      .mode = DW_SYNC, .ack = DW_ACK_DURABLE, .acks = need.default_acks ? 0 : c->copies, .timeout_ms = timeout_ms};
  const int rc = dw_wait(e, c->lsn, &options);
  return rc == DW_TIMEOUT ? dw_fail(rc, "too few followers have confirmed it in time") : rc;
}

int failover_safety_await(dw_engine *e, const struct awaited_commit *c, uint32_t timeout_ms) {
  const int rc = c->copies ? await_copies(e, c, timeout_ms) : DW_OK;
  struct engine_positions now;
  engine_positions(e, &now);
  /* The role may have changed before the wait began. The LSN can then belong to another commit. */
  if (c->copies && (now.role != DW_PRIMARY || now.epoch != c->epoch))
    return dw_fail(DW_FENCED, "this node is no longer the primary of that epoch");
  /* A new follower's acknowledgement may have been counted in place of one that is missing. */
  if (rc == DW_OK && failover_safe_copies(e) > c->copies)
    return dw_fail(DW_TIMEOUT, "the cluster has changed meanwhile, and now requires more followers");
  return rc;
}
