/* The two-phase worlds in which a cluster loses history or a site, and the operator who cleans up afterwards. */
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/commit/batch_v2.h"
#include "engine/format/features.h"
#include "engine/policy/policies.h"
#include "engine/role/history.h"
#include "engine/role/known_nodes_run.h"
#include "tests/sim/two_phase/sim_two_phase.h"
#include "wal/base/minmax.h"

#define HOUR (3600 * SEC)

/* ---- a decision never changes ---------------------------------------------------------------------- */

void check_outcome(struct bank *b, const struct prepared_step *s) {
  struct transfer *t = &b->w->transfers[get_u32(s->id.bytes + 12)];
  if (s->state != DW_TXN_COMMITTED && s->state != DW_TXN_ABORTED) return;
  if (t->outcome && t->outcome != s->state)
    bank_violation(b, "a decision never changes", "transfer %u is %s, but was %s before", t->number,
                   dw_txn_state_name(s->state), dw_txn_state_name(t->outcome));
  t->outcome = s->state;
}

/* ---- lost history ---------------------------------------------------------------------------------- */

/* A machine that starts from a snapshot may have the time of that snapshot. Some clocks are corrected before any write.
 */
static void set_wrong_clock(struct bank *b) {
  struct bank_world *w = b->w;
  b->clock_error_ns = rng_percent(&w->r_clocks, 70) ? -(int64_t)(w->now - b->copied_at) : (int64_t)(5 * HOUR);
  b->clock_wrong_until = w->now + PICK(&w->r_clocks, 0, 0, 3, 20) * SEC;
  bank_trace(b, "its clock is wrong by %lld s", (long long)(b->clock_error_ns / (int64_t)SEC));
}

static void correct_clock(struct bank *b) {
  if (b->clock_wrong_until <= b->w->now) b->clock_error_ns = 0;
}

/* A user aborts a transfer whose commit may be lost. The protocol forbids that, but it must not become a decision. */
static void abort_blindly(struct bank *b) {
  struct bank_world *w = b->w;
  for (const struct transfer *t = w->transfers; t < w->transfers + w->transfers_n; t++)
    if (t->parts->bank == b && rng_percent(&w->r_clocks, 10))
      calls_send(b, &(struct prepared_step){.action = PREPARED_ABORT, .id = t->id});
}

static void lose_history(struct bank *b) {
  struct bank_world *w = b->w;
  calls_drop_resolver(b);
  if (w->wrong_clocks && b == w->banks) set_wrong_clock(b);
  bank_roll_back(b, (enum bank_return)rng_below(&w->r_disaster, BANK_RETURNS));
  correct_clock(b);
  w->transfers_before_gap = w->transfers_n;
  b->gap_epoch = history_get(b->primary->e).gap_epoch;
  b->latest_gap_ms = greatest(b->latest_gap_ms + 1, history_get(b->primary->e).gap_ms);
  if (w->wrong_clocks) abort_blindly(b);
}

/* A new node saves its list of known nodes with its first tick. A copy without that list enables no feature for a day.
 */
static void take_copy(struct bank *b) {
  struct bank_world *w = b->w;
  const struct bank_node *n = rng_percent(&w->r_disaster, 40) ? b->primary : b->follower;
  if (n->e && known_first_save_pending(n->e)) return;
  bank_copy(b, n);
  if (w->wrong_clocks && b == w->banks && rng_percent(&w->r_clocks, 50)) w->now += 3 * HOUR;
}

/* The clusters' clocks differ, so the id of a later transfer can also seem to predate a gap. */
static bool may_need_operator(const struct transfer *t, const dw_prepared *p) {
  return t->number < t->parts->bank->w->transfers_before_gap || (p->participant && p->predates_gap);
}

/* The decider cannot tell an id that it has not prepared from a lost one, unless the id is marked and later than the
 * gap. */
