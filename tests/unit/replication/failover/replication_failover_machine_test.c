/* What does one failover machine ask for, given what its node and the coordinator say? No cluster around it. */
#include <check.h>
#include <string.h>

#include "replication/failover/machine_internal.h"
#include "replication/failover/machine_node.h"
#include "tests/support/check_main.h"
#include "tests/support/models/failover_sim.h"
#include "wal/base/status.h"

static struct failover *alone;
static struct failover_status st;
static struct failover_action act;
static struct failover_view view;
static uint64_t now;
static uint64_t renewed;             /* by the leader */
static unsigned asked[FO_AUDIT + 1]; /* how often, by until() */

static void lone(void) {
  static struct fsim s; /* for its options */
  static struct failover_options o;
  fsim_init(&s, 1);
  o = s.n[0].opt;
  o.nodes = 1;
  alone = failover_create(&o);
  st = (struct failover_status){
      .open = true, .primary = false, .healthy = true, .has_data = true, .epoch = 1, .durable_lsn = 9};
  memset(&view, 0, sizeof view);
  memset(asked, 0, sizeof asked);
  now = renewed = 1000 * FSIM_MS;
}
static void lone_end(void) {
  failover_destroy(alone);
}

/* Does what the machine asks, at once and with success, until it wants `kind`. */
static bool until(enum failover_action_kind kind) {
  for (int i = 0; i < 1000; i++) {
    failover_step(alone, now, 0, &st);
    if (!failover_next(alone, &act)) {
      now += 10 * FSIM_MS;
      continue;
    }
    asked[act.kind]++;
    if (act.kind == kind) return true;
    struct failover_answer a = {
        .rc = DW_OK, .lease = 7, .ttl_ns = 5000 * FSIM_MS, .done = true, .view = &view, .why = ""};
    a.idle_ns = (now - renewed) / (1000 * FSIM_MS) * 1000 * FSIM_MS; /* in whole seconds */
    if (act.kind <= FO_PROBE) {
      failover_answer(alone, now, &a);
    } else if (act.kind == FO_PROMOTE) {
      st.primary = true;
      failover_promoted(alone, now, DW_OK, "");
    }
    if (act.kind == FO_TAKE || act.kind == FO_RECORD) {
      view.has_leader = view.has_record = true;
      view.leader = act.leader;
      view.leader.lease = 7;
      view.record = act.record;
    }
  }
  return false;
}

START_TEST(a_lease_counts_from_when_its_renewal_was_sent) {
  ck_assert(until(FO_RECORD));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_RENEW));
  uint64_t sent = now;
  now += 400 * FSIM_MS; /* a slow answer */
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .ttl_ns = 5000 * FSIM_MS, .why = ""});
  uint32_t acks = 9;
  ck_assert_uint_eq(failover_writes_until(alone, &acks), sent + 4000 * FSIM_MS);
  ck_assert_uint_eq(acks, 0);
  ck_assert(failover_may_acknowledge(alone, sent + 4000 * FSIM_MS - 1));
  ck_assert(!failover_may_acknowledge(alone, sent + 4000 * FSIM_MS));
  now = sent + 4000 * FSIM_MS;
  failover_step(alone, now, 0, &st); /* it steps down: until that is done, too */
  ck_assert_uint_eq(failover_writes_until(alone, &acks), 0);
}
END_TEST

START_TEST(a_lease_that_is_granted_for_less_than_asked_ends_earlier) {
  ck_assert(until(FO_RECORD));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_RENEW));
  uint64_t sent = now;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .ttl_ns = 2000 * FSIM_MS, .why = ""});
  ck_assert(!failover_may_acknowledge(alone, sent + 1600 * FSIM_MS));
}
END_TEST

/* Others may have taken it for dead, and be about to take its lease: whose write comes first decides. */
START_TEST(a_leader_that_missed_renewals_puts_its_key_anew_before_it_goes_on) {
  ck_assert(until(FO_RECORD));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_RENEW));
  uint64_t valid = alone->valid_until_ns, sent = now;
  now += 1000 * FSIM_MS;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .ttl_ns = 5000 * FSIM_MS, .why = ""});
  ck_assert(!failover_may_acknowledge(alone, valid));
  failover_step(alone, now, 0, &st);
  while (failover_next(alone, &act) && act.kind > FO_PROBE) {
  }
  ck_assert_int_eq(act.kind, FO_PUBLISH);
  ck_assert(act.if_leading);
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_TIMEOUT, .why = ""});
  ck_assert(!failover_may_acknowledge(alone, valid));
  ck_assert(until(FO_PUBLISH));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(failover_may_acknowledge(alone, valid));
  ck_assert(!failover_may_acknowledge(alone, sent + 5000 * FSIM_MS));
}
END_TEST

START_TEST(no_request_lasts_beyond_the_deadline) {
  ck_assert(until(FO_RECORD));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_RENEW));
  uint64_t valid = alone->valid_until_ns;
  while (now + 400 * FSIM_MS < valid) {
    now += 300 * FSIM_MS;
    failover_answer(alone, now, &(struct failover_answer){.rc = DW_TIMEOUT, .why = ""});
    now += 126 * FSIM_MS;
    failover_step(alone, now, 0, &st);
    while (failover_next(alone, &act) && act.kind > FO_PROBE) {
    }
    ck_assert_uint_le(act.timeout_ns, valid - now);
  }
  now = valid;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_TIMEOUT, .why = ""});
  failover_step(alone, now, 0, &st);
  ck_assert(failover_next(alone, &act));
  ck_assert_int_eq(act.kind, FO_DEMOTE); /* before anything else */
}
END_TEST

