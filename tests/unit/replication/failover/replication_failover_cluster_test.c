/* Who leads a cluster of three, and from when on, after one given trouble or order? Around a model of etcd. */
#include <check.h>
#include <stdio.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/models/failover_sim.h"

static struct fsim s;

static void setup(void) {
  fsim_init(&s, 1);
}
static void teardown(void) {
  fsim_free(&s);
}
static void sound(void) {
  ck_assert_msg(!s.violation[0], "%s", s.violation);
}
static void start_all(void) {
  for (int i = 0; i < FSIM_NODES; i++) fsim_start(&s, i);
  ck_assert(fsim_run_until_acks(&s, 100, 5000));
  ck_assert_int_eq(fsim_leader(&s), 0);
}
static uint64_t ms(void) {
  return s.now_ns / FSIM_MS;
}

START_TEST(the_first_primary_takes_the_lease_at_once_and_others_follow) {
  start_all();
  ck_assert_uint_lt(ms(), 1000 + 2500);
  fsim_run(&s, 2000);
  ck_assert_str_eq(s.n[1].following, s.n[0].address);
  ck_assert_str_eq(s.n[2].following, s.n[0].address);
  sound();
}
END_TEST

/* The leases of the lost nodes end at different times, and the name can be released after the first. */
START_TEST(a_new_cluster_begins_under_a_released_name_while_old_members_are_still_listed) {
  start_all();
  fsim_kill(&s, 0);
  fsim_run(&s, 1000);
  fsim_kill(&s, 1);
  fsim_kill(&s, 2);
  while (s.kv.has_leader) fsim_run(&s, 10);
  ck_assert_uint_gt(s.kv.member_count, 0);
  s.kv.has_record = false;
  s.kv.record = (struct failover_record){0};
  s.kv.cluster = (struct hash128){0};
  s.kv.cluster_revision = 0;
  s.acked_lsn = s.acked_epoch = s.max_term = 0;
  for (int i = 0; i < FSIM_NODES; i++) {
    s.n[i].epoch = s.n[i].lsn = s.n[i].promised = s.n[i].cluster = 0;
    s.n[i].id = s.n[i].opt.node_id += 10;
    fsim_start(&s, i);
  }
  ck_assert(fsim_run_until_acks(&s, 100, 20000));
  ck_assert_int_eq(fsim_leader(&s), 0);
  sound();
}
END_TEST

START_TEST(followers_without_a_record_or_without_data_never_stand) {
  fsim_start(&s, 1);
  fsim_start(&s, 2);
  fsim_run(&s, 30000);
  ck_assert_int_eq(fsim_leader(&s), -1);
  ck_assert(!s.kv.has_record);
  s.n[1].lsn = s.n[2].lsn = 5; /* data, but no record of who was primary */
  s.n[1].epoch = s.n[2].epoch = 1;
  fsim_run(&s, 30000);
  ck_assert(!s.kv.has_record);
  s.kv.has_record = true; /* a record, but one of them is empty */
  s.kv.record = (struct failover_record){.node_id = 9, .revision = ++s.revision};
  s.n[1].lsn = 0;
  fsim_run(&s, 30000);
  ck_assert(!strstr(s.n[1].events, "lease-taken"));
  ck_assert(strstr(s.n[1].events, "held-back") != NULL);
}
END_TEST

START_TEST(what_was_received_since_the_last_publication_counts) {
  start_all();
  fsim_run(&s, 1000);
  fsim_kill(&s, 0);
  fsim_run(&s, 1450);
  s.n[2].lsn += 100;
  while (fsim_leader(&s) < 0 && ms() < 20000) fsim_run(&s, 10);
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert(!strstr(s.n[1].events, "lease-taken"));
  sound();
}
END_TEST

START_TEST(who_can_not_lead_is_not_waited_for) {
  s.n[1].opt.priority = 200;
  start_all();
  s.n[1].healthy = false;
  fsim_run(&s, 1000);
  fsim_kill(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 1, 2500));
  ck_assert_int_eq(fsim_leader(&s), 2);
}
END_TEST