static bool is_unheard_after_gap(const struct transfer *t, const dw_prepared *p) {
  const struct bank *decider = t->parts->bank;
  dw_prepared stored;
  if (!decider->primary->e || t->running || !decider->gap_epoch) return false;
  if (dw_prepared_get(decider->primary->e, NULL, &p->id, &stored) == DW_OK && stored.state != DW_TXN_FORGOTTEN)
    return false;
  return !t->marked || get_big_endian(t->id.bytes, 6) <= decider->latest_gap_ms;
}

/* The operator knows the true outcome. The later transfers must finish without help. */
static int resolve_by_force(void *bank, const dw_prepared *p) {
  struct bank *b = bank;
  const struct transfer *t = &b->w->transfers[get_u32(p->id.bytes + 12)];
  const enum prepared_action action = p->state != DW_TXN_PREPARED      ? PREPARED_FORGET
                                      : t->outcome == DW_TXN_COMMITTED ? PREPARED_COMMIT
                                                                       : PREPARED_ABORT;
  if (may_need_operator(t, p) || is_unheard_after_gap(t, p))
    calls_send(b, &(struct prepared_step){.action = action, .id = p->id, .flags = DW_PREPARED_FORCE});
  return DW_OK;
}

void operator_step(struct bank *b) {
  if (b->w->disaster == DISASTER_HISTORY && b->primary->e)
    BANK_MUST(b, prepared_each(b->primary->e, NULL, resolve_by_force, b));
}

/* ---- a lost site ----------------------------------------------------------------------------------- */

static int write_policies(void *record, struct write_view *v, dw_batch *out) {
  struct buf value = {0};
  int rc = write_view_require_feature(v, out, BLOCK_FEATURE_POLICIES);
  if (rc == DW_OK) rc = features_require(write_view_engine(v), out, BLOCK_FEATURE_POLICIES);
  if (rc == DW_OK) rc = policy_record_encode(record, &value);
  if (rc == DW_OK)
    rc = batch_put_in(out, NS_POLICIES, POLICY_RECORD_KEY, strlen(POLICY_RECORD_KEY), value.data, value.len);
  buf_free(&value);
  return rc;
}

static void require_second_site(struct bank *b) {
  dw_policy accounts = {.kind = DW_POLICY_PREFIX, .name = "a", .name_len = 1, .mode = DW_SYNC, .ack_regions = 1};
  b->second_site_upto = UINT64_MAX;
  bank_step(b);
  bank_write_now(b, write_policies, &(struct policy_record){.version = 1, .count = 1, .at = &accounts});
}

/* The site has all that is logged. The operator then removes the policy. */
static void lose_second_site(struct bank *b) {
  struct engine_positions at;
  b->down_until = b->follower_stalled_until = 0;
  for (unsigned i = 0; i < 20; i++) bank_step(b);
  bank_trace(b, "its second site is lost");
  engine_positions(b->primary->e, &at);
  b->second_site_upto = at.tail.lsn;
  bank_replicate(b);
  bank_write_now(b, write_policies, &(struct policy_record){.version = 2});
}

/* ---- turns ----------------------------------------------------------------------------------------- */

void disaster_begin(struct bank_world *w) {
  if (w->seed - DISASTER_FIRST_SEED >= TWO_PHASE_SEEDS) return;
  w->r_disaster = rng_make(w->seed, 6), w->r_clocks = rng_make(w->seed, 7);
  w->wrong_clocks = w->seed % 4 == 3;
  w->disaster = w->seed % 4 ? DISASTER_HISTORY : DISASTER_SITE;
  for (size_t i = 0; w->disaster == DISASTER_SITE && i < BANKS; i++) require_second_site(&w->banks[i]);
}

void disaster_step(struct bank_world *w) {
  correct_clock(w->banks);
  if (w->disaster != DISASTER_HISTORY || !rng_ppm(&w->r_disaster, 25000)) return;
  struct bank *b = &w->banks[rng_below(&w->r_disaster, BANKS)];
  if (b->copy.disk)
    lose_history(b);
  else
    take_copy(b);
}

void disaster_end(struct bank_world *w) {
  w->banks->clock_error_ns = 0;
  for (size_t i = 0; w->disaster == DISASTER_SITE && i < BANKS; i++) lose_second_site(&w->banks[i]);
}
