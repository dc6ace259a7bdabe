/* Tests operator actions: stopping a primary, and promoting a node manually while the coordinator is unreachable. */
#include <check.h>
#include <string.h>

#include "replication/failover/machine_node.h"
#include "tests/support/check_main.h"
#include "tests/support/models/failover_sim.h"

static struct fsim s;

static void setup(void) {
  fsim_init(&s, 1);
}
static void teardown(void) {
  fsim_free(&s);
}
static void start_all(void) {
  for (int i = 0; i < FSIM_NODES; i++) fsim_start(&s, i);
  ck_assert(fsim_run_until_acks(&s, 100, 5000));
  ck_assert_int_eq(fsim_leader(&s), 0);
  fsim_run(&s, 2000);
}

/* Node i's heirs, as soon as it knows them. */
static uint32_t heirs(int i, uint64_t ids[FAILOVER_MEMBERS]) {
  uint64_t since = s.now_ns + s.n[i].offset_ns;
  uint32_t n = 99;
  for (int k = 0; k < 100 && !failover_heirs(s.n[i].f, since, ids, &n); k++) fsim_run(&s, 10);
  return n;
}

START_TEST(a_primary_that_stops_names_whom_a_promotion_would_choose) {
  uint64_t ids[FAILOVER_MEMBERS];
  s.n[2].opt.priority = 200;
  start_all();
  ck_assert_uint_eq(heirs(0, ids), 2);
  ck_assert_uint_eq(ids[0], s.n[2].id);
  ck_assert_uint_eq(ids[1], s.n[1].id);
  s.n[2].healthy = false;
  fsim_run(&s, 1000);
  ck_assert_uint_eq(heirs(0, ids), 1);
  ck_assert_uint_eq(ids[0], s.n[1].id);
  ck_assert_uint_eq(heirs(1, ids), 0); /* it does not lead */
}
END_TEST

START_TEST(nobody_is_named_with_priority_zero) {
  uint64_t ids[FAILOVER_MEMBERS];
  s.n[1].opt.priority = s.n[2].opt.priority = 0;
  start_all();
  ck_assert_uint_eq(heirs(0, ids), 0);
}
END_TEST

START_TEST(a_pause_of_this_moment_counts) {
  uint64_t ids[FAILOVER_MEMBERS];
  start_all();
  s.kv.paused = true;
  ck_assert_uint_eq(heirs(0, ids), 0);
  s.kv.paused = false;
  ck_assert_uint_eq(heirs(0, ids), 2);
}
END_TEST

START_TEST(a_follower_is_not_led_back_to_whom_the_leader_key_still_names) {
  start_all();
  uint64_t before = s.n[1].epoch;
  s.n[0].cut_coordinator = s.n[2].cut_coordinator = true; /* the key stays as it is */
  s.n[1].cut_nodes = true;                                /* it has no stream yet */
  fsim_switch_over(&s);
  s.n[1].epoch = before;
  fsim_run(&s, 500);
  ck_assert_str_eq(s.n[1].following, s.n[2].address);
  fsim_run(&s, 2000); /* but the promotion may have come to nothing */
  ck_assert_str_eq(s.n[1].following, s.n[0].address);
}
END_TEST

/* As when all are told to stop at once: the first hands over to one that stops, too. */
START_TEST(no_cool_down_waits_for_a_primary_that_was_replaced_by_hand) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.cooldown_ns = 60000 * FSIM_MS;
  start_all();
  fsim_kill(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 10, 5000));
  int led = fsim_leader(&s), other = 3 - led;
  fsim_run(&s, 1000);
  fsim_start(&s, 0);
  fsim_run(&s, 2000);
  for (int i = 0; i < FSIM_NODES; i++) fsim_kill(&s, i);
  s.n[other].epoch = s.n[other].promised = s.n[led].promised = s.n[led].epoch + (1ull << 32);
  for (int i = 0; i < FSIM_NODES; i++) fsim_start(&s, i);
  ck_assert_msg(fsim_run_until_acks(&s, 10, 15000), "%s", s.n[other].events);
  ck_assert_int_eq(fsim_leader(&s), other);
}
END_TEST