START_TEST(a_primary_whose_directory_was_emptied_begins_no_other_cluster) {
  start_all();
  fsim_run(&s, 1000);
  fsim_kill(&s, 0);
  s.n[0].lsn = s.n[0].epoch = s.n[0].promised = 0;
  fsim_start(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 100, 12000));
  ck_assert_int_ne(fsim_leader(&s), 0);
  ck_assert_uint_eq(s.n[0].promotions, 1); /* its first life's */
  fsim_run(&s, 2000);
  ck_assert_uint_eq(s.n[0].lsn, s.n[fsim_leader(&s)].lsn);
  sound();
}
END_TEST

START_TEST(keep_is_not_for_a_primary_that_was_replaced) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.keep = true;
  start_all();
  s.kv.leader.node_id = 2; /* somebody took the lease */
  s.kv.leader.lease = 999;
  s.kv.leader.revision = ++s.revision;
  fsim_run(&s, 1000);
  ck_assert(strstr(s.n[0].events, "stepped-down") != NULL);
  ck_assert(!s.n[0].primary);
}
END_TEST

START_TEST(keep_ends_where_somebody_was_promoted_meanwhile) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.keep = true;
  start_all();
  s.coordinator_down = true;
  fsim_run(&s, 8000);
  ck_assert(strstr(s.n[0].events, "kept") != NULL);
  s.kv.record.node_id = 9; /* and has lost the lease again */
  s.kv.record.revision = ++s.revision;
  s.coordinator_down = false;
  fsim_run(&s, 1500);
  ck_assert(strstr(s.n[0].events, "kept stepped-down") != NULL);
}
END_TEST

START_TEST(a_killed_primary_is_replaced_within_three_seconds) {
  start_all();
  fsim_run(&s, 3000);
  fsim_kill(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  ck_assert_int_eq(fsim_leader(&s), 1);
  sound();
  fsim_start(&s, 0); /* and comes back as a follower */
  fsim_run(&s, 5000);
  ck_assert_str_eq(s.n[0].following, s.n[1].address);
  ck_assert_int_eq(fsim_leader(&s), 1);
  sound();
}
END_TEST

START_TEST(without_the_early_way_the_whole_lease_is_waited_for) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.early = false;
  start_all();
  fsim_run(&s, 3000);
  fsim_kill(&s, 0);
  ck_assert(!fsim_run_until_acks(&s, 1, 4400));
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  sound();
}
END_TEST

START_TEST(a_killed_primary_that_is_back_at_once_leads_on) {
  start_all();
  fsim_run(&s, 1000);
  fsim_kill(&s, 0);
  fsim_run(&s, 300);
  fsim_start(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 1, 1500));
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert_uint_eq(s.kv.record.count, 0); /* no failover */
  sound();
}
END_TEST

START_TEST(a_stopped_primary_keeps_its_whole_lease_and_wakes_up_without_it) {
  start_all();
  fsim_run(&s, 1000);
  s.n[0].stopped = true;
  ck_assert(!fsim_run_until_acks(&s, 1, 4400)); /* nobody takes the lease early: its host refuses nothing */
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  s.n[0].stopped = false;
  s.n[0].primary = true; /* had it not even been fenced */
  fsim_run(&s, 5000);
  ck_assert(!s.n[0].primary);
  ck_assert_str_eq(s.n[0].following, s.n[1].address);
  sound();
}
END_TEST

START_TEST(what_a_primary_says_is_true_for_as_long_as_its_lease_and_no_longer) {
  start_all();
  uint64_t local = s.now_ns + s.n[0].offset_ns, until = failover_serves_until(s.n[0].f);
  ck_assert(until > local && until < local + 4000 * FSIM_MS);
  ck_assert_uint_eq(failover_serves_until(s.n[1].f), 0);
  s.n[0].cut_coordinator = true;
  fsim_run(&s, 3000);
  ck_assert_uint_lt(failover_serves_until(s.n[0].f), until + 1000 * FSIM_MS);
  fsim_run(&s, 2000);
  ck_assert_uint_eq(failover_serves_until(s.n[0].f), 0);
}
END_TEST

