/* The two-phase worlds in which a cluster loses history or a site, and the operator who cleans up afterwards. */
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/commit/batch_v2.h"
#include "engine/format/features.h"
#include "engine/policy/policies.h"
#include "engine/role/history.h"
#include "tests/sim/two_phase/sim_two_phase.h"

/* ---- a decision never changes ---------------------------------------------------------------------- */

void check_outcome(const struct bank *b, const struct prepared_step *s) {
  struct transfer *t = &b->w->transfers[get_u32(s->id.bytes + 12)];
  if (s->state != DW_TXN_COMMITTED && s->state != DW_TXN_ABORTED) return;
  if (t->outcome && t->outcome != s->state)
    bank_violation(b, "a decision never changes", "transfer %u is %s, but was %s before", t->number,
                   dw_txn_state_name(s->state), dw_txn_state_name(t->outcome));
  t->outcome = s->state;
}

/* ---- lost history ---------------------------------------------------------------------------------- */

static void lose_history(struct bank *b) {
  struct bank_world *w = b->w;
  calls_drop_resolver(b);
  bank_roll_back(b, (enum bank_return)rng_below(&w->r_disaster, BANK_RETURNS));
  w->transfers_before_gap = w->transfers_n;
}

/* The clusters' clocks differ, so the id of a later transfer can also seem to predate a gap. */
static bool may_need_operator(const struct transfer *t) {
  for (const struct transfer_part *p = t->parts; p < t->parts + t->parts_n; p++)
    if (p->bank->primary->e && get_big_endian(t->id.bytes, 6) <= history_get(p->bank->primary->e).gap_ms) return true;
  return t->number < t->parts->bank->w->transfers_before_gap;
}

/* The decider cannot tell an id that it has never heard of from a lost one that a fast clock has made. */
static bool is_unheard_soon_after_gap(const struct transfer *t, const dw_prepared *p) {
  dw_engine *decider = t->parts->bank->primary->e;
  dw_prepared stored;
  if (!decider || t->running || dw_prepared_get(decider, NULL, &p->id, &stored) != DW_NOT_FOUND) return false;
  const uint64_t gap_ms = history_get(decider).gap_ms;
  return gap_ms && get_big_endian(t->id.bytes, 6) <= gap_ms + DW_PREPARED_ID_MS;
}

/* The operator knows the true outcome. The later transfers must finish without help. */
static int resolve_by_force(void *bank, const dw_prepared *p) {
  struct bank *b = bank;
  const struct transfer *t = &b->w->transfers[get_u32(p->id.bytes + 12)];
  const enum prepared_action action = p->state != DW_TXN_PREPARED      ? PREPARED_FORGET
                                      : t->outcome == DW_TXN_COMMITTED ? PREPARED_COMMIT
                                                                       : PREPARED_ABORT;
  if (may_need_operator(t) || is_unheard_soon_after_gap(t, p))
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
  w->r_disaster = rng_make(w->seed, 6);
  w->disaster = w->seed % 4 ? DISASTER_HISTORY : DISASTER_SITE;
  for (size_t i = 0; w->disaster == DISASTER_SITE && i < BANKS; i++) require_second_site(&w->banks[i]);
}

void disaster_step(struct bank_world *w) {
  if (w->disaster != DISASTER_HISTORY || !rng_ppm(&w->r_disaster, 25000)) return;
  struct bank *b = &w->banks[rng_below(&w->r_disaster, BANKS)];
  if (b->copy.disk)
    lose_history(b);
  else
    bank_copy(b, rng_percent(&w->r_disaster, 40) ? b->primary : b->follower);
}

void disaster_end(struct bank_world *w) {
  for (size_t i = 0; w->disaster == DISASTER_SITE && i < BANKS; i++) lose_second_site(&w->banks[i]);
}
