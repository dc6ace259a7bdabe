/* The promotion machine (replication/election/promotion.h), case by case. The model:
 * replication_promotion_model_test.c. */
#include <stdio.h>
#include <string.h>

#include "engine/core/engine.h"
#include "replication/election/promotion.h"
#include "tests/support/check_main.h"

#define MS 1000000ull

static struct promotion p;

static struct promotion_config config(size_t peers, uint32_t acks) {
  return (struct promotion_config){
      .node_id = 1, .peers = peers, .mode = DW_SYNC, .acks = acks, .timeout_ns = 1000 * MS, .draw = 7};
}

static struct promotion_self self_at(uint64_t epoch, dw_lsn lsn) {
  return (struct promotion_self){.durable = {.lsn = lsn, .epoch = epoch}};
}

static void start(const struct promotion_config *cfg, uint64_t epoch, dw_lsn lsn) {
  struct promotion_self self = self_at(epoch, lsn);
  promotion_start(&p, cfg, &self, 0);
}

static struct msg_fenced answer(uint64_t node, uint64_t epoch, dw_lsn lsn, enum fence_verdict verdict) {
  return (struct msg_fenced){.node_id = node,
                             .role = DW_FOLLOWER,
                             .has_data = epoch != 0,
                             .priority = 100,
                             .verdict = (uint8_t)verdict,
                             .durable = {.lsn = lsn, .epoch = epoch}};
}

/* Peer i is asked `what`, and says m. */
static void says(size_t i, enum fence_what what, const struct msg_fenced *m, uint64_t now_ns) {
  enum fence_what asked;
  ck_assert(promotion_wants(&p, i, &asked));
  ck_assert_int_eq(asked, what);
  promotion_asked(&p, i);
  promotion_answer(&p, i, m, now_ns);
}

static void told(size_t i, uint64_t node, uint64_t epoch, dw_lsn lsn) {
  struct msg_fenced m = answer(node, epoch, lsn, FENCE_TOLD);
  says(i, FENCE_ASK, &m, 1);
}

static void promises(size_t i, uint64_t node, uint64_t epoch, dw_lsn lsn) {
  struct msg_fenced m = answer(node, epoch, lsn, FENCE_PROMISED);
  says(i, FENCE_PROMISE, &m, 2);
}

static void promise_self(uint64_t epoch, dw_lsn lsn) {
  ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
  struct promotion_self self = self_at(epoch, lsn);
  self.promised_epoch = promotion_epoch(&p);
  promotion_promised(&p, DW_OK, "", &self, 2);
}

static void failed(int code, const char *text) {
  const char *why;
  ck_assert_int_eq(promotion_next(&p), PROMOTION_FAILED);
  int rc = promotion_error(&p, &why);
  ck_assert_msg(rc == code && strstr(why, text), "%s: '%s' is not in: %s", dw_rc_name(rc), text, why);
  ck_assert(promotion_settled(&p));
}

/* ---- how many ---------------------------------------------------------------------------------- */

START_TEST(an_unverified_vote_matters_only_if_the_verified_voters_are_too_few) {
  const struct promotion_config cfg = config(2, 1);
  struct msg_fenced copy = answer(2, 5, 3, FENCE_TOLD);
  copy.formats.features = NODE_MAY_LACK_WRITES;
  start(&cfg, 5, 10);
  says(0, FENCE_ASK, &copy, 1);
  if (_i)
    told(1, 3, 5, 10);
  else
    promotion_unreachable(&p, 1, "refused", 1);
  promise_self(5, 10);
  copy.verdict = FENCE_PROMISED;
  says(0, FENCE_PROMISE, &copy, 2);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
  ck_assert(promotion_relies_on_unverified(&p) == !_i);
}
END_TEST

/* The claim in the second case is implausible, and must not use up the terms. */
START_TEST(a_forced_promotion_begins_an_epoch_after_that_of_the_coordinator) {
  struct promotion_config cfg = config(0, 1);
  cfg.force = true;
  cfg.coordinator_epoch = _i ? UINT64_MAX / 2 : epoch_next_term(2ull << 32, 99);
  start(&cfg, 5, 10);
  promise_self(5, 10);
  ck_assert_uint_eq(epoch_term(promotion_epoch(&p)), _i ? 1 : 4);
}
END_TEST

START_TEST(a_manual_promotion_fails_if_the_coordinator_records_a_newer_epoch) {
  struct promotion_config cfg = config(1, 1);
  cfg.mode = DW_ASYNC;
  cfg.coordinator_epoch = epoch_next_term(2ull << 32, 99);
  start(&cfg, 5, 10);
  promotion_unreachable(&p, 0, "refused", 1);
  failed(DW_STALE, "the coordinator records the newer epoch");
}
END_TEST

/* The copy is the candidate in even cases, and its voter in odd ones. The third node is down in cases 0 to 3, of which
 * the last two are manual promotions. It is empty in cases 4 and 5. */
START_TEST(a_failover_that_relies_on_a_copy_must_hear_all_voters) {
  struct promotion_config cfg = config(2, 1);
  struct promotion_self self = self_at(5, 10);
  struct msg_fenced voter = answer(2, 5, 10, FENCE_TOLD);
  cfg.min_term = _i / 2 != 1;
  self.is_copy = _i % 2 == 0;
  voter.formats.features = _i % 2 ? NODE_MAY_LACK_WRITES : 0;
  promotion_start(&p, &cfg, &self, 0);
  says(0, FENCE_ASK, &voter, 1);
  if (_i >= 4) promotion_peer_is_empty(&p, 1);
  promotion_unreachable(&p, 1, "refused", 1);
  if (_i < 2)
    failed(DW_NOT_ENOUGH_FOLLOWERS, "all voters must answer");
  else
    ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
}
END_TEST