START_TEST(a_primary_made_by_hand_without_a_coordinator_goes_on_and_takes_the_lease_later) {
  start_all();
  s.coordinator_down = true;
  fsim_switch_over(&s);
  s.n[0].fenced = false; /* it follows already: it has not begun the epoch that it is in */
  fsim_run(&s, 30000);
  ck_assert(s.n[2].primary);
  ck_assert(strstr(s.n[2].events, "unleased") != NULL);
  ck_assert(!strstr(s.n[2].events, "stepped-down"));
  s.coordinator_down = false;
  fsim_run(&s, 3000);
  ck_assert_msg(fsim_leader(&s) == 2, "1: %s; 3: %s", s.n[0].events, s.n[2].events);
  s.coordinator_down = true; /* and from then on it stops as any other */
  fsim_run(&s, 8000);
  ck_assert(!s.n[2].primary);
  ck_assert_msg(!s.violation[0], "%s", s.violation);
}
END_TEST

/* Node 2 ranks first, and learns of the vacant lease long before the target does. */
static void switch_over_to_a_node_without_coordinator(void) {
  s.n[1].opt.priority = 200;
  start_all();
  s.n[2].cut_coordinator = true;
  fsim_switch_over(&s);
  fsim_run(&s, 3000);
  ck_assert(!s.kv.has_leader && s.n[2].primary);
}

START_TEST(a_target_that_is_late_for_the_lease_stays_primary_and_is_no_failover) {
  switch_over_to_a_node_without_coordinator();
  s.n[2].cut_coordinator = false;
  fsim_run(&s, 30000);
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_eq(s.n[2].demotions + s.kv.record.count, 0);
}
END_TEST

START_TEST(a_target_that_dies_is_replaced_as_quickly_as_any_primary) {
  switch_over_to_a_node_without_coordinator();
  fsim_kill(&s, 2);
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  ck_assert_int_eq(fsim_leader(&s), 1);
}
END_TEST

/* Node 1, which has just handed over, is the only candidate. Round 0: the target has the lease. Round 1: not yet. */
START_TEST(the_old_primary_replaces_a_dead_target_without_waiting_for_a_lease_period) {
  s.n[1].opt.priority = 0;
  start_all();
  const uint64_t before = s.n[0].epoch;
  s.n[2].cut_coordinator = _i == 1;
  fsim_switch_over(&s);
  if (_i == 0) { /* it notices that it is fenced before it follows the target */
    s.n[0].epoch = before;
    fsim_run(&s, 20);
    s.n[0].epoch = s.n[2].epoch;
  }
  s.n[0].fenced = false;
  fsim_run(&s, 700);
  ck_assert_int_eq(fsim_leader(&s), _i ? -1 : 2);
  fsim_kill(&s, 2);
  ck_assert_msg(fsim_run_until_acks(&s, 1, 3500), "%s", s.n[0].events);
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert_str_eq(s.violation, "");
}
END_TEST

/* Node i votes for the target, and restarts before it has received the target's epoch. */
static void restart_after_voting(int i) {
  const uint64_t before = s.n[i].epoch;
  s.n[2].cut_coordinator = true;
  fsim_switch_over(&s);
  fsim_kill(&s, i);
  s.n[i].epoch = before;
  fsim_drop_lease(&s);
  s.n[i].events[0] = 0;
  fsim_start(&s, i);
}

/* The voter is the old primary in rounds 0 and 2. In rounds 2 and 3, the target's term was claimed long ago, as a
 * primary does when it resumes after a crash. */