START_TEST(the_claim_is_in_the_record_before_the_promotion_and_the_epoch_after_it) {
  ck_assert(until(FO_TAKE));
  ck_assert_uint_eq(act.record.term, 1);
  ck_assert_uint_eq(act.leader.epoch, 0);
  ck_assert_int_eq(act.expect.leader_revision, 0);
  ck_assert_int_eq(act.expect.record_revision, 0);
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_PROMOTE));
  ck_assert_uint_eq(act.term, 1);
  ck_assert_uint_le(act.timeout_ns, 4000 * FSIM_MS);
  ck_assert(!failover_may_acknowledge(alone, now));
  st.primary = true;
  st.epoch = 1ull << 32 | 77;
  failover_promoted(alone, now, DW_OK, "");
  ck_assert(failover_may_acknowledge(alone, now));
  ck_assert(until(FO_RECORD));
  ck_assert_uint_eq(act.record.epoch, st.epoch);
  ck_assert_uint_eq(act.leader.epoch, st.epoch);
  ck_assert_uint_eq(act.record.node_id, 1);
}
END_TEST

static void lead(void) {
  ck_assert(until(FO_RECORD));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  view.has_leader = view.has_record = true;
  view.leader = act.leader;
  view.leader.lease = 7;
  view.record = act.record;
}

/* Its disk hangs, say, and the coordinator was out of reach for some seconds: a lease that is renewed again keeps the
 * key. */
START_TEST(a_primary_that_can_not_be_demoted_gives_the_leader_key_back) {
  lead();
  now = alone->valid_until_ns;
  ck_assert(until(FO_DEMOTE));
  failover_not_demoted(alone, now);
  ck_assert(until(FO_RESIGN));
}
END_TEST

/* Its successor must hear on open connections that it was promised the next epoch. */
START_TEST(a_primary_that_hands_over_is_left_alone_until_it_is_told_whom_to_follow) {
  lead();
  st.primary = false;
  st.fenced = true;
  ck_assert(until(FO_RESIGN));
  ck_assert_uint_eq(asked[FO_DEMOTE], 0);
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  view.has_leader = false;
  uint64_t fenced = now;
  ck_assert(until(FO_DEMOTE)); /* nobody has told it */
  ck_assert_uint_ge(now, fenced + 400 * FSIM_MS);
  st.fenced = false;
  lead();
  asked[FO_DEMOTE] = 0;
  st.primary = false;
  st.fenced = true;
  ck_assert(until(FO_RESIGN));
  st.fenced = false; /* it follows */
  ck_assert(!until(FO_DEMOTE));
}
END_TEST

START_TEST(a_demotion_that_fails_is_asked_for_until_it_is_done) {
  ck_assert(until(FO_RECORD));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  st.healthy = false;
  ck_assert(until(FO_DEMOTE));
  st.primary = false; /* fenced, but it could not be noted */
  asked[FO_FOLLOW] = 0;
  for (int i = 0; i < 3; i++) {
    uint64_t failed = now;
    failover_not_demoted(alone, now);
    view.has_leader = true;
    view.leader.node_id = view.leader.epoch = 2;
    strcpy(view.leader.address, "10.0.0.2:7400");
    ck_assert(until(FO_DEMOTE)); /* nothing else is done with the engine, though somebody leads */
    ck_assert_uint_ge(now, failed + 500 * FSIM_MS);
    ck_assert_uint_lt(now, failed + 600 * FSIM_MS);
  }
  ck_assert_uint_eq(asked[FO_FOLLOW], 0);
  ck_assert(until(FO_FOLLOW));
}
END_TEST

/* Answered OK, and then the node leads. */
static void leads(void) {
  ck_assert(until(FO_RECORD));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  view.has_leader = view.has_record = true;
  view.leader = act.leader;
  view.leader.lease = act.lease;
  view.record = act.record;
}

START_TEST(a_lease_is_taken_with_once_for_its_requests_may_still_be_under_way) {
  leads();
  st.healthy = false;
  ck_assert(until(FO_RESIGN));
  st.primary = false;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_TIMEOUT, .why = ""}); /* and done in ten seconds */
  ck_assert(until(FO_RESIGN));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  view.has_leader = false;
  st.healthy = true;
  asked[FO_GRANT] = 0;
  ck_assert(until(FO_TAKE));
  ck_assert_uint_eq(asked[FO_GRANT], 1);
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = false, .why = ""}); /* lost the race */
  ck_assert(until(FO_TAKE));
  ck_assert_uint_eq(asked[FO_GRANT], 2);
}
END_TEST

