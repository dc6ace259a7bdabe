/* An idempotency token does not travel over links. So if this cluster loses a commit that another one has pulled, the
 * write returns without its token, and a retry would repeat it. Only a token from before the loss can be such a retry
 * (recovery.h). The end of a reservation likewise returns without its record. */
#include "engine/clock/cluster_time.h"
#include "engine/core/live_options.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"
#include "engine/policy/policies.h"
#include "engine/txn/token_internal.h"
#include "engine/txn/token_mark.h"
#include "wal/base/service/clock.h"

/* ---- losses ---------------------------------------------------------------------------------------- */

int recovery_record_loss(struct merge *m, struct write_view *v, bool *changed) {
  const dw_lsn epoch_start = greatest(engine_newest_epochs(m->engine, false).restart, (dw_lsn)1);
  const struct merge_row lsn = {.kind = ROW_LOSS, .number = epoch_start};
  const struct merge_row time = {.kind = ROW_LOSS_TIME, .number = token_times_latest_ms(m->engine, merge_write_ms(v))};
  const int rc = merge_rows_raise(&m->state.progress, &lsn, changed);
  return rc ? rc : merge_rows_raise(&m->state.progress, &time, changed);
}

int recovery_note_loss(struct merge *m, struct write_view *v, const struct merge_row *seen, bool *changed) {
  const struct merge_state *s = &m->state;
  if (!merge_is_lost_write(m->engine, s, seen->origin, seen->number) || !merge_lacks(s, seen) ||
      seen->number <= merge_rows_seen(&s->progress, seen->holder, row_prefix(seen), seen->origin))
    return DW_OK;
  return recovery_record_loss(m, v, changed);
}

/* An earlier release has stored a loss without its time. That counts as the future, until the upkeep corrects it. */
static uint64_t loss_time(const struct merge_state *s) {
  const uint64_t ms = merge_rows_number(&s->progress, ROW_LOSS_TIME);
  return ms || !merge_rows_number(&s->progress, ROW_LOSS) ? ms : UINT64_MAX;
}

uint64_t recovery_corrected_loss_ms(dw_engine *e, const struct merge_state *s) {
  const uint64_t loss_ms = loss_time(s);
  const bool asks_others = loss_ms != UINT64_MAX && recovery_knows_other_cluster(s);
  const uint64_t now_ms = greatest(env_wall_ms(engine_env(e)), asks_others ? merge_fastest_ms(e) : 0);
  if (loss_ms <= now_ms) return 0;
  const uint64_t latest_ms = token_times_latest_ms(e, now_ms);
  return loss_ms > latest_ms + LINKED_CLOCK_MAX_OFFSET_MS ? latest_ms : 0;
}

/* Returns the first LSN of the newest epoch that may have lost a write, or 0. The first attempt probably had the
 * retry's options or the defaults. A policy may have changed either. */
static dw_lsn last_possible_loss(dw_engine *e, const struct block_need *need, bool skips_last) {
  const struct newest_epochs epochs = engine_newest_epochs(e, skips_last);
  const struct commit_defaults usual = live_commit_defaults(engine_live_options(e));
  const bool is_synced = need->durability == DW_DURABILITY_DISK && usual.durability == DW_DURABILITY_DISK;
  const bool is_copied = need->mode == DW_SYNC && usual.mode == DW_SYNC && !policies_in_use(e);
  return greatest(epochs.gap, greatest(is_copied ? 0 : epochs.promotion, is_synced ? 0 : epochs.restart));
}

dw_lsn recovery_last_possible_loss(dw_engine *e) {
  return last_possible_loss(e, &(struct block_need){.mode = DW_SYNC, .durability = DW_DURABILITY_DISK}, false);
}

static bool lacks_confirmation(dw_engine *e, dw_lsn loss, struct slice prefix, bool counts_pullers) {
  const struct merge_state *s = &merge_of(e)->state;
  EACH_ROW(r, &s->progress, ROW_PULLED) {
    if (counts_pullers && puller_lacks_clearance(s, r, loss, prefix)) return true;
  }
  return loss && recovery_find_unconfirmed(e, s, loss - 1, prefix);
}

/* A cluster that joins confirms nothing until it has its snapshot. New tokens need not wait for that. */
int recovery_note_join(struct merge *m) {
  const struct merge_row row = {.kind = ROW_SETTLED, .number = recovery_last_possible_loss(m->engine)};
  if (!row.number || lacks_confirmation(m->engine, row.number, (struct slice){0}, true)) return DW_OK;
  return merge_rows_raise(&m->state.progress, &row, &(bool){false});
}

/* ---- the checks ------------------------------------------------------------------------------------ */

static int await_others(dw_engine *e) {
  merge_tasks_request_mark(e);
  return dw_fail(DW_TIMEOUT,
                 "this attempt did nothing, but a linked cluster may have an earlier attempt that this cluster "
                 "has lost. Try again with the same token or id; see `dabbawal link list` and `dabbawal merge status`");
}