START_TEST(a_copy_is_not_elected_if_the_voter_with_more_fails_during_the_fetch) {
  struct promotion_config cfg = config(2, 1);
  struct promotion_self self = self_at(5, 10);
  cfg.min_term = 1;
  self.is_copy = true;
  promotion_start(&p, &cfg, &self, 0);
  told(0, 2, 5, 10);
  told(1, 3, 5, 11);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_FETCH);
  promotion_fetched(&p, "closed the connection", &self, 1);
  told(0, 2, 5, 10);
  promotion_unreachable(&p, 1, "refused", 1);
  failed(DW_NOT_ENOUGH_FOLLOWERS, "all voters must answer");
}
END_TEST

/* Case 0 succeeds. In case 1 the candidate was not the last primary, and in case 2 a voter does not answer. */
START_TEST(the_last_primary_needs_no_promises_from_empty_voters_if_all_others_promise) {
  struct promotion_config cfg = config(3, 1);
  cfg.was_last_primary = _i != 1;
  start(&cfg, 1, 10);
  told(0, 2, 1, 4);
  for (size_t i = 1; i < 3; i++) {
    if (i == 1 || _i != 2) promotion_peer_is_empty(&p, i);
    promotion_unreachable(&p, i, "refused", 1);
  }
  if (_i) {
    failed(DW_NOT_ENOUGH_FOLLOWERS, "only 2 nodes can give one");
    return;
  }
  promise_self(1, 10);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promises(0, 2, 1, 4);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
}
END_TEST

START_TEST(so_many_promises_are_needed_that_every_ack_quorum_is_met) {
  for (size_t nodes = 1; nodes <= 7; nodes++)
    for (uint32_t acks = 0; acks <= 8; acks++) {
      struct promotion_config cfg = config(nodes - 1, acks);
      size_t need = promotion_need(&cfg);
      ck_assert_uint_eq(need, acks < nodes ? nodes - acks : 1);
      if (acks < nodes) ck_assert_uint_gt(need + acks + 1, nodes); /* one of them has what was acknowledged */
      cfg.force = true;
      ck_assert_uint_eq(promotion_need(&cfg), 1);
      cfg.force = false;
      cfg.mode = DW_ASYNC;
      ck_assert_uint_eq(promotion_need(&cfg), 1);
      cfg.mode = DW_SEMI_SYNC;
      ck_assert_uint_eq(promotion_need(&cfg), need);
    }
}
END_TEST

/* What its primary had may become known while it asks. */
START_TEST(promises_are_counted_with_what_is_known_by_then) {
  for (int told = 0; told < 2; told++) {
    struct promotion_config cfg = config(2, 2); /* its own promise would do */
    start(&cfg, 1, 10);
    if (told) promotion_count_with(&p, DW_SYNC, 1);
    promotion_unreachable(&p, 0, "gone", 1);
    promotion_unreachable(&p, 1, "gone", 1);
    if (told)
      failed(DW_NOT_ENOUGH_FOLLOWERS, "needs 2 promises (votes) with 3 nodes and 1 acks");
    else
      ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
  }
}
END_TEST

START_TEST(promises_are_collected_and_the_epoch_begins) {
  struct promotion_config cfg = config(2, 1);
  enum fence_what what;
  start(&cfg, 5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  told(0, 2, 5, 90);
  told(1, 3, 5, 100);
  ck_assert_uint_eq(promotion_epoch(&p), epoch_next_term(5, 7));
  ck_assert(!promotion_wants(&p, 0, &what)); /* first our own promise, durable */
  promise_self(5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promises(0, 2, 5, 95);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN); /* two of three */
  ck_assert(!promotion_wants(&p, 1, &what));
  promotion_begun(&p, DW_OK, "", 3);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGUN);
  for (size_t i = 0; i < 2; i++) {
    ck_assert(promotion_wants(&p, i, &what));
    ck_assert_int_eq(what, FENCE_BEGUN);
  }
}
END_TEST

START_TEST(a_peer_that_claims_an_impossible_epoch_does_not_use_up_the_numbers) {
  struct promotion_config cfg = config(2, 1);
  struct msg_fenced m = answer(2, 5, 90, FENCE_TOLD);
  m.promised_epoch = UINT64_MAX;
  m.promised_node = 9;
  start(&cfg, 5, 100);
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 100);
  ck_assert_uint_eq(promotion_epoch(&p), epoch_next_term(5, 7));
}
END_TEST