START_TEST(a_promotion_that_hangs_gives_the_lease_back_and_takes_no_writes_later) {
  uint32_t acks;
  ck_assert(until(FO_PROMOTE));
  st.healthy = false;
  st.hangs = true;
  asked[FO_TAKE] = 0;
  ck_assert(until(FO_RESIGN));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  view.has_leader = false;
  st.healthy = true; /* and nobody has told yet what became of it */
  st.hangs = false;
  ck_assert(!until(FO_TAKE));
  ck_assert_uint_eq(failover_writes_until(alone, &acks), 0);
  st.primary = true;
  failover_promoted(alone, now, DW_OK, "");
  ck_assert_uint_eq(failover_writes_until(alone, &acks), 0);
  ck_assert(until(FO_DEMOTE));
  st.primary = false;
  ck_assert(until(FO_TAKE));
}
END_TEST

START_TEST(a_promotion_that_outlasts_its_lease_does_not_lead_by_the_next_one) {
  uint32_t acks;
  ck_assert(until(FO_PROMOTE));
  ck_assert(until(FO_RENEW));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_NOT_FOUND, .why = ""});
  ck_assert(until(FO_GRANT)); /* the leader key went with the old one */
  failover_answer(alone, now, &(struct failover_answer){.lease = 8, .ttl_ns = 5000 * FSIM_MS, .why = ""});
  ck_assert_uint_eq(failover_writes_until(alone, &acks), 0);
  st.primary = true;
  failover_promoted(alone, now, DW_OK, "");
  ck_assert(!failover_may_acknowledge(alone, now));
  ck_assert(until(FO_DEMOTE));
}
END_TEST

START_TEST(who_opens_with_the_lease_gives_it_to_one_that_was_promoted_meanwhile) {
  st = (struct failover_status){.healthy = true, .has_data = true, .epoch = 5};
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 1, .epoch = 5, .revision = 40};
  ck_assert(until(FO_TAKE));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  failover_step(alone, now, 0, &st);
  while (failover_next(alone, &act) && act.kind != FO_PROMOTE) ck_assert_int_eq(act.kind, FO_AUDIT);
  ck_assert_int_eq(act.kind, FO_PROMOTE); /* it opens */
  view.has_leader = true;
  view.leader = (struct failover_leader){.node_id = 1, .lease = 7, .revision = 41};
  asked[FO_RESIGN] = 0;
  ck_assert(!until(FO_RESIGN)); /* for as long as it takes */
  view.member_count = 1;
  view.members[0] = (struct failover_member){.node_id = 2, .epoch = 1ull << 32, .revision = 42, .healthy = true};
  ck_assert(until(FO_RESIGN));
}
END_TEST

START_TEST(opening_hangs_only_if_it_stands_still) {
  struct failover_opening o = {0};
  const uint64_t s = 1000 * FSIM_MS;
  uint64_t t = 50 * s, cpu = 3 * s;
  for (int i = 0; i < 600; i++, t += s / 10, cpu += s / 50) ck_assert(!failover_opening_hangs(&o, t, cpu)); /* slow */
  for (int i = 0; i < 78; i++, t += s / 10, cpu += s / 10000) ck_assert(!failover_opening_hangs(&o, t, cpu));
  t += s;
  ck_assert(failover_opening_hangs(&o, t, cpu));
  ck_assert(!failover_opening_hangs(&o, t, cpu + s)); /* it gets on again */
}
END_TEST

START_TEST(a_leader_key_that_lacks_its_epoch_is_written_again) {
  leads();
  view.leader.epoch = 0; /* it was taken anew, by a request that had been given up */
  ck_assert(until(FO_RECORD));
  ck_assert_uint_eq(act.leader.epoch, st.epoch);
}
END_TEST

START_TEST(an_unfinished_claim_of_its_own_makes_nobody_the_last_primary) {
  st = (struct failover_status){.healthy = true, .has_data = true}; /* it died after it had taken the lease */
  view.has_leader = view.has_record = true;
  view.leader = (struct failover_leader){.node_id = 1, .lease = 99, .revision = 8, .address = "10.0.0.1:7400"};
  view.record = (struct failover_record){.node_id = 2, .term = 3, .epoch = 2ull << 32 | 5, .revision = 8};
  ck_assert(until(FO_FOLLOW)); /* opens as a follower: only promises make it primary */
  ck_assert_uint_eq(asked[FO_PROMOTE], 0);
  st.open = true;
  st.epoch = 2ull << 32 | 5;
  ck_assert(until(FO_PROMOTE));
  st.primary = true;
  st.epoch = 4ull << 32 | 5;
  failover_promoted(alone, now, DW_OK, "");
  ck_assert(until(FO_RECORD));
  ck_assert_uint_eq(act.record.count, 1); /* a failover, for the cool-down and the cap */
}
END_TEST

START_TEST(a_last_primary_that_lost_its_directory_opens_no_empty_one_as_primary) {
  st = (struct failover_status){.healthy = true, .has_data = true}; /* it was made anew, and met nobody */
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 1, .term = 3, .epoch = 3ull << 32 | 5, .revision = 8};
  ck_assert(until(FO_FOLLOW));
  ck_assert_uint_eq(asked[FO_PROMOTE], 0);
  st.open = true;
  st.has_data = false;
  ck_assert(!until(FO_PROMOTE));
}
END_TEST