START_TEST(a_primary_cut_off_from_the_coordinator_stops_before_another_can_start) {
  start_all();
  fsim_run(&s, 1000);
  s.n[0].cut_coordinator = true;
  uint64_t cut = ms();
  while (fsim_leader(&s) == 0) fsim_run(&s, 10);
  ck_assert_uint_le(ms() - cut, 4010);
  ck_assert(s.kv.has_leader); /* its key is still there: nobody else can have started */
  ck_assert_uint_eq(s.kv.leader.node_id, 1);
  ck_assert(fsim_run_until_acks(&s, 1, 4000));
  ck_assert_int_ne(fsim_leader(&s), 0);
  sound();
}
END_TEST

START_TEST(keep_serves_on_with_followers_and_takes_sync_writes_only) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.keep = true;
  start_all();
  fsim_run(&s, 1000);
  s.coordinator_down = true;
  ck_assert(fsim_run_until_acks(&s, 2500, 26000)); /* all the time */
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert(s.n[0].restricted);
  s.coordinator_down = false;
  fsim_run(&s, 3000);
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert(!s.n[0].restricted);
  ck_assert_uint_eq(s.n[0].demotions, 0);
  ck_assert(strstr(s.n[0].events, "kept back") != NULL);
  sound();
}
END_TEST

START_TEST(keep_does_not_let_a_follower_with_a_living_primary_stand) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.keep = true;
  start_all();
  s.n[0].cut_coordinator = true; /* the followers see the key go */
  fsim_run(&s, 20000);
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert_uint_eq(s.n[1].promotions + s.n[2].promotions, 0);
  sound();
}
END_TEST

START_TEST(keep_ends_when_too_few_followers_confirm) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.keep = true;
  start_all();
  s.coordinator_down = true;
  fsim_run(&s, 10000);
  ck_assert_int_eq(fsim_leader(&s), 0);
  s.n[0].cut_nodes = true;
  fsim_run(&s, 100);
  ck_assert_int_eq(fsim_leader(&s), -1);
  ck_assert(strstr(s.n[0].events, "kept stepped-down") != NULL);
  sound();
}
END_TEST

START_TEST(stop_stops_without_the_coordinator_and_comes_back_with_it) {
  start_all();
  s.coordinator_down = true;
  fsim_run(&s, 5000);
  ck_assert_int_eq(fsim_leader(&s), -1);
  s.coordinator_down = false;
  ck_assert(fsim_run_until_acks(&s, 10, 8000));
  sound();
}
END_TEST

START_TEST(the_node_that_has_more_is_promoted_whatever_its_priority) {
  s.n[1].opt.priority = 1000;
  start_all();
  s.n[1].cut_nodes = true; /* falls behind */
  fsim_run(&s, 2000);
  ck_assert_uint_lt(s.n[1].lsn, s.n[2].lsn);
  s.n[1].cut_nodes = false;
  snprintf(s.n[1].following, FAILOVER_TEXT, "nobody"); /* and has not caught up */
  fsim_kill(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 1, 9000));
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_eq(s.n[1].promotions, 0);
  sound();
}
END_TEST

START_TEST(among_equals_priority_decides_and_zero_means_never) {
  s.n[1].opt.priority = 0;
  start_all();
  fsim_kill(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 1, 5000));
  ck_assert_int_eq(fsim_leader(&s), 2);
  fsim_kill(&s, 2);
  fsim_run(&s, 20000);
  ck_assert_int_eq(fsim_leader(&s), -1);
  ck_assert(strstr(s.n[1].events, "held-back") != NULL);
  sound();
}
END_TEST

START_TEST(a_better_candidate_that_does_nothing_is_waited_for_a_bounded_time) {
  s.n[1].opt.priority = 200;
  start_all();
  fsim_kill(&s, 0);
  fsim_run(&s, 1400);
  s.n[1].cut_coordinator = true; /* looks alive in the view, and can't take the lease */
  uint64_t from = ms();
  while (fsim_leader(&s) < 0 && ms() < from + 6000) fsim_run(&s, 10);
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_gt(ms() - from, 1000);
  ck_assert_uint_lt(ms() - from, 3500);
  sound();
}
END_TEST

/* The primary lives, and is not promoted again: its lease was revoked, and nobody promises it anything. */
static void primary_can_not_return(int node) {
  s.n[node].cut_nodes = true;
  s.kv.has_leader = false;
  s.revision++;
}