START_TEST(one_promise_too_few_begins_nothing) {
  struct promotion_config cfg = config(3, 1); /* three of four */
  start(&cfg, 5, 100);
  for (size_t i = 0; i < 3; i++) told(i, i + 2, 5, 100);
  promise_self(5, 100);
  promises(0, 2, 5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promotion_unreachable(&p, 1, "gone", 3);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promotion_unreachable(&p, 2, "gone too", 3);
  failed(DW_NOT_ENOUGH_FOLLOWERS, "2 of the 3 required promises");
}
END_TEST

START_TEST(one_node_under_two_addresses_and_ourselves_count_once) {
  struct promotion_config cfg = config(3, 1);
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  told(1, 2, 5, 100);
  told(2, 1, 5, 100);
  failed(DW_NOT_ENOUGH_FOLLOWERS, "needs 3 promises (votes) with 4 nodes and 1 acks, but only 2 nodes can give one");
}
END_TEST

START_TEST(a_node_without_data_has_nothing_to_promise) {
  struct promotion_config cfg = config(2, 1);
  start(&cfg, 5, 100);
  told(0, 2, 0, 0);
  told(1, 3, 0, 0);
  failed(DW_NOT_ENOUGH_FOLLOWERS, "peer 2: has no data");
}
END_TEST

/* ---- who has more ------------------------------------------------------------------------------ */

START_TEST(who_has_more_stands_in_the_way) {
  struct {
    uint64_t epoch;
    dw_lsn lsn;
    bool more;
  } cases[] = {{5, 100, false}, {5, 101, true}, {6, 1, true}, {4, 200, false}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    struct wal_pos a = {.lsn = cases[i].lsn, .epoch = cases[i].epoch}, b = {.lsn = 100, .epoch = 5};
    ck_assert(promotion_has_more(&a, &b) == cases[i].more);
    struct promotion_config cfg = config(2, 1);
    start(&cfg, 5, 100);
    told(0, 2, 5, 100);
    told(1, 3, cases[i].epoch, cases[i].lsn);
    if (cases[i].more)
      failed(DW_STALE, cases[i].epoch == 5
                           ? "node 3 (a follower) has 1 more commit than this node: its log ends at LSN 101 of epoch 5"
                           : "node 3 (a follower) has more than this node: its log ends at LSN 1 of epoch 6");
    else
      ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
  }
}
END_TEST

/* It rejoined and has not yet again what it had. Where acks were promised it can't be promoted itself, so it stands in
 * nobody's way; where they were not, whoever has most is to win. */
START_TEST(a_node_that_lacks_commits_counts_as_having_more_in_async_mode_only) {
  for (int mode = DW_ASYNC; mode <= DW_SYNC; mode++) {
    struct promotion_config cfg = config(1, 0);
    cfg.mode = (dw_mode)mode;
    start(&cfg, 5, 100);
    struct msg_fenced m = answer(2, 5, 150, FENCE_TOLD);
    m.has_data = false;
    says(0, FENCE_ASK, &m, 1);
    if (mode == DW_ASYNC)
      failed(DW_STALE, "has 50 more commits");
    else
      failed(DW_NOT_ENOUGH_FOLLOWERS, "peer 1: lacks commits that it had before it rejoined");
  }
}
END_TEST

static void told_with_priority_0(size_t i, uint64_t node, dw_lsn lsn) {
  struct msg_fenced m = answer(node, 5, lsn, FENCE_TOLD);
  m.priority = 0;
  says(i, FENCE_ASK, &m, 1);
}

static void fetched(size_t source, dw_lsn lsn, uint64_t now_ns) {
  struct promotion_self self = self_at(5, lsn);
  self.staleness_ms = UINT64_MAX;
  ck_assert_int_eq(promotion_next(&p), PROMOTION_FETCH);
  ck_assert_uint_eq(p.source, source);
  promotion_fetched(&p, "the log is damaged", &self, now_ns);
}

START_TEST(the_longest_log_is_fetched_unless_an_operator_could_promote_its_node) {
  const bool automatic = _i & 1, priority_0 = _i & 2;
  struct promotion_config cfg = config(3, 1);
  cfg.min_term = automatic;
  cfg.max_lag_ms = 10;
  start(&cfg, 5, 100);
  told(0, 2, 5, 110);
  if (priority_0)
    told_with_priority_0(1, 3, 120);
  else
    told(1, 3, 5, 120);
  promotion_tick(&p, 500 * MS); /* the old primary is silent */
  if (!automatic && !priority_0) {
    failed(DW_STALE, "node 3 (a follower) has 20 more commits");
    return;
  }
  fetched(1, 120, 600 * MS);
  ck_assert_uint_eq(promotion_next_tick(&p), 800 * MS);
  told(0, 2, 5, 110);
  told_with_priority_0(1, 3, 120);
  promise_self(5, 120); /* without waiting for the old primary again */
  ck_assert_uint_eq(promotion_next_tick(&p), 1000 * MS);
}
END_TEST

START_TEST(nothing_is_fetched_from_a_running_primary_or_if_it_would_be_too_old) {
  struct promotion_config cfg = config(1, 1);
  struct promotion_self self = self_at(5, 100);
  struct msg_fenced m = answer(2, 5, 120, FENCE_TOLD);
  cfg.min_term = 1;
  cfg.max_lag_ms = 10;
  self.staleness_ms = UINT64_MAX;
  m.staleness_ms = 11;
  m.role = _i ? DW_PRIMARY : DW_FOLLOWER;
  promotion_start(&p, &cfg, &self, 0);
  says(0, FENCE_ASK, &m, 1);
  failed(DW_STALE, _i ? "To replace a running primary" : "its data is 11 ms old");
}
END_TEST

/* An earlier promotion has fetched the log, and this node's own age is unknown. */
START_TEST(the_age_of_a_source_counts_if_this_node_has_its_whole_log) {
  static const struct {
    uint64_t epoch, lsn, age_ms;
    uint32_t priority, min_term;
    bool primary, lacks;
    const char *refusal;
  } cases[] = {{5, 120, 900, .min_term = 1},
               {5, 110, 900, .min_term = 1, .priority = 100},
               {5, 120, 900, .min_term = 0},
               {5, 120, 901, .min_term = 1, .refusal = "its data is 1001 ms old"},
               {5, 120, UINT64_MAX, .min_term = 1, .refusal = "unknown"},
               {4, 110, 0, .min_term = 1, .refusal = "unknown"},
               {5, 120, 0, .priority = 100, .refusal = "unknown"},
               {5, 120, 0, .min_term = 1, .primary = true, .refusal = "unknown"},
               {5, 110, 0, .min_term = 1, .lacks = true, .refusal = "unknown"}};
  struct promotion_config cfg = config(1, 1);
  struct promotion_self self = self_at(5, 120);
  struct msg_fenced m = answer(2, cases[_i].epoch, cases[_i].lsn, FENCE_TOLD);
  cfg.min_term = cases[_i].min_term;
  cfg.max_lag_ms = 1000;
  self.staleness_ms = UINT64_MAX;
  m.staleness_ms = cases[_i].age_ms;
  m.priority = cases[_i].priority;
  m.role = cases[_i].primary ? DW_PRIMARY : DW_FOLLOWER;
  m.has_data = !cases[_i].lacks;
  promotion_start(&p, &cfg, &self, 0);
  says(0, FENCE_ASK, &m, 100 * MS);
  if (cases[_i].refusal)
    failed(DW_STALE, cases[_i].refusal);
  else
    ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
}
END_TEST

/* In case 0 the other voters' promises cover every acknowledged write. */
START_TEST(a_source_that_cannot_send_its_log_is_passed_over_only_if_that_is_safe) {
  struct promotion_config cfg = config(2, _i == 1 ? 0 : 1);
  cfg.min_term = _i != 2;
  cfg.mode = _i == 3 ? DW_SEMI_SYNC : DW_SYNC;
  start(&cfg, 5, 100);
  for (int attempt = 0; attempt < 3; attempt++) {
    told(0, 2, 5, 100);
    told_with_priority_0(1, 3, 120);
    if (attempt < 2) fetched(1, 100, 1);
  }
  if (_i)
    failed(DW_STALE, "Fetching them failed: the log is damaged");
  else
    ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
}
END_TEST

START_TEST(a_node_that_dropped_commits_is_promoted_only_after_it_has_fetched_them) {
  const struct promotion_config cfg = config(1, 1);
  struct promotion_self self = self_at(5, 100);
  self.lacks = true;
  promotion_start(&p, &cfg, &self, 0);
  told_with_priority_0(0, 2, _i ? 120 : 100);
  if (!_i) {
    failed(DW_STALE, "commits that it dropped");
    return;
  }
  fetched(0, 120, 1);
  told_with_priority_0(0, 2, 120);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
}
END_TEST

START_TEST(a_promise_with_a_longer_log_does_not_count) {
  struct promotion_config cfg = config(2, 1);
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  told(1, 3, 5, 100);
  promise_self(5, 100);
  promises(0, 2, 5, 101); /* it came while we asked */
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promises(1, 3, 5, 100); /* enough without it: what only node 2 has was never acknowledged by two */
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
  cfg = config(1, 0); /* but all are needed here */
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  promise_self(5, 100);
  promises(0, 2, 5, 101);
  failed(DW_STALE, "has 1 more commit than");
}
END_TEST

START_TEST(force_is_content_with_itself_and_less) {
  struct promotion_config cfg = config(2, 1);
  cfg.force = true;
  cfg.max_lag_ms = 1;
  struct promotion_self self = self_at(5, 100);
  self.staleness_ms = UINT64_MAX;
  promotion_start(&p, &cfg, &self, 0);
  told(0, 2, 9, 500);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT); /* who answers in time is heard: for the epoch's number */
  promotion_unreachable(&p, 1, "gone", 1);
  ck_assert_uint_gt(promotion_epoch(&p), 9);
  promise_self(5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
}
END_TEST

START_TEST(data_that_is_too_old_or_of_unknown_age_is_refused_if_asked) {
  uint64_t ages[] = {1000, 1001, UINT64_MAX};
  const char *why[] = {NULL, "1001 ms old, and the limit for a promotion is 1000",
                       "the age of this node's data is unknown"};
  for (int i = 0; i < 3; i++) {
    struct promotion_config cfg = config(1, 1);
    cfg.max_lag_ms = 1000;
    struct promotion_self self = self_at(5, 100);
    self.staleness_ms = ages[i];
    promotion_start(&p, &cfg, &self, 0);
    told(0, 2, 5, 100);
    if (why[i])
      failed(DW_STALE, why[i]);
    else
      ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
  }
}
END_TEST

/* ---- time, others ------------------------------------------------------------------------------ */

START_TEST(silence_costs_half_the_time_when_asking_and_all_of_it_when_promising) {
  struct promotion_config cfg = config(2, 1);
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  ck_assert_uint_eq(promotion_next_tick(&p), 500 * MS);
  promotion_tick(&p, 500 * MS - 1);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promotion_tick(&p, 500 * MS);
  promise_self(5, 100);
  ck_assert_uint_eq(promotion_next_tick(&p), 1000 * MS);
  promotion_tick(&p, 1000 * MS - 1);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promotion_tick(&p, 1000 * MS);
  failed(DW_TIMEOUT, "1 of the 2 required promises");
}
END_TEST

/* A promise that comes to nothing stands in the old primary's way, also one that this node gave itself. */
START_TEST(a_stream_that_does_not_end_in_time_ends_it_before_anything_is_promised) {
  struct promotion_config cfg = config(1, 1);
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
  ck_assert_uint_eq(promotion_next_tick(&p), 1000 * MS);
  promotion_tick(&p, 1000 * MS);
  failed(DW_TIMEOUT, "stopping its replication stream");
}
END_TEST

START_TEST(a_faster_candidate_is_told_apart_from_a_missing_one) {
  struct promotion_config cfg = config(1, 0);
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  promise_self(5, 100);
  struct msg_fenced m = answer(2, 5, 100, FENCE_REFUSED);
  m.promised_epoch = promotion_epoch(&p) + 1;
  m.promised_node = 9;
  snprintf(m.text, sizeof m.text, "promised to node 9 already");
  says(0, FENCE_PROMISE, &m, 3);
  failed(DW_FENCED, "promised to node 9 already");
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  promotion_beaten(&p, 77, 9);
  failed(DW_FENCED, "node 9 was elected first");
  promotion_begun(&p, DW_OK, "", 4); /* too late: nothing comes of it */
  failed(DW_FENCED, "node 9 was elected first");
}
END_TEST

START_TEST(a_promise_to_itself_that_fails_ends_it) {
  struct promotion_config cfg = config(1, 1);
  start(&cfg, 5, 100);
  told(0, 2, 5, 100);
  struct promotion_self self = self_at(5, 100);
  promotion_promised(&p, DW_IO, "the disk says no", &self, 2);
  failed(DW_IO, "the disk says no");
}
END_TEST

START_TEST(the_epoch_is_above_everything_that_anybody_knows) {
  struct promotion_config cfg = config(2, 1);
  start(&cfg, 5, 100);
  struct msg_fenced m = answer(2, 4, 80, FENCE_TOLD);
  m.promised_epoch = 9ull << 32 | 123;
  m.promised_node = 8;
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 90);
  ck_assert_uint_eq(epoch_term(promotion_epoch(&p)), 10);
}
END_TEST