START_TEST(a_removed_node_never_takes_the_lease_and_follows_nobody) {
  failover_see_closed(true, 5, &st);
  failover_see_removed(&st);
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 1, .epoch = 5, .revision = 8}; /* it was the last primary */
  ck_assert(until(FO_FOLLOW));
  ck_assert_str_eq(act.address, "");
  st.open = true;
  ck_assert(!until(FO_PROMOTE));
  view.has_leader = true;
  view.leader = (struct failover_leader){.node_id = 2, .lease = 5, .epoch = 6, .revision = 41, .address = "b:7400"};
  ck_assert(!until(FO_FOLLOW));
  ck_assert_uint_eq(asked[FO_TAKE], 0);
}
END_TEST

START_TEST(a_leader_that_has_just_taken_its_key_again_is_not_taken_for_dead) {
  view.has_leader = view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .epoch = 1, .revision = 40};
  view.leader = (struct failover_leader){.node_id = 2, .lease = 5, .epoch = 1, .revision = 41, .address = "b:7400"};
  view.member_count = 1;
  view.members[0] = (struct failover_member){.node_id = 2, .revision = 42, .healthy = true, .has_data = true};
  strcpy(st.following, "b:7400");
  ck_assert(until(FO_TAKE)); /* its host had refused */
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = false, .why = ""});
  view.leader.lease = 6; /* it is back; what it has is not published yet */
  view.leader.revision = 50;
  uint64_t since = renewed = now;
  asked[FO_PROBE] = 0;
  ck_assert(until(FO_TAKE));
  ck_assert_uint_ge(asked[FO_PROBE], 1);
  ck_assert_uint_ge(now, since + 1500 * FSIM_MS);
}
END_TEST

START_TEST(without_data_there_is_nothing_to_serve_before_the_coordinator_answers) {
  st = (struct failover_status){.healthy = true};
  for (int i = 0; i < 100; i++, now += 200 * FSIM_MS) {
    failover_step(alone, now, 0, &st);
    while (failover_next(alone, &act)) {
      ck_assert_int_ne(act.kind, FO_FOLLOW); /* and could never become the first primary then */
      if (act.kind <= FO_PROBE) failover_answer(alone, now, &(struct failover_answer){.rc = DW_TIMEOUT, .why = ""});
    }
  }
  st.has_data = true; /* a directory, but it has never begun an epoch */
  failover_step(alone, now, 0, &st);
  ck_assert(!failover_next(alone, &act) || act.kind != FO_FOLLOW);
  st.epoch = 1;
  failover_step(alone, now, 0, &st);
  ck_assert(failover_next(alone, &act));
  ck_assert_int_eq(act.kind, FO_FOLLOW);
}
END_TEST

/* Somebody was promoted meanwhile, and it is not on record: an operator's promotion, or its record was lost. */
START_TEST(a_last_primary_that_was_replaced_off_the_record_is_none) {
  st = (struct failover_status){.healthy = true, .has_data = true, .epoch = 5};
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 1, .epoch = 5, .revision = 8};
  view.member_count = 1;
  view.members[0] = (struct failover_member){.node_id = 2, .epoch = 1ull << 32 | 7, .revision = 42, .has_data = true};
  ck_assert(until(FO_FOLLOW));
  ck_assert_uint_eq(asked[FO_PROMOTE], 0);
}
END_TEST

/* The same, and nobody is there to say so: it has followed that epoch itself. */
START_TEST(a_last_primary_that_has_followed_a_newer_epoch_is_a_candidate_like_any_other) {
  ck_assert_int_eq(failover_still_last(5, 5), DW_OK);
  ck_assert_int_eq(failover_still_last(1ull << 32 | 7, 5), DW_STALE);
  st = (struct failover_status){.healthy = true, .has_data = true, .epoch = 5};
  view.has_record = view.paused = true;
  view.record = (struct failover_record){.node_id = 1, .epoch = 5, .revision = 8};
  ck_assert(until(FO_PROMOTE)); /* it can't know before its log is open */
  st.open = true;
  st.epoch = 1ull << 32 | 7;
  failover_promoted(alone, now, DW_STALE, "");
  ck_assert(until(FO_RESIGN));
  view.has_leader = false;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(!until(FO_TAKE)); /* failover is paused */
  view.paused = false;
  ck_assert(until(FO_TAKE));
  ck_assert(act.expect.unpaused);
  ck_assert_uint_eq(act.record.term, 2);
}
END_TEST

/* The claim is on its way when somebody is promoted by hand, and this node follows him: his epoch is of that term. */
static void overtaken_by_hand(uint64_t last_primary) {
  view.has_record = true;
  view.record = (struct failover_record){.node_id = last_primary, .epoch = 1, .revision = 8};
  ck_assert(until(FO_TAKE));
  ck_assert_uint_eq(act.record.term, 1);
  st.epoch = 1ull << 32 | 7;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_RESIGN));
  ck_assert_uint_eq(asked[FO_PROMOTE], 0);
}

START_TEST(a_last_primary_that_is_replaced_while_it_claims_gives_the_lease_back) {
  st.primary = true; /* it has begun epoch 1 itself */
  failover_step(alone, now, 0, &st);
  st.primary = false;
  overtaken_by_hand(1);
}
END_TEST

START_TEST(a_candidate_whose_term_is_used_while_it_claims_gives_the_lease_back) {
  overtaken_by_hand(2);
}
END_TEST