START_TEST(between_two_failovers_there_is_a_cool_down) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.cooldown_ns = 30000 * FSIM_MS;
  start_all();
  fsim_kill(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 50, 5000));
  uint64_t first = ms();
  fsim_start(&s, 0);
  fsim_run(&s, 5000);
  primary_can_not_return(fsim_leader(&s));
  ck_assert(!fsim_run_until_acks(&s, 1, 20000));
  ck_assert(fsim_run_until_acks(&s, 1, 8000));
  ck_assert_uint_gt(ms() - first, 28000);
  sound();
}
END_TEST

/* It does not come back: its host says so, or it has been away for two leases. */
START_TEST(a_dead_primary_is_replaced_whatever_the_cool_down) {
  for (int early = 0; early <= 1; early++) {
    fsim_free(&s);
    fsim_init(&s, 1);
    for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.cooldown_ns = 30000 * FSIM_MS, s.n[i].opt.early = early;
    start_all();
    for (int k = 0; k < 3; k++) {
      int dead = fsim_leader(&s);
      if (k == 1) failover_stop(s.n[dead].f); /* it gives the lease back, and ends */
      if (k == 1) fsim_run(&s, 100);
      fsim_kill(&s, dead);
      ck_assert(fsim_run_until_acks(&s, 50, early ? 4000 : 13000));
      fsim_start(&s, dead);
      fsim_run(&s, 1500);
    }
    ck_assert_uint_eq(s.kv.record.count, 3);
    sound();
  }
}
END_TEST

START_TEST(a_clock_that_is_years_behind_delays_by_one_cool_down_at_most) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.cooldown_ns = 20000 * FSIM_MS;
  start_all();
  s.kv.record.count = 1;
  s.kv.record.stamps_ms[0] = 4000000000000ull; /* in the future */
  s.kv.record.revision = ++s.revision;
  fsim_run(&s, 1000);
  primary_can_not_return(0);
  ck_assert(!fsim_run_until_acks(&s, 1, 18000));
  ck_assert(fsim_run_until_acks(&s, 1, 5000));
}
END_TEST

START_TEST(there_is_a_cap_per_hour) {
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.max_per_hour = 2;
  start_all();
  for (int k = 0; k < 2; k++) {
    int dead = fsim_leader(&s);
    fsim_kill(&s, dead);
    ck_assert(fsim_run_until_acks(&s, 50, 5000));
    fsim_start(&s, dead);
    fsim_run(&s, 5000);
  }
  ck_assert_uint_eq(s.kv.record.count, 2);
  fsim_kill(&s, fsim_leader(&s));
  ck_assert(!fsim_run_until_acks(&s, 1, 60000));
  sound();
}
END_TEST

START_TEST(pause_holds_failovers_back_but_not_the_return_of_the_primary) {
  start_all();
  s.kv.paused = true;
  fsim_run(&s, 1000);
  fsim_kill(&s, 0);
  ck_assert(!fsim_run_until_acks(&s, 1, 20000));
  fsim_start(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 1, 5000));
  ck_assert_int_eq(fsim_leader(&s), 0);
  fsim_kill(&s, 0);
  fsim_run(&s, 10000);
  s.kv.paused = false;
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  sound();
}
END_TEST

/* A candidate has all but waited for its turn when the coordinator goes away, and comes back with what it saw before.
 */
START_TEST(a_pause_that_no_candidate_has_seen_holds_failovers_back) {
  start_all();
  fsim_kill(&s, 0);
  while (!strstr(s.n[2].events, "suspects") && ms() < 10000) fsim_run(&s, 10);
  s.n[1].cut_coordinator = true; /* the better one, for which it waits */
  fsim_run(&s, 600);
  s.coordinator_down = true;
  fsim_run(&s, 1500);
  s.kv.paused = true;
  s.coordinator_down = s.n[1].cut_coordinator = false;
  ck_assert(!fsim_run_until_acks(&s, 1, 20000));
  ck_assert_uint_eq(s.kv.record.term, s.kv.record.epoch >> 32); /* nobody has claimed the next one */
  s.kv.paused = false;
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  sound();
}
END_TEST