START_TEST(the_epoch_is_of_the_term_that_a_coordinator_was_told) {
  struct promotion_config cfg = config(1, 1);
  cfg.min_term = 6;
  start(&cfg, 2ull << 32 | 5, 100); /* the last primary, of term 5, is out of reach */
  promotion_unreachable(&p, 0, "gone", 1);
  promotion_tick(&p, 600 * MS);
  ck_assert_uint_eq(epoch_term(promotion_epoch(&p)), 6);
  cfg = config(2, 1);
  cfg.min_term = 3;
  start(&cfg, 9ull << 32 | 5, 100);
  told(0, 2, 5, 90);
  told(1, 3, 5, 90);
  ck_assert_uint_eq(epoch_term(promotion_epoch(&p)), 10); /* and above everything, still */
}
END_TEST

/* ---- handover ---------------------------------------------------------------------------------- */

static struct msg_fenced primary(uint64_t node, uint64_t epoch, dw_lsn lsn, bool writing, enum fence_verdict verdict) {
  struct msg_fenced m = answer(node, epoch, lsn, verdict);
  m.role = DW_PRIMARY;
  m.writing = writing;
  return m;
}

static void start_handover(uint64_t epoch, dw_lsn lsn) {
  struct promotion_config cfg = config(2, 1);
  cfg.handover = true;
  start(&cfg, epoch, lsn);
}