/* Of his term the coordinator has known, so this node has claimed the next one. */
START_TEST(a_candidate_who_follows_somebody_new_by_the_time_it_has_the_lease_gives_it_back) {
  st.epoch = 1ull << 32 | 5;
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .epoch = st.epoch, .term = 2, .revision = 8};
  ck_assert(until(FO_TAKE));
  ck_assert_uint_eq(act.record.term, 3);
  st.epoch = 2ull << 32 | 7;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_RESIGN));
  ck_assert_uint_eq(asked[FO_PROMOTE], 0);
}
END_TEST

/* It is what it asked the lease for already. */
START_TEST(a_node_that_is_promoted_by_hand_while_it_claims_keeps_the_lease) {
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .epoch = 1, .revision = 8};
  ck_assert(until(FO_TAKE));
  st.primary = true;
  st.epoch = 1ull << 32 | 7;
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_RECORD));
  ck_assert_uint_eq(act.record.epoch, st.epoch);
  ck_assert_uint_eq(asked[FO_PROMOTE] + asked[FO_RESIGN] + asked[FO_DEMOTE], 0);
}
END_TEST

/* A disk that is full, say, and it has the longest log: others must get a turn in the end. */
START_TEST(who_can_not_be_promoted_rests_longer_each_time) {
  uint64_t wait = alone->opt.candidate_wait_ns, rest = 0, longest = 0;
  for (int i = 0; i < 6; i++) {
    ck_assert(until(FO_PROMOTE));
    if (i) ck_assert_uint_ge(now, rest);
    failover_promoted(alone, now, DW_NO_SPACE, "the disk is full");
    ck_assert_uint_ge(alone->not_before_ns - now, longest);
    longest = alone->not_before_ns - now;
    if (i == 0) ck_assert_uint_eq(longest, 2 * wait);
    rest = alone->not_before_ns;
    ck_assert(until(FO_RESIGN));
    view.has_leader = false;
    failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  }
  ck_assert_uint_eq(longest, (alone->opt.nodes + 1) * wait + 2 * alone->opt.poll_ns);
}
END_TEST

START_TEST(the_wait_after_a_failed_promotion_ends_when_another_node_has_led) {
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .epoch = 1, .revision = 8};
  ck_assert(until(FO_PROMOTE));
  failover_promoted(alone, now, DW_STALE, "another node has a longer log");
  const uint64_t wait_ends = alone->not_before_ns;
  view.has_leader = false;
  view.record = (struct failover_record){.node_id = 3, .term = 2, .epoch = 2ull << 32, .revision = 9};
  ck_assert(until(FO_PROMOTE));
  ck_assert_uint_lt(now, wait_ends);
}
END_TEST

/* Half of a pair, promoted by hand without the other half: it could not know of the other's epoch. */
START_TEST(a_promotion_by_hand_below_the_recorded_epoch_is_made_anew) {
  st.primary = true;
  st.epoch = 1ull << 32 | 7;
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .term = 2, .epoch = 2ull << 32 | 5, .revision = 8};
  ck_assert(until(FO_DEMOTE));
  st.primary = false;
  ck_assert(until(FO_PROMOTE));
  ck_assert_uint_eq(act.term, 3);
}
END_TEST

START_TEST(a_primary_that_others_have_left_for_a_newer_epoch_gives_the_lease_back) {
  leads();
  view.member_count = 1;
  view.members[0] = (struct failover_member){.node_id = 2, .epoch = st.epoch + 1, .revision = 42, .has_data = true};
  ck_assert(until(FO_DEMOTE));
  st.primary = false;
  ck_assert(until(FO_RESIGN));
}
END_TEST

/* Followers in a circle: each has a stream, and none comes from a primary. */
START_TEST(with_keep_a_stream_that_no_primary_confirms_holds_nobody_back_for_ever) {
  alone->opt.keep = true;
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .epoch = 1, .revision = 40};
  st.link_up = st.at_tail = true;
  st.lag_ms = 300;
  ck_assert(!until(FO_TAKE));
  uint64_t since = now;
  st.lag_ms = UINT64_MAX;
  ck_assert(until(FO_TAKE));
  ck_assert_uint_ge(now, since + 4900 * FSIM_MS);
}
END_TEST

/* Opening takes as long as its log is long, and what opens as a follower can't be promoted meanwhile. */
START_TEST(who_is_being_opened_as_a_follower_does_not_stand) {
  for (int node = 1; node <= 2; node++) { /* the last primary itself, or another one */
    lone_end();
    lone();
    st.open = false;
    view.has_record = true;
    view.record = (struct failover_record){.node_id = (uint64_t)node, .epoch = 1, .revision = 40};
    for (act.kind = FO_GRANT; act.kind != FO_FOLLOW; now += 10 * FSIM_MS) { /* the coordinator is silent */
      failover_step(alone, now, 0, &st);
      if (failover_next(alone, &act) && act.kind <= FO_PROBE)
        failover_answer(alone, now, &(struct failover_answer){.rc = DW_TIMEOUT, .why = ""});
    }
    ck_assert(!until(FO_TAKE)); /* for ten seconds it is not open yet */
    st.open = true;
    ck_assert(until(FO_TAKE));
  }
}
END_TEST