START_TEST(a_primary_whose_log_fails_gives_the_lease_back) {
  start_all();
  s.n[0].healthy = false;
  ck_assert(fsim_run_until_acks(&s, 100, 3500));
  ck_assert_int_ne(fsim_leader(&s), 0);
  sound();
}
END_TEST

START_TEST(a_primary_whose_disk_hangs_is_replaced_and_follows_once_it_answers) {
  start_all();
  fsim_run(&s, 500);
  fsim_hang(&s, 0, true);
  ck_assert(fsim_run_until_acks(&s, 1, 12000)); /* eight seconds, and what a failover takes */
  int now = fsim_leader(&s);
  ck_assert_int_gt(now, 0);
  ck_assert_ptr_nonnull(strstr(s.n[0].events, "stepped-down"));
  fsim_run(&s, 20000);
  ck_assert_int_eq(fsim_leader(&s), now);
  fsim_hang(&s, 0, false);
  fsim_run(&s, 2000);
  ck_assert_str_eq(s.n[0].following, s.n[now].address);
  sound();
}
END_TEST

START_TEST(a_disk_that_is_slow_for_some_seconds_costs_no_failover) {
  start_all();
  fsim_hang(&s, 0, true);
  fsim_run(&s, 7000);
  fsim_hang(&s, 0, false);
  ck_assert(fsim_run_until_acks(&s, 100, 2000));
  ck_assert_int_eq(fsim_leader(&s), 0);
  sound();
}
END_TEST

START_TEST(a_last_primary_whose_opening_hangs_gives_the_lease_back) {
  start_all();
  for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.early = false;
  fsim_run(&s, 500);
  fsim_kill(&s, 0);
  fsim_start(&s, 0);
  fsim_hang(&s, 0, true);
  ck_assert(fsim_run_until_acks(&s, 1, 15000));
  int now = fsim_leader(&s);
  ck_assert_int_gt(now, 0);
  fsim_hang(&s, 0, false); /* it opens as the primary that it was: too late */
  fsim_run(&s, 3000);
  ck_assert_int_eq(fsim_leader(&s), now);
  ck_assert_str_eq(s.n[0].following, s.n[now].address);
  sound();
}
END_TEST

START_TEST(a_node_that_stops_hands_over) {
  start_all();
  failover_stop(s.n[0].f);
  fsim_run(&s, 200);
  ck_assert(!s.kv.has_leader);
  ck_assert(!s.n[0].primary);
  ck_assert(fsim_run_until_acks(&s, 1, 2500));
  sound();
}
END_TEST

START_TEST(a_promotion_that_is_refused_lets_the_next_one_try) {
  start_all();
  fsim_kill(&s, 0);
  fsim_run(&s, 1000);
  s.n[1].cut_nodes = s.n[2].cut_nodes = true; /* no promises */
  fsim_run(&s, 8000);
  ck_assert_int_eq(fsim_leader(&s), -1);
  ck_assert(strstr(s.n[1].events, "promotion-failed") || strstr(s.n[2].events, "promotion-failed"));
  s.n[1].cut_nodes = s.n[2].cut_nodes = false;
  ck_assert(fsim_run_until_acks(&s, 1, 6000));
  sound();
}
END_TEST

START_TEST(a_promotion_by_hand_ends_with_the_lease_at_the_new_primary) {
  start_all();
  s.n[2].primary = true; /* dabbawal promote: node 3, a newer epoch; the others have promised */
  s.n[2].epoch = s.n[2].promised = s.n[1].promised = s.n[0].promised = 1ull << 32 | 9;
  s.n[0].primary = false; /* fenced */
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_eq(s.kv.leader.node_id, 3);
  ck_assert_uint_eq(s.n[2].demotions, 0);
  sound();
}
END_TEST

START_TEST(whoever_was_promoted_by_hand_and_is_slow_to_take_the_lease_is_waited_for) {
  s.n[1].opt.priority = 200;
  start_all();
  fsim_switch_over(&s);
  s.n[2].cut_coordinator = true;
  fsim_run(&s, 600);
  s.n[2].cut_coordinator = false;
  ck_assert(fsim_run_until_acks(&s, 1, 3000));
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_eq(s.n[1].promotions, 0);
  sound();
}
END_TEST