START_TEST(a_handover_waits_until_it_has_all_that_the_primary_has) {
  start_handover(5, 100);
  struct msg_fenced m = primary(2, 5, 110, true, FENCE_TOLD);
  enum fence_what what;
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 100);
  says(0, FENCE_PAUSE, &m, 2);
  ck_assert(!promotion_wants(&p, 0, &what));
  ck_assert_uint_le(promotion_next_tick(&p), 2 + PROMOTION_PAUSE_NS);
  struct promotion_self self = self_at(5, 110);
  promotion_self_now(&p, &self);
  promotion_tick(&p, 2 + PROMOTION_PAUSE_NS); /* we have it, but it was still writing */
  m = primary(2, 5, 111, false, FENCE_TOLD);
  says(0, FENCE_PAUSE, &m, 3 + PROMOTION_PAUSE_NS);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  self = self_at(5, 111);
  promotion_self_now(&p, &self);
  promotion_tick(&p, 3 + PROMOTION_PAUSE_NS);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT); /* the primary promises first */
  ck_assert(!promotion_wants(&p, 1, &what));
  m = primary(2, 5, 111, false, FENCE_PROMISED);
  says(0, FENCE_PROMISE, &m, 5 + PROMOTION_PAUSE_NS);
  promise_self(5, 111);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
}
END_TEST

/* On a busy machine a second is soon over. */
START_TEST(a_primary_whose_pause_ran_out_is_drained_again_and_nobody_has_promised_anything) {
  start_handover(5, 100);
  struct msg_fenced m = primary(2, 5, 100, false, FENCE_TOLD), no = primary(2, 5, 122, false, FENCE_REFUSED);
  enum fence_what what;
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 100);
  for (int i = 0; i < 3; i++) {
    says(0, FENCE_PAUSE, &m, 2);
    says(0, FENCE_PROMISE, &no, 3);
    ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
    ck_assert(!promotion_wants(&p, 1, &what));
    no.writing = true; /* or it is about to have more */
    no.durable.lsn = 100;
  }
  m = primary(2, 5, 122, false, FENCE_TOLD);
  says(0, FENCE_PAUSE, &m, 4);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promotion_tick(&p, 1000 * MS);
  failed(DW_TIMEOUT, "the primary's log ends at LSN 122, this node's at LSN 100");
}
END_TEST