START_TEST(candidates_are_compared_by_position_then_priority_region_lag_load) {
  struct failover_options o = {.preferred_region = "home"};
  struct failover_member a = {.node_id = 1,
                              .epoch = 5,
                              .durable_lsn = 10,
                              .priority = 100,
                              .lag_ms = 5,
                              .region = "home"},
                         b = a;
  b.node_id = 2;
  ck_assert_int_gt(failover_compare(&o, &a, &b), 0); /* all the same: the lower id */
  a.load = 399;                                      /* nothing to speak of */
  ck_assert_int_gt(failover_compare(&o, &a, &b), 0);
  a.load = 400;
  ck_assert_int_lt(failover_compare(&o, &a, &b), 0);
  b.lag_ms = 10000; /* weighs more */
  ck_assert_int_gt(failover_compare(&o, &a, &b), 0);
  a.load = 0;
  b.lag_ms = 5;
  a.lag_ms = 9999;
  ck_assert_int_gt(failover_compare(&o, &a, &b), 0); /* nearly the same */
  a.lag_ms = 10000;
  ck_assert_int_lt(failover_compare(&o, &a, &b), 0);
  strcpy(b.region, "away");
  ck_assert_int_gt(failover_compare(&o, &a, &b), 0);
  b.priority = 101;
  ck_assert_int_lt(failover_compare(&o, &a, &b), 0);
  a.durable_lsn = 11;
  ck_assert_int_gt(failover_compare(&o, &a, &b), 0);
  b.epoch = 6;
  ck_assert_int_lt(failover_compare(&o, &a, &b), 0);
}
END_TEST

START_TEST(the_lease_of_another_is_taken_only_if_it_has_not_renewed_since) {
  view.has_leader = view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .epoch = 1, .revision = 40};
  view.leader =
      (struct failover_leader){.node_id = 2, .lease = 5, .epoch = 1, .revision = 41, .address = "10.0.0.2:7400"};
  view.member_count = 1;
  view.members[0] = (struct failover_member){.node_id = 2, .revision = 42, .healthy = true, .has_data = true};
  strcpy(st.following, "10.0.0.2:7400");
  ck_assert(until(FO_PROBE)); /* answered by until() with: refused */
  ck_assert_uint_ge(now, 1000 * FSIM_MS + 1500 * FSIM_MS);
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .done = true, .why = ""});
  ck_assert(until(FO_TAKE));
  ck_assert_int_eq(act.expect.leader_revision, 41);
  ck_assert_int_eq(act.expect.record_revision, 40);
  ck_assert_uint_eq(act.expect.member_id, 2);
  ck_assert_int_eq(act.expect.member_revision, 42);
}
END_TEST

/* ---- with a membership record ------------------------------------------------------------------ */

/* Nodes 1 to 3 are the voters, and node 2 was the last primary. */
static void with_record(void) {
  st.membership =
      (struct failover_membership){.voter_count = 3, .voters = {1, 2, 3}, .acks = 2, .priority = 7, .region = "pune"};
  view.has_record = true;
  view.record = (struct failover_record){.node_id = 2, .epoch = 1, .revision = 40};
}

static void other_key(uint64_t node_id, uint64_t epoch) {
  view.members[view.member_count++] = (struct failover_member){.node_id = node_id,
                                                               .epoch = epoch,
                                                               .durable_lsn = 1000,
                                                               .priority = 100,
                                                               .healthy = true,
                                                               .has_data = true,
                                                               .by_lease = true,
                                                               .revision = 42};
}

START_TEST(a_node_without_a_vote_publishes_priority_0_and_never_takes_the_lease) {
  with_record();
  st.membership.no_vote = true;
  view.record.node_id = (uint64_t)_i + 1; /* not even if it was the last primary */
  alone->own_epoch = st.epoch;
  ck_assert(!until(FO_TAKE));
  ck_assert_ptr_nonnull(strstr(alone->held, "not a voting member"));
  ck_assert_uint_eq(alone->published.priority, 0);
  st.membership.no_vote = false;
  leads();
  ck_assert(!until(FO_DEMOTE));
  ck_assert_uint_eq(alone->published.priority, 7);
  ck_assert_str_eq(alone->published.region, "pune");
}
END_TEST

START_TEST(a_node_that_missed_a_membership_change_does_not_take_the_lease) {
  with_record();
  view.record.members_version = 5;
  st.membership.version = 4;
  ck_assert(!until(FO_TAKE));
  ck_assert_ptr_nonnull(strstr(alone->held, "may have been removed"));
  st.membership.version = 5;
  ck_assert(until(FO_TAKE));
}
END_TEST

START_TEST(it_gets_that_change_from_a_follower_if_no_candidate_has_it) {
  with_record();
  view.record.members_version = 5;
  st.membership.version = 4;
  other_key(3, st.epoch);
  view.members[0].priority = _i ? 0 : 100;
  strcpy(view.members[0].address, "10.0.0.3:7400");
  ck_assert_int_eq(until(FO_FOLLOW), _i);
  if (_i) ck_assert_str_eq(act.address, "10.0.0.3:7400");
  ck_assert(!until(FO_TAKE));
}
END_TEST