/* A primary that gives the lease back does not want it for as long as a lease lasts; but this is somebody's order. */
START_TEST(a_switchover_and_back_within_a_lease_ends_where_it_began) {
  s.n[1].opt.priority = 200;
  start_all();
  fsim_switch_over(&s);
  ck_assert(fsim_run_until_acks(&s, 10, 1000));
  ck_assert_int_eq(fsim_leader(&s), 2);
  uint64_t epoch = s.n[2].epoch + (1ull << 32);
  s.n[0].primary = true;
  s.n[0].fenced = s.n[2].primary = false;
  s.n[2].fenced = true;
  for (int i = 0; i < FSIM_NODES; i++) {
    s.n[i].epoch = s.n[i].promised = epoch;
    s.n[i].lsn = s.n[2].lsn;
    if (i) snprintf(s.n[i].following, sizeof s.n[i].following, "%s", s.n[0].address);
  }
  ck_assert(fsim_run_until_acks(&s, 10, 1000));
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert_uint_eq(s.n[1].promotions, 0);
  sound();
}
END_TEST

/* With the longest log, which is in nobody else's, and no primary any more. */
START_TEST(a_primary_by_hand_that_is_fenced_before_it_has_the_lease_stands_in_nobodys_way) {
  start_all();
  fsim_switch_over(&s);
  s.n[2].lsn += 5;
  s.n[2].primary = false;
  s.n[2].fenced = true;
  s.n[0].promised = s.n[1].promised = s.n[2].promised = s.n[2].epoch + (1ull << 32);
  ck_assert(fsim_run_until_acks(&s, 10, 12000));
  ck_assert_int_eq(fsim_leader(&s), 2);
  sound();
}
END_TEST

START_TEST(whoever_was_promoted_by_hand_and_can_not_take_the_lease_is_replaced) {
  start_all();
  fsim_switch_over(&s);
  s.n[2].cut_coordinator = true;
  ck_assert(fsim_run_until_acks(&s, 1, 12000));
  ck_assert_int_ne(fsim_leader(&s), 2);
  sound();
}
END_TEST

/* Milliseconds, on average: what requests to the coordinator take is drawn. */
START_TEST(the_lease_follows_a_promotion_by_hand_at_once) {
  uint64_t sum = 0, seeds = 100;
  for (uint64_t seed = 1; seed <= seeds; seed++) {
    fsim_free(&s);
    fsim_init(&s, seed);
    start_all();
    fsim_run(&s, seed * 17);
    fsim_switch_over(&s);
    for (uint64_t since = ms(); !(s.kv.has_leader && s.kv.leader.node_id == 3) && ms() < since + 2000; sum += 10)
      fsim_run(&s, 10);
    sound();
  }
  ck_assert_msg(sum / seeds < 110, "%llu ms", (unsigned long long)(sum / seeds));
}
END_TEST

START_TEST(a_leader_key_of_an_older_epoch_takes_no_follower_from_a_living_primary) {
  start_all();
  fsim_switch_over(&s);
  s.n[0].stopped = true; /* the key stays its own for the rest of its lease */
  fsim_run(&s, 1500);
  ck_assert_uint_eq(s.kv.leader.node_id, 1);
  ck_assert_str_eq(s.n[1].following, s.n[2].address);
}
END_TEST

static void wipe_coordinator_of(int leader, uint64_t patience_ms) {
  memset(&s.kv, 0, sizeof s.kv);
  s.lease_count = 0;
  s.max_term = 0;
  fsim_run(&s, 1500);
  ck_assert(fsim_run_until_acks(&s, 10, patience_ms));
  ck_assert(s.kv.has_record);
  ck_assert_int_eq(fsim_leader(&s), leader);
  sound();
}

START_TEST(a_coordinator_that_was_wiped_gets_the_primary_back) {
  start_all();
  wipe_coordinator_of(0, 3000);
}
END_TEST

/* Whose settings call it a follower: it is the primary all the same. */
START_TEST(a_coordinator_that_was_wiped_after_a_failover_gets_that_primary_back) {
  start_all();
  fsim_kill(&s, 0);
  ck_assert(fsim_run_until_acks(&s, 10, 10000));
  int leader = fsim_leader(&s);
  ck_assert_int_gt(leader, 0);
  wipe_coordinator_of(leader, 5000);
}
END_TEST