START_TEST(a_handover_that_could_not_win_does_not_even_pause_the_primary) {
  struct promotion_config cfg = config(4, 1); /* four promises of five */
  cfg.handover = true;
  start(&cfg, 5, 100);
  promotion_name(&p, 3, "db5:7000");
  struct msg_fenced m = primary(2, 5, 110, true, FENCE_TOLD);
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 100);
  promotion_unreachable(&p, 2, "refused", 1);
  promotion_unreachable(&p, 3, "no route", 1);
  failed(DW_NOT_ENOUGH_FOLLOWERS, "needs 4 promises (votes) with 5 nodes and 1 acks, but only 3 nodes can give one; "
                                  "peer 3: refused; db5:7000: no route");
  start(&cfg, 5, 100); /* with one more it goes on, whatever the primary has more by now */
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 105);
  told(2, 4, 5, 100);
  promotion_unreachable(&p, 3, "no route", 1);
  says(0, FENCE_PAUSE, &m, 2);
}
END_TEST

static void ask_the_primary_to_promise(size_t peers) {
  struct promotion_config cfg = config(peers, 1);
  cfg.handover = true;
  start(&cfg, 5, 100);
  struct msg_fenced m = primary(2, 5, 100, false, FENCE_TOLD);
  says(0, FENCE_ASK, &m, 1);
  for (size_t i = 1; i < peers; i++) told(i, i + 2, 5, 100);
  says(0, FENCE_PAUSE, &m, 2);
}

START_TEST(a_handover_without_the_primarys_promise_fails_before_anybody_elses) {
  ask_the_primary_to_promise(2);
  promotion_unreachable(&p, 0, "it has died", 3);
  failed(DW_IO, "during the switchover: it has died");
  ask_the_primary_to_promise(2);
  struct msg_fenced m = primary(2, 5, 100, false, FENCE_REFUSED);
  snprintf(m.text, sizeof m.text, "its disk is full");
  says(0, FENCE_PROMISE, &m, 3);
  failed(DW_FENCED, "refused the switchover: its disk is full");
  ask_the_primary_to_promise(2);
  ck_assert_uint_eq(promotion_next_tick(&p), 1000 * MS);
  promotion_tick(&p, 1000 * MS);
  failed(DW_TIMEOUT, "the primary did not promise");
}
END_TEST

