/* An idempotency token does not travel over links. So if this cluster loses a commit that another one has pulled, the
 * write returns without its token, and a retry would repeat it. Only a token from before the loss can be such a retry
 * (recovery.h). The end of a reservation likewise returns without its record. */
#include "engine/clock/cluster_time.h"
#include "engine/core/live_options.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"
#include "engine/policy/policies.h"
#include "engine/txn/token_internal.h"

int recovery_note_loss(struct merge *m, struct write_view *v, const struct merge_row *seen, bool *changed) {
  struct merge_state *s = &m->state;
  if (!merge_is_lost_write(m->engine, s, seen->origin, seen->number) || !merge_lacks(s, seen) ||
      seen->number <= merge_rows_seen(&s->progress, seen->holder, row_prefix(seen), seen->origin))
    return DW_OK;
  return merge_rows_raise(&s->progress, &(struct merge_row){.kind = ROW_LOSS, .number = write_view_lsn(v)}, changed);
}

/* The first attempt probably had the retry's options or the defaults. A policy may have changed either. */
static bool may_have_lost(dw_engine *e, const struct recent_epochs *since, const struct block_need *need) {
  const struct commit_defaults usual = live_commit_defaults(engine_live_options(e));
  const bool is_synced = need->durability == DW_DURABILITY_DISK && usual.durability == DW_DURABILITY_DISK;
  const bool is_copied = need->mode == DW_SYNC && usual.mode == DW_SYNC && !policies_in_use(e);
  return since->has_gap || (since->has_promotion && !is_copied) || (since->has_restart && !is_synced);
}

static bool lacks_confirmation(dw_engine *e, const struct recent_epochs *since, const struct block_need *need,
                               struct slice prefix) {
  return may_have_lost(e, since, need) && recovery_find_unconfirmed(e, &merge_of(e)->state, since->last_start, prefix);
}

static int await_others(dw_engine *e) {
  merge_tasks_request_mark(e);
  return dw_fail(DW_TIMEOUT, "this attempt did nothing, but a linked cluster may have an earlier one that this cluster "
                             "has lost. Try again with the same token or id; see `dabbawal link list`");
}

static int refuse(dw_engine *e) {
  if (cluster_time_is_frozen(e))
    return dw_fail(DW_UNSUPPORTED, "nothing was done now: a restore has frozen this cluster's clock, so it cannot tell "
                                   "whether this token belongs to a write that it has lost; run `dabbawal go-on`");
  return token_fail_stale("nothing was done now, and the outcome of any earlier attempt is unknown: since the "
                          "idempotency token was made, this cluster has lost writes, which links return without their "
                          "tokens. Check the keys");
}

int recovery_check_token(struct write_view *v, uint64_t made_ms, const struct block_need *need) {
  dw_engine *e = write_view_engine(v);
  const struct merge *m = merge_of(e);
  const struct merge_state *s = &m->state;
  if (made_ms > m->epoch_began_ms || !s->any_linked) return DW_OK;
  const struct recent_epochs since = engine_epochs_since(e, made_ms, 0);
  const struct merge_row *loss = merge_rows_match(&s->progress, ROW_LOSS, (struct slice){0});
  if (loss && loss->number > since.first_start) return refuse(e);
  const bool waits =
      recovery_awaits_others(e, s, (struct slice){0}) || lacks_confirmation(e, &since, need, (struct slice){0});
  return waits ? await_others(e) : DW_OK;
}

/* Stock must be exact, so no failover may lose the end of its reservation. For other counters, recovery_end_refunds
 * cancels the refund once a lost write has returned. */
int recovery_check_reservation(struct write_view *v, const void *key, size_t klen, dw_lsn reserved, bool refunds) {
  dw_engine *e = write_view_engine(v);
  const struct slice name = {key, klen};
  if (merge_rule_of(&merge_of(e)->state, name).kind == MERGE_BOUNDED) return write_view_require_failover_safety(v);
  if (!refunds || recovery_waits(merge_of(e), name)) return DW_OK; /* the refund itself reports a recovery */
  const struct recent_epochs since = engine_epochs_since(e, 0, reserved);
  const struct block_need safest = {.mode = DW_SYNC, .durability = DW_DURABILITY_DISK};
  return lacks_confirmation(e, &since, &safest, name) ? await_others(e) : DW_OK;
}