static int refuse(dw_engine *e, bool is_behind) {
  if (cluster_time_is_frozen(e))
    return dw_fail(DW_UNSUPPORTED, "nothing was done now: a restore has frozen this cluster's clock, so it cannot tell "
                                   "whether this token belongs to a write that it has lost; run `dabbawal go-on`");
  if (is_behind)
    return token_fail_stale("nothing was done now, and the outcome of any earlier attempt is unknown: this cluster has "
                            "lost writes, and cannot tell a token's age while its clock is behind that of a linked "
                            "cluster or a client. Correct the wrong clock, or use DW.TOKEN");
  return token_fail_stale("nothing was done now, and the outcome of any earlier attempt is unknown: since the "
                          "idempotency token was made, this cluster has lost writes, which links return without their "
                          "tokens. Check the keys");
}

/* Returns the last LSN of the earlier epoch that has marked the token, 0 if the history lacks that epoch, or UINT64_MAX
 * if there is no such mark. */
static dw_lsn end_of_marked_epoch(dw_engine *e, const struct merge_state *s, const dw_token *t) {
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (r->origin.cluster == s->cluster && token_is_of_epoch(t, r->origin.id)) return engine_epoch_end(e, r->origin.id);
  }
  return UINT64_MAX;
}

/* Random bits can look like a mark, so that counts only while a retry can still arrive. */
static bool precedes_loss(struct write_view *v, uint64_t made_ms, dw_lsn epoch_end) {
  const struct merge_state *s = &merge_of(write_view_engine(v))->state;
  const uint64_t loss_ms = loss_time(s);
  if (epoch_end == UINT64_MAX) return made_ms <= loss_ms;
  const uint64_t retry_ms = write_view_options(v)->token_ms + TOKEN_AHEAD_MS;
  return epoch_end < merge_rows_number(&s->progress, ROW_LOSS) && made_ms - least(made_ms, retry_ms) <= loss_ms;
}

/* The token has the cluster's time, which may be ahead of all clocks. */
static uint64_t earliest_first_attempt(struct write_view *v, const dw_token *t) {
  const uint64_t wall_ms = env_wall_ms(engine_env(write_view_engine(v)));
  return least(token_ms(t->bytes), wall_ms - least(wall_ms, (uint64_t)TOKEN_MIN_KEEP_MS));
}

/* A token without a mark can be a retry although it is newer than the epoch: the epoch may have begun on a slow clock,
 * or the former primary may still be running. So it waits for the other clusters too, unless a promotion rules out
 * both. */
int recovery_check_token(struct write_view *v, const dw_token *t, const struct block_need *need,
                         enum token_attempt attempt, bool has_key) {
  dw_engine *e = write_view_engine(v);
  const struct merge *m = merge_of(e);
  const struct merge_state *s = &m->state;
  const struct slice all_keys = {0};
  const uint64_t made_ms = attempt == ATTEMPT_REPEAT ? earliest_first_attempt(v, t) : token_ms(t->bytes);
  if ((attempt == ATTEMPT_FIRST && made_ms > m->epoch_began_ms) || token_is_of_epoch(t, m->origin.id)) return DW_OK;
  const bool is_linked = has_key && s->any_linked;
  /* Unlinking keeps the writes that links have returned. */
  if (!is_linked && !merge_has_ever_left(&s->progress, s->cluster, all_keys)) return DW_OK;
  const dw_lsn epoch_end = end_of_marked_epoch(e, s, t);
  if (precedes_loss(v, made_ms, epoch_end))
    return refuse(e, loss_time(s) > write_view_now_ms(v) + LINKED_CLOCK_MAX_OFFSET_MS);
  if (!is_linked) return DW_OK;
  const bool is_old =
      made_ms <= m->epoch_began_ms + token_times_lead_ms(m) || epoch_end != UINT64_MAX || attempt == ATTEMPT_REPEAT;
  if ((is_old || recovery_is_unfinished(s)) && recovery_awaits_others(e, s, all_keys)) return await_others(e);
  const bool counts_pullers = is_old || m->epoch_start == START_BY_TAKEOVER;
  if (!counts_pullers && !s->pulls) return DW_OK; /* without links, it gets neither lost writes nor a confirmation */
  const dw_lsn loss = last_possible_loss(e, need, !is_old && m->epoch_start == START_IN_SUCCESSION);
  if (!is_old && loss <= merge_rows_number(&s->progress, ROW_SETTLED)) return DW_OK;
  return lacks_confirmation(e, loss, all_keys, counts_pullers) ? await_others(e) : DW_OK;
}

/* Stock must be exact, so no failover may lose the end of its reservation. For other counters,
 * recovery_note_returned_write cancels the refund once a lost write has returned. */
int recovery_check_reservation(struct write_view *v, const void *key, size_t klen, dw_lsn reserved, bool refunds) {
  dw_engine *e = write_view_engine(v);
  const struct slice name = {key, klen};
  struct merge *m = merge_of(e);
  const struct merge_rule rule = merge_rule_of(&m->state, name);
  const bool spends = !refunds && rule_is_exclusive(rule);
  const int rc = spends ? recovery_check_spending(m, v, name, "confirm a reservation") : DW_OK;
  if (rc || rule.kind == MERGE_BOUNDED) return rc ? rc : write_view_require_failover_safety(v);
  if (!refunds || recovery_waits(m, name)) return DW_OK; /* the refund itself reports a recovery */
  const dw_lsn loss = recovery_last_possible_loss(e);
  return loss > reserved && lacks_confirmation(e, loss, name, true) ? await_others(e) : DW_OK;
}