START_TEST(a_voter_that_restarts_leaves_the_lease_to_the_target) {
  const int voter = _i % 2;
  s.n[voter].opt.priority = 200;
  start_all();
  s.kv.record.term += _i >= 2;
  restart_after_voting(voter);
  fsim_run(&s, 500);
  ck_assert(s.n[voter].open && !s.n[voter].primary); /* it serves reads, and can acknowledge the target's writes */
  fsim_run(&s, 3000);
  s.n[2].cut_coordinator = false;
  fsim_run(&s, 30000);
  ck_assert_msg(!strstr(s.n[voter].events, "lease-taken"), "%s", s.n[voter].events);
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_eq(s.n[2].demotions + s.kv.record.count, 0);
}
END_TEST

START_TEST(the_wait_of_a_restarted_voter_begins_when_it_has_opened) {
  start_all();
  restart_after_voting(0);
  s.n[0].cut_coordinator = true;
  fsim_run(&s, 4500);
  ck_assert(!s.n[0].open);
  s.n[0].cut_coordinator = false;
  fsim_run(&s, 4500);
  ck_assert_msg(s.n[0].open && !strstr(s.n[0].events, "lease-taken"), "%s", s.n[0].events);
}
END_TEST

START_TEST(only_a_vote_for_another_node_counts_after_a_restart) {
  struct node_file node = {.node_id = 1, .own_epoch = 5, .promised_epoch = 7, .promised_node = 2};
  ck_assert_uint_eq(failover_stored_vote(&node), 7);
  node.own_epoch = 8; /* it was opened alone as a primary since */
  ck_assert_uint_eq(failover_stored_vote(&node), 0);
  node.promised_epoch = 9;
  node.promised_node = 1;
  ck_assert_uint_eq(failover_stored_vote(&node), 0);
}
END_TEST

START_TEST(an_old_primary_that_restarts_replaces_a_dead_target) {
  s.n[1].opt.priority = 0;
  start_all();
  restart_after_voting(0);
  fsim_kill(&s, 2);
  s.n[1].epoch = s.n[0].epoch;
  ck_assert_msg(fsim_run_until_acks(&s, 1, 7000), "%s", s.n[0].events);
  ck_assert_int_eq(fsim_leader(&s), 0);
}
END_TEST

START_TEST(a_target_that_never_gets_the_lease_is_replaced) {
  switch_over_to_a_node_without_coordinator();
  ck_assert(fsim_run_until_acks(&s, 1, 15000));
  ck_assert(!s.n[2].primary);
}
END_TEST

START_TEST(a_node_that_missed_the_switchover_leaves_the_lease_to_the_target) {
  start_all();
  const uint64_t before = s.n[1].epoch;
  s.n[1].cut_nodes = s.n[0].cut_coordinator = true;
  fsim_switch_over(&s);
  s.n[1].epoch = s.n[1].promised = before;
  fsim_run(&s, 1000); /* the target publishes its epoch */
  s.n[2].cut_coordinator = true;
  fsim_drop_lease(&s);
  s.n[0].cut_coordinator = false;
  fsim_run(&s, 4000);
  ck_assert_msg(!strstr(s.n[1].events, "lease-taken"), "%s", s.n[1].events);
}
END_TEST

START_TEST(a_target_that_stops_before_it_has_the_lease_names_a_successor) {
  uint64_t ids[FAILOVER_MEMBERS];
  start_all();
  s.n[0].cut_coordinator = true; /* so it keeps the key */
  fsim_switch_over(&s);
  fsim_run(&s, 100);
  ck_assert_uint_eq(heirs(2, ids), 2);
}
END_TEST

static void fill_disk(int i) {
  s.n[i].disk_full = true;
  s.n[i].space = FO_SPACE_LOW;
}

static uint64_t demotions(void) {
  return s.n[0].demotions + s.n[1].demotions + s.n[2].demotions;
}

