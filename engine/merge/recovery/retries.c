/* An idempotency token does not travel over links. So if this cluster loses a commit that another one has pulled, the
 * write returns without its token, and a retry would repeat it. Only a token from before the loss can be such a retry
 * (recovery.h). The end of a reservation likewise returns without its record. */
#include "engine/clock/cluster_time.h"
#include "engine/core/live_options.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"
#include "engine/policy/policies.h"
#include "engine/txn/token_internal.h"

/* An epoch that does not continue the time of a primary starts from the machine's clock. If that is slow, the tokens of
 * lost writes seem to be from this epoch, and only the clocks of the other clusters show that they are older. */
static bool may_have_slow_clock(const struct merge *m) {
  return !m->has_heard_primary || recovery_is_unfinished(&m->state);
}

int recovery_note_loss(struct merge *m, struct write_view *v, const struct merge_row *seen, bool *changed) {
  struct merge_state *s = &m->state;
  if (!merge_is_lost_write(m->engine, s, seen->origin, seen->number) || !merge_lacks(s, seen) ||
      seen->number <= merge_rows_seen(&s->progress, seen->holder, row_prefix(seen), seen->origin))
    return DW_OK;
  const struct merge_row loss = {.kind = ROW_LOSS, .number = write_view_lsn(v)};
  const int rc = merge_rows_raise(&s->progress, &loss, changed);
  if (rc || !may_have_slow_clock(m)) return rc;
  const struct merge_row time = {.kind = ROW_LOSS_TIME, .number = least(merge_epoch_start_ms(v), merge_write_ms(v))};
  return merge_rows_raise(&s->progress, &time, changed);
}

/* Returns the first LSN of the newest epoch that may have lost a write, or 0. The first attempt probably had the
 * retry's options or the defaults. A policy may have changed either. */
static dw_lsn last_possible_loss(dw_engine *e, const struct recent_epochs *epochs, const struct block_need *need) {
  const struct commit_defaults usual = live_commit_defaults(engine_live_options(e));
  const bool is_synced = need->durability == DW_DURABILITY_DISK && usual.durability == DW_DURABILITY_DISK;
  const bool is_copied = need->mode == DW_SYNC && usual.mode == DW_SYNC && !policies_in_use(e);
  return greatest(epochs->gap, greatest(is_copied ? 0 : epochs->promotion, is_synced ? 0 : epochs->restart));
}

static bool lacks_confirmation(dw_engine *e, dw_lsn loss, struct slice prefix) {
  return loss && recovery_find_unconfirmed(e, &merge_of(e)->state, loss - 1, prefix);
}

static int await_others(dw_engine *e) {
  merge_tasks_request_mark(e);
  return dw_fail(DW_TIMEOUT, "this attempt did nothing, but a linked cluster may have an earlier one that this cluster "
                             "has lost. Try again with the same token or id; see `dabbawal link list`");
}

static int refuse(dw_engine *e, bool is_behind) {
  if (cluster_time_is_frozen(e))
    return dw_fail(DW_UNSUPPORTED, "nothing was done now: a restore has frozen this cluster's clock, so it cannot tell "
                                   "whether this token belongs to a write that it has lost; run `dabbawal go-on`");
  if (is_behind)
    return token_fail_stale("nothing was done now, and the outcome of any earlier attempt is unknown: this cluster has "
                            "lost writes, and it cannot tell the age of an idempotency token while its clock is behind "
                            "that of a linked cluster. Correct the wrong clock");
  return token_fail_stale("nothing was done now, and the outcome of any earlier attempt is unknown: since the "
                          "idempotency token was made, this cluster has lost writes, which links return without their "
                          "tokens. Check the keys");
}

int recovery_check_token(struct write_view *v, uint64_t made_ms, const struct block_need *need, bool is_first_attempt) {
  dw_engine *e = write_view_engine(v);
  const struct merge *m = merge_of(e);
  const struct merge_state *s = &m->state;
  if (!s->any_linked) return DW_OK;
  const uint64_t loss_ms = is_first_attempt ? 0 : merge_rows_number(&s->progress, ROW_LOSS_TIME);
  const bool precedes_loss = made_ms <= loss_ms;
  /* The stored time alone would keep refusing tokens after a fast clock has been corrected. */
  const bool asks_others = precedes_loss || (!is_first_attempt && may_have_slow_clock(m));
  if (made_ms > m->epoch_began_ms && !(asks_others && made_ms <= merge_epoch_start_ms(v))) return DW_OK;
  const struct recent_epochs epochs = engine_recent_epochs(e, least(made_ms, m->epoch_began_ms));
  if (precedes_loss || merge_rows_number(&s->progress, ROW_LOSS) > epochs.first_start)
    return refuse(e, loss_ms > write_view_now_ms(v));
  const bool waits = recovery_awaits_others(e, s, (struct slice){0}) ||
                     lacks_confirmation(e, last_possible_loss(e, &epochs, need), (struct slice){0});
  return waits ? await_others(e) : DW_OK;
}

/* Stock must be exact, so no failover may lose the end of its reservation. For other counters, recovery_end_refunds
 * cancels the refund once a lost write has returned. */
int recovery_check_reservation(struct write_view *v, const void *key, size_t klen, dw_lsn reserved, bool refunds) {
  dw_engine *e = write_view_engine(v);
  const struct slice name = {key, klen};
  if (merge_rule_of(&merge_of(e)->state, name).kind == MERGE_BOUNDED) return write_view_require_failover_safety(v);
  if (!refunds || recovery_waits(merge_of(e), name)) return DW_OK; /* the refund itself reports a recovery */
  const struct recent_epochs epochs = engine_recent_epochs(e, 0);
  const struct block_need safest = {.mode = DW_SYNC, .durability = DW_DURABILITY_DISK};
  const dw_lsn loss = last_possible_loss(e, &epochs, &safest);
  return loss > reserved && lacks_confirmation(e, loss, name) ? await_others(e) : DW_OK;
}