int main(void) {
  Suite *suite = suite_create("failover_cluster");
  TCase *t = tcase_create("cluster");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, the_first_primary_takes_the_lease_at_once_and_others_follow);
  tcase_add_test(t, a_new_cluster_begins_under_a_released_name_while_old_members_are_still_listed);
  tcase_add_test(t, followers_without_a_record_or_without_data_never_stand);
  tcase_add_test(t, a_killed_primary_is_replaced_within_three_seconds);
  tcase_add_test(t, without_the_early_way_the_whole_lease_is_waited_for);
  tcase_add_test(t, a_killed_primary_that_is_back_at_once_leads_on);
  tcase_add_test(t, a_stopped_primary_keeps_its_whole_lease_and_wakes_up_without_it);
  tcase_add_test(t, what_a_primary_says_is_true_for_as_long_as_its_lease_and_no_longer);
  tcase_add_test(t, a_primary_cut_off_from_the_coordinator_stops_before_another_can_start);
  tcase_add_test(t, keep_serves_on_with_followers_and_takes_sync_writes_only);
  tcase_add_test(t, keep_does_not_let_a_follower_with_a_living_primary_stand);
  tcase_add_test(t, keep_ends_when_too_few_followers_confirm);
  tcase_add_test(t, stop_stops_without_the_coordinator_and_comes_back_with_it);
  tcase_add_test(t, the_node_that_has_more_is_promoted_whatever_its_priority);
  tcase_add_test(t, among_equals_priority_decides_and_zero_means_never);
  tcase_add_test(t, a_better_candidate_that_does_nothing_is_waited_for_a_bounded_time);
  tcase_add_test(t, between_two_failovers_there_is_a_cool_down);
  tcase_add_test(t, a_dead_primary_is_replaced_whatever_the_cool_down);
  tcase_add_test(t, a_clock_that_is_years_behind_delays_by_one_cool_down_at_most);
  tcase_add_test(t, there_is_a_cap_per_hour);
  tcase_add_test(t, pause_holds_failovers_back_but_not_the_return_of_the_primary);
  tcase_add_test(t, a_pause_that_no_candidate_has_seen_holds_failovers_back);
  tcase_add_test(t, a_primary_whose_log_fails_gives_the_lease_back);
  tcase_add_test(t, a_primary_whose_disk_hangs_is_replaced_and_follows_once_it_answers);
  tcase_add_test(t, a_disk_that_is_slow_for_some_seconds_costs_no_failover);
  tcase_add_test(t, a_last_primary_whose_opening_hangs_gives_the_lease_back);
  tcase_add_test(t, a_node_that_stops_hands_over);
  tcase_add_test(t, a_promotion_that_is_refused_lets_the_next_one_try);
  tcase_add_test(t, a_promotion_by_hand_ends_with_the_lease_at_the_new_primary);
  tcase_add_test(t, whoever_was_promoted_by_hand_and_is_slow_to_take_the_lease_is_waited_for);
  tcase_add_test(t, whoever_was_promoted_by_hand_and_can_not_take_the_lease_is_replaced);
  tcase_add_test(t, the_lease_follows_a_promotion_by_hand_at_once);
  tcase_add_test(t, a_switchover_and_back_within_a_lease_ends_where_it_began);
  tcase_add_test(t, a_primary_by_hand_that_is_fenced_before_it_has_the_lease_stands_in_nobodys_way);
  tcase_add_test(t, a_leader_key_of_an_older_epoch_takes_no_follower_from_a_living_primary);
  tcase_add_test(t, a_coordinator_that_was_wiped_gets_the_primary_back);
  tcase_add_test(t, a_coordinator_that_was_wiped_after_a_failover_gets_that_primary_back);
  tcase_add_test(t, what_was_received_since_the_last_publication_counts);
  tcase_add_test(t, who_can_not_lead_is_not_waited_for);
  tcase_add_test(t, a_primary_whose_directory_was_emptied_begins_no_other_cluster);
  tcase_add_test(t, keep_is_not_for_a_primary_that_was_replaced);
  tcase_add_test(t, keep_ends_where_somebody_was_promoted_meanwhile);
  suite_add_tcase(suite, t);
  return check_main(suite);
}