START_TEST(a_primarys_promise_that_is_under_way_is_waited_for_and_leaves_time_for_the_others) {
  ask_the_primary_to_promise(3); /* three promises of four nodes */
  promotion_asked(&p, 0);
  ck_assert_uint_eq(promotion_next_tick(&p), 1500 * MS);
  promotion_tick(&p, 1400 * MS);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  struct msg_fenced m = primary(2, 5, 100, false, FENCE_PROMISED);
  promotion_answer(&p, 0, &m, 1400 * MS);
  promise_self(5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  ck_assert_uint_eq(promotion_next_tick(&p), 1900 * MS);
  promises(1, 3, 5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
  ask_the_primary_to_promise(3);
  promotion_asked(&p, 0);
  promotion_tick(&p, 1500 * MS);
  failed(DW_TIMEOUT, "the primary did not promise");
}
END_TEST

START_TEST(the_promise_of_a_primary_counts_also_if_it_is_gone_then) {
  ask_the_primary_to_promise(3); /* three promises of four nodes */
  struct msg_fenced m = primary(2, 5, 100, false, FENCE_PROMISED);
  says(0, FENCE_PROMISE, &m, 3);
  promotion_unreachable(&p, 0, "it has died", 3);
  promise_self(5, 100);
  promotion_unreachable(&p, 0, "once more", 3);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  promises(1, 3, 5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
}
END_TEST

/* Its pause had run out: what it logged and answered before the promise fenced it is there alone. */
START_TEST(a_handover_by_a_primary_that_has_gone_on_meanwhile_fails) {
  for (int mode = DW_ASYNC; mode <= DW_SYNC; mode++) {
    ask_the_primary_to_promise(2);
    p.cfg.mode = (dw_mode)mode;
    struct msg_fenced m = primary(2, 5, 101, false, FENCE_PROMISED);
    says(0, FENCE_PROMISE, &m, 3);
    promise_self(5, 100);
    failed(DW_STALE, "has 1 more commit than");
  }
}
END_TEST

START_TEST(while_the_primary_does_not_answer_there_is_nothing_to_do) {
  start_handover(5, 100);
  struct msg_fenced m = primary(2, 5, 100, false, FENCE_TOLD);
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 100);
  promotion_asked(&p, 0);
  promotion_tick(&p, 100 * MS);
  ck_assert_uint_eq(promotion_next_tick(&p), 1000 * MS); /* in the past, it would keep the loop busy */
  promotion_tick(&p, 1000 * MS);
  failed(DW_TIMEOUT, "did not catch up in time");
}
END_TEST

START_TEST(nobody_hands_over_what_a_newer_primary_has_written) {
  struct msg_fenced old = primary(2, 4, 300, false, FENCE_TOLD), fenced = primary(3, 6, 1, false, FENCE_TOLD);
  start_handover(5, 100); /* we know better ourselves */
  says(0, FENCE_ASK, &old, 1);
  told(1, 3, 5, 100);
  failed(DW_NOT_FOUND, "but the newer epoch 5 has started");
  old.durable.epoch = 5;
  fenced.fenced = true;
  start_handover(5, 100); /* somebody else does */
  says(0, FENCE_ASK, &old, 1);
  says(1, FENCE_ASK, &fenced, 1);
  failed(DW_NOT_FOUND, "but the newer epoch 6 has started");
  start_handover(5, 100); /* our own stream brings it meanwhile */
  says(0, FENCE_ASK, &old, 1);
  told(1, 3, 5, 100);
  const struct promotion_self self = self_at(7, 400);
  promotion_self_now(&p, &self);
  promotion_tick(&p, 2);
  failed(DW_NOT_FOUND, "but the newer epoch 7 has started");
  start_handover(5, 100);
  told(0, 2, 5, 100);
  promotion_unreachable(&p, 1, "gone", 1);
  failed(DW_NOT_FOUND, "no primary is reachable; peer 2: gone");
}
END_TEST

START_TEST(a_primary_that_is_lost_or_refuses_ends_a_handover) {
  struct msg_fenced m = primary(2, 5, 100, true, FENCE_TOLD);
  start_handover(5, 100);
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 100);
  promotion_unreachable(&p, 0, "reset", 2);
  failed(DW_IO, "during the switchover: reset");
  start_handover(5, 100);
  says(0, FENCE_ASK, &m, 1);
  told(1, 3, 5, 100);
  m.verdict = FENCE_REFUSED;
  says(0, FENCE_PAUSE, &m, 2);
  failed(DW_FENCED, "refused the switchover");
}
END_TEST

/* Peer 0 is a live primary, the others are followers. All logs end at LSN 100. */
static void start_beside_primary(const struct promotion_config *cfg, uint64_t follower_staleness_ms) {
  struct msg_fenced m = primary(2, 5, 100, false, FENCE_TOLD);
  start(cfg, 5, 100);
  says(0, FENCE_ASK, &m, 1);
  for (size_t i = 1; i < cfg->peers; i++) {
    m = answer(2 + i, 5, 100, FENCE_TOLD);
    m.staleness_ms = follower_staleness_ms;
    says(i, FENCE_ASK, &m, 1);
  }
}

START_TEST(a_promotion_becomes_a_handover_if_the_cluster_depends_on_its_live_primary) {
  static const struct {
    size_t peers;
    uint32_t acks;
    dw_mode mode;
    uint64_t staleness_ms;
    uint32_t min_term;
    bool force, handover;
  } t[] = {{1, 1, DW_SYNC, .handover = true},
           {1, 1, DW_SEMI_SYNC, .handover = true},
           {1, 1, DW_SYNC, .force = true, .handover = true},
           {2, 2, DW_SYNC, .handover = true},
           {2, 1, DW_SYNC, .staleness_ms = UINT64_MAX, .handover = true}, /* the other follower does not follow */
           {4, 1, DW_SYNC, .handover = true},                             /* some promises may be refused */
           {4, 1, DW_SYNC, .force = true},
           {2, 1, DW_SYNC, .handover = false},
           {1, 1, DW_ASYNC, .handover = false},
           {1, 1, DW_SYNC, .min_term = 1}};
  for (size_t i = 0; i < sizeof t / sizeof *t; i++) {
    struct promotion_config cfg = config(t[i].peers, t[i].acks);
    cfg.mode = t[i].mode;
    cfg.force = t[i].force;
    cfg.min_term = t[i].min_term;
    start_beside_primary(&cfg, t[i].staleness_ms);
    ck_assert_msg(promotion_next(&p) == (t[i].handover ? PROMOTION_WAIT : PROMOTION_PROMISE_SELF), "case %zu", i);
    if (!t[i].handover) continue;
    struct msg_fenced m = primary(2, 5, 100, false, FENCE_TOLD);
    says(0, FENCE_PAUSE, &m, 2);
    ck_assert(!p.cfg.force); /* or the primary would not follow afterwards */
    m.verdict = FENCE_PROMISED;
    says(0, FENCE_PROMISE, &m, 2);
    ck_assert_int_eq(promotion_next(&p), PROMOTION_PROMISE_SELF);
    ck_assert(p.cfg.force == t[i].force);
  }
}
END_TEST

START_TEST(a_promotion_goes_on_if_the_primary_is_too_broken_to_hand_over) {
  enum { HANGS_IN_A_WRITE, HANGS_IN_THE_PROMISE, REFUSES, DIES, HAS_MORE };
  struct promotion_config cfg = config(1, 1);
  struct msg_fenced m = primary(2, 5, _i == HAS_MORE ? 101 : 100, _i == HANGS_IN_A_WRITE, FENCE_TOLD);
  start_beside_primary(&cfg, 0);
  says(0, FENCE_PAUSE, &m, 2);
  m.verdict = FENCE_REFUSED;
  if (_i == HANGS_IN_THE_PROMISE) promotion_asked(&p, 0);
  if (_i == REFUSES) says(0, FENCE_PROMISE, &m, 2);
  if (_i == DIES) promotion_unreachable(&p, 0, "gone", 2);
  ck_assert_uint_le(promotion_next_tick(&p), cfg.timeout_ns);
  promotion_tick(&p, 750 * MS);
  if (_i == HAS_MORE) {
    failed(DW_STALE, "use 'dabbawal switchover'");
    return;
  }
  promise_self(5, 100);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_BEGIN);
}
END_TEST