START_TEST(it_fetches_that_change_if_it_has_promised_a_higher_epoch) {
  with_record();
  view.record.members_version = 5;
  st.membership.version = 4;
  other_key(3, st.epoch);
  view.members[0].priority = 0;
  strcpy(view.members[0].address, "10.0.0.3:7400");
  ck_assert(until(FO_FOLLOW) && !act.fetch);
  strcpy(st.following, act.address);
  st.promised_epoch = st.epoch + (1ull << 32);
  for (int attempt = 0; attempt < 2; attempt++) ck_assert(until(FO_FOLLOW) && act.fetch);
  ck_assert_str_eq(act.address, "10.0.0.3:7400");
  strcpy(st.following, "10.0.0.4:7400");
  st.link_up = true; /* to the node that has the promise */
  ck_assert(!until(FO_FOLLOW));
}
END_TEST

START_TEST(it_asks_its_peers_for_that_change_if_no_key_shows_a_longer_log) {
  with_record();
  view.record.members_version = 5;
  st.membership.version = 4;
  for (int attempt = 0; attempt < 2; attempt++) ck_assert(until(FO_FOLLOW) && act.fetch && !act.address[0]);
  st.link_up = true; /* the fetch is running */
  ck_assert(!until(FO_FOLLOW));
  ck_assert_uint_eq(asked[FO_TAKE], 0);
  st.link_up = false;
  st.membership.version = 5;
  ck_assert(!until(FO_FOLLOW));
}
END_TEST

START_TEST(the_leader_records_a_membership_version_once_it_is_committed) {
  with_record();
  leads();
  view.record.members_version = 4;
  st.membership.version = 5;
  st.membership.pending = true;
  ck_assert(!until(FO_RECORD));
  st.membership.pending = false;
  ck_assert(until(FO_RECORD));
  ck_assert_uint_eq(act.record.members_version, 5);
}
END_TEST

START_TEST(other_empty_nodes_do_not_replace_the_listed_peers) {
  struct failover f = {.opt = {.node_id = 1, .nodes = 3, .wait_for_peers = true}};
  f.opt.peers = "db2:7400,db3:7400";
  f.view.members[0] = (struct failover_member){.node_id = 2, .address = "db2:7400"};
  f.view.members[1] = (struct failover_member){.node_id = 4, .address = "db4:7400"};
  f.view.members[2] = (struct failover_member){.node_id = 3, .address = "db3:7400"};
  f.view.member_count = 2;
  ck_assert(failover_cluster_may_exist(&f));
  f.view.member_count = 3;
  ck_assert(!failover_cluster_may_exist(&f));
  f.view.members[1].epoch = 1;
  ck_assert(failover_cluster_may_exist(&f));
}
END_TEST

START_TEST(only_voters_are_waited_for) {
  char score[FAILOVER_WHY];
  uint32_t missing;
  with_record();
  other_key(4, 1);
  ck_assert(until(FO_TAKE));
  ck_assert_uint_eq(failover_rank(alone, score, &missing), 0);
  ck_assert_uint_eq(missing, 1);
  alone->st.membership.voters[2] = 4;
  ck_assert_uint_eq(failover_rank(alone, score, &missing), 1);
  ck_assert_uint_eq(missing, 0);
}
END_TEST

START_TEST(a_primary_neither_hands_over_nor_gives_way_to_a_node_without_a_vote) {
  uint64_t ids[FAILOVER_MEMBERS];
  uint32_t count;
  with_record();
  leads();
  other_key(4, st.epoch + 1);
  other_key(3, st.epoch);
  ck_assert(!until(FO_DEMOTE));
  ck_assert(failover_heirs(alone, 0, ids, &count));
  ck_assert(count == 1 && ids[0] == 3);
}
END_TEST

START_TEST(a_primary_stays_without_a_lease_only_with_the_acks_of_both_versions) {
  static struct member_record record = {.acks = 1, .old_acks = 1, .count = 4};
  static dw_status s = {.node_id = 1, .role = DW_PRIMARY, .mode = DW_SYNC, .epoch = 1, .follower_count = 1};
  static const struct {
    uint64_t streaming;
    bool pending;
    uint32_t acks, kept_with;
  } cases[] = {{2, true, 1, 1}, {3, true, 1, 0}, {4, true, 1, 0}, {4, false, 1, 1}, {2, false, 2, 0}};
  for (uint32_t i = 0; i < 4; i++) /* node 4 replaces node 3 */
    record.entry[i] = (struct member_entry){
        .node_id = i + 1, .state = i == 2 ? DW_MEMBER_REMOVED : DW_MEMBER_VOTER, .was_voter = i < 3};
  alone->opt.keep = true;
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    uint32_t acks;
    record.acks = (uint8_t)cases[i].acks;
    s.followers[0] = (dw_follower_status){.node_id = cases[i].streaming, .state = DW_PEER_STREAMING};
    failover_see(&s, &(struct uncounted){0}, &alone->st);
    failover_see_record(&record, cases[i].pending, &(struct hash128){0}, &s, &alone->st);
    (void)failover_writes_until(alone, &acks);
    ck_assert_msg(acks == cases[i].kept_with, "case %zu: %u", i, acks);
  }
}
END_TEST