START_TEST(a_full_primary_hands_over_to_the_follower_with_space_and_it_stays_there) {
  s.n[1].opt.priority = 200;
  s.n[1].space = FO_SPACE_LOW;
  s.n[2].space = FO_SPACE_OK;
  start_all();
  fill_disk(0);
  fsim_run(&s, 7000);
  ck_assert_int_eq(fsim_leader(&s), 0);
  fsim_run(&s, 5000);
  ck_assert_int_eq(fsim_leader(&s), 2);
  fill_disk(2);
  fsim_run(&s, 200000);
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_eq(demotions(), 1);
  s.n[0].disk_full = false;
  s.n[0].space = FO_SPACE_OK;
  fsim_run(&s, 5000);
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert_str_eq(s.violation, "");
}
END_TEST

enum { ALL_FULL, OLDER_RELEASES, PAUSED, PRIORITY_ZERO, NOT_STREAMING, REASONS };

START_TEST(a_full_primary_stays_if_no_follower_can_do_better) {
  for (int i = 1; i < FSIM_NODES; i++) {
    s.n[i].space = _i == ALL_FULL ? FO_SPACE_LOW : _i == OLDER_RELEASES ? FO_SPACE_UNKNOWN : FO_SPACE_OK;
    if (_i == PRIORITY_ZERO) s.n[i].opt.priority = 0;
  }
  start_all();
  s.kv.paused = _i == PAUSED;
  s.n[1].cut_nodes = s.n[2].cut_nodes = _i == NOT_STREAMING;
  fill_disk(0);
  fsim_run(&s, 100000);
  ck_assert_uint_eq(demotions(), 0);
  ck_assert(s.n[0].primary);
}
END_TEST

START_TEST(a_full_primary_returns_if_no_follower_takes_over) {
  s.n[1].space = s.n[2].space = FO_SPACE_OK;
  start_all();
  fill_disk(0);
  fsim_run(&s, 7900);
  s.n[1].cut_coordinator = s.n[2].cut_coordinator = true;
  fsim_run(&s, 20000);
  ck_assert_uint_eq(demotions(), 1);
  ck_assert_int_eq(fsim_leader(&s), 0);
}
END_TEST

int main(void) {
  Suite *suite = suite_create("failover_planned");
  TCase *t = tcase_create("planned");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_primary_that_stops_names_whom_a_promotion_would_choose);
  tcase_add_test(t, nobody_is_named_with_priority_zero);
  tcase_add_test(t, a_pause_of_this_moment_counts);
  tcase_add_test(t, a_follower_is_not_led_back_to_whom_the_leader_key_still_names);
  tcase_add_test(t, no_cool_down_waits_for_a_primary_that_was_replaced_by_hand);
  tcase_add_test(t, a_primary_made_by_hand_without_a_coordinator_goes_on_and_takes_the_lease_later);
  tcase_add_test(t, a_target_that_is_late_for_the_lease_stays_primary_and_is_no_failover);
  tcase_add_test(t, a_target_that_dies_is_replaced_as_quickly_as_any_primary);
  tcase_add_loop_test(t, the_old_primary_replaces_a_dead_target_without_waiting_for_a_lease_period, 0, 2);
  tcase_add_loop_test(t, a_voter_that_restarts_leaves_the_lease_to_the_target, 0, 4);
  tcase_add_test(t, the_wait_of_a_restarted_voter_begins_when_it_has_opened);
  tcase_add_test(t, only_a_vote_for_another_node_counts_after_a_restart);
  tcase_add_test(t, an_old_primary_that_restarts_replaces_a_dead_target);
  tcase_add_test(t, a_target_that_never_gets_the_lease_is_replaced);
  tcase_add_test(t, a_node_that_missed_the_switchover_leaves_the_lease_to_the_target);
  tcase_add_test(t, a_target_that_stops_before_it_has_the_lease_names_a_successor);
  tcase_add_test(t, a_full_primary_hands_over_to_the_follower_with_space_and_it_stays_there);
  tcase_add_loop_test(t, a_full_primary_stays_if_no_follower_can_do_better, 0, REASONS);
  tcase_add_test(t, a_full_primary_returns_if_no_follower_takes_over);
  suite_add_tcase(suite, t);
  return check_main(suite);
}