START_TEST(answers_to_nothing_change_nothing) {
  struct promotion_config cfg = config(2, 1);
  struct msg_fenced m = answer(2, 5, 100, FENCE_PROMISED);
  start(&cfg, 5, 100);
  promotion_answer(&p, 0, &m, 1); /* not asked */
  promotion_answer(&p, 2, &m, 1); /* nobody */
  promotion_unreachable(&p, 2, "nobody", 1);
  ck_assert_int_eq(promotion_next(&p), PROMOTION_WAIT);
  ck_assert(!p.peer[0].answered);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_promotion");
  TCase *t = tcase_create("machine");
  tcase_set_timeout(t, 120);
  tcase_add_loop_test(t, a_failover_that_relies_on_a_copy_must_hear_all_voters, 0, 6);
  tcase_add_test(t, a_copy_is_not_elected_if_the_voter_with_more_fails_during_the_fetch);
  tcase_add_test(t, promises_are_counted_with_what_is_known_by_then);
  tcase_add_test(t, so_many_promises_are_needed_that_every_ack_quorum_is_met);
  tcase_add_test(t, promises_are_collected_and_the_epoch_begins);
  tcase_add_test(t, a_peer_that_claims_an_impossible_epoch_does_not_use_up_the_numbers);
  tcase_add_test(t, one_promise_too_few_begins_nothing);
  tcase_add_test(t, one_node_under_two_addresses_and_ourselves_count_once);
  tcase_add_test(t, a_node_without_data_has_nothing_to_promise);
  tcase_add_test(t, who_has_more_stands_in_the_way);
  tcase_add_test(t, a_node_that_lacks_commits_counts_as_having_more_in_async_mode_only);
  tcase_add_loop_test(t, the_longest_log_is_fetched_unless_an_operator_could_promote_its_node, 0, 4);
  tcase_add_loop_test(t, nothing_is_fetched_from_a_running_primary_or_if_it_would_be_too_old, 0, 2);
  tcase_add_loop_test(t, the_age_of_a_source_counts_if_this_node_has_its_whole_log, 0, 9);
  tcase_add_loop_test(t, a_source_that_cannot_send_its_log_is_passed_over_only_if_that_is_safe, 0, 4);
  tcase_add_loop_test(t, a_node_that_dropped_commits_is_promoted_only_after_it_has_fetched_them, 0, 2);
  tcase_add_test(t, a_promise_with_a_longer_log_does_not_count);
  tcase_add_test(t, force_is_content_with_itself_and_less);
  tcase_add_test(t, data_that_is_too_old_or_of_unknown_age_is_refused_if_asked);
  tcase_add_test(t, silence_costs_half_the_time_when_asking_and_all_of_it_when_promising);
  tcase_add_test(t, a_stream_that_does_not_end_in_time_ends_it_before_anything_is_promised);
  tcase_add_test(t, a_faster_candidate_is_told_apart_from_a_missing_one);
  tcase_add_test(t, a_promise_to_itself_that_fails_ends_it);
  tcase_add_test(t, the_epoch_is_above_everything_that_anybody_knows);
  tcase_add_test(t, the_epoch_is_of_the_term_that_a_coordinator_was_told);
  tcase_add_test(t, a_handover_waits_until_it_has_all_that_the_primary_has);
  tcase_add_test(t, a_handover_that_could_not_win_does_not_even_pause_the_primary);
  tcase_add_test(t, a_primary_whose_pause_ran_out_is_drained_again_and_nobody_has_promised_anything);
  tcase_add_test(t, a_handover_without_the_primarys_promise_fails_before_anybody_elses);
  tcase_add_test(t, a_primarys_promise_that_is_under_way_is_waited_for_and_leaves_time_for_the_others);
  tcase_add_test(t, the_promise_of_a_primary_counts_also_if_it_is_gone_then);
  tcase_add_test(t, a_handover_by_a_primary_that_has_gone_on_meanwhile_fails);
  tcase_add_test(t, while_the_primary_does_not_answer_there_is_nothing_to_do);
  tcase_add_test(t, nobody_hands_over_what_a_newer_primary_has_written);
  tcase_add_test(t, a_primary_that_is_lost_or_refuses_ends_a_handover);
  tcase_add_test(t, a_promotion_becomes_a_handover_if_the_cluster_depends_on_its_live_primary);
  tcase_add_loop_test(t, a_promotion_goes_on_if_the_primary_is_too_broken_to_hand_over, 0, 5);
  tcase_add_loop_test(t, an_unverified_vote_matters_only_if_the_verified_voters_are_too_few, 0, 2);
  tcase_add_loop_test(t, a_forced_promotion_begins_an_epoch_after_that_of_the_coordinator, 0, 2);
  tcase_add_test(t, a_manual_promotion_fails_if_the_coordinator_records_a_newer_epoch);
  tcase_add_loop_test(t, the_last_primary_needs_no_promises_from_empty_voters_if_all_others_promise, 0, 3);
  tcase_add_test(t, answers_to_nothing_change_nothing);
  suite_add_tcase(s, t);
  return check_main(s);
}