START_TEST(a_removed_node_gives_up_its_member_key) {
  with_record();
  st.membership.no_vote = true;
  ck_assert(!until(FO_TAKE));
  failover_see_removed(&st);
  ck_assert(until(FO_REVOKE));
  failover_answer(alone, now, &(struct failover_answer){.rc = DW_OK, .why = ""});
  ck_assert(!until(FO_GRANT));
  ck_assert_uint_gt(failover_wake(alone), now - 20 * FSIM_MS); /* it does not wait for a time that is long past */
}
END_TEST

int main(void) {
  Suite *suite = suite_create("failover_machine");
  TCase *t = tcase_create("machine");
  tcase_add_checked_fixture(t, lone, lone_end);
  tcase_add_test(t, a_lease_counts_from_when_its_renewal_was_sent);
  tcase_add_test(t, a_lease_that_is_granted_for_less_than_asked_ends_earlier);
  tcase_add_test(t, a_leader_that_missed_renewals_puts_its_key_anew_before_it_goes_on);
  tcase_add_test(t, no_request_lasts_beyond_the_deadline);
  tcase_add_test(t, the_claim_is_in_the_record_before_the_promotion_and_the_epoch_after_it);
  tcase_add_test(t, a_primary_that_can_not_be_demoted_gives_the_leader_key_back);
  tcase_add_test(t, a_primary_that_hands_over_is_left_alone_until_it_is_told_whom_to_follow);
  tcase_add_test(t, a_demotion_that_fails_is_asked_for_until_it_is_done);
  tcase_add_test(t, a_lease_is_taken_with_once_for_its_requests_may_still_be_under_way);
  tcase_add_test(t, a_promotion_that_outlasts_its_lease_does_not_lead_by_the_next_one);
  tcase_add_test(t, a_promotion_that_hangs_gives_the_lease_back_and_takes_no_writes_later);
  tcase_add_test(t, who_opens_with_the_lease_gives_it_to_one_that_was_promoted_meanwhile);
  tcase_add_test(t, opening_hangs_only_if_it_stands_still);
  tcase_add_test(t, a_leader_key_that_lacks_its_epoch_is_written_again);
  tcase_add_test(t, an_unfinished_claim_of_its_own_makes_nobody_the_last_primary);
  tcase_add_test(t, a_last_primary_that_lost_its_directory_opens_no_empty_one_as_primary);
  tcase_add_test(t, a_removed_node_never_takes_the_lease_and_follows_nobody);
  tcase_add_test(t, a_leader_that_has_just_taken_its_key_again_is_not_taken_for_dead);
  tcase_add_test(t, a_last_primary_that_was_replaced_off_the_record_is_none);
  tcase_add_test(t, a_last_primary_that_has_followed_a_newer_epoch_is_a_candidate_like_any_other);
  tcase_add_test(t, a_last_primary_that_is_replaced_while_it_claims_gives_the_lease_back);
  tcase_add_test(t, a_candidate_whose_term_is_used_while_it_claims_gives_the_lease_back);
  tcase_add_test(t, a_candidate_who_follows_somebody_new_by_the_time_it_has_the_lease_gives_it_back);
  tcase_add_test(t, a_node_that_is_promoted_by_hand_while_it_claims_keeps_the_lease);
  tcase_add_test(t, who_can_not_be_promoted_rests_longer_each_time);
  tcase_add_test(t, the_wait_after_a_failed_promotion_ends_when_another_node_has_led);
  tcase_add_test(t, a_promotion_by_hand_below_the_recorded_epoch_is_made_anew);
  tcase_add_test(t, a_primary_that_others_have_left_for_a_newer_epoch_gives_the_lease_back);
  tcase_add_test(t, with_keep_a_stream_that_no_primary_confirms_holds_nobody_back_for_ever);
  tcase_add_test(t, without_data_there_is_nothing_to_serve_before_the_coordinator_answers);
  tcase_add_test(t, who_is_being_opened_as_a_follower_does_not_stand);
  tcase_add_test(t, candidates_are_compared_by_position_then_priority_region_lag_load);
  tcase_add_test(t, the_lease_of_another_is_taken_only_if_it_has_not_renewed_since);
  tcase_add_loop_test(t, a_node_without_a_vote_publishes_priority_0_and_never_takes_the_lease, 0, 2);
  tcase_add_test(t, a_node_that_missed_a_membership_change_does_not_take_the_lease);
  tcase_add_loop_test(t, it_gets_that_change_from_a_follower_if_no_candidate_has_it, 0, 2);
  tcase_add_test(t, it_fetches_that_change_if_it_has_promised_a_higher_epoch);
  tcase_add_test(t, it_asks_its_peers_for_that_change_if_no_key_shows_a_longer_log);
  tcase_add_test(t, the_leader_records_a_membership_version_once_it_is_committed);
  tcase_add_test(t, other_empty_nodes_do_not_replace_the_listed_peers);
  tcase_add_test(t, only_voters_are_waited_for);
  tcase_add_test(t, a_primary_neither_hands_over_nor_gives_way_to_a_node_without_a_vote);
  tcase_add_test(t, a_primary_stays_without_a_lease_only_with_the_acks_of_both_versions);
  tcase_add_test(t, a_removed_node_gives_up_its_member_key);
  suite_add_tcase(suite, t);
  return check_main(suite);
}
