/* Tests a cluster whose coordinator is slow, is full, or has the cluster's name registered to another cluster, and
 * checks what the nodes write to it. The tests use a model of etcd. */
#include <check.h>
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

START_TEST(a_slow_coordinator_delays_a_failover_and_does_not_prevent_it) {
  for (uint64_t slow = 300; slow <= 1500; slow += 300) {
    fsim_free(&s);
    fsim_init(&s, slow);
    start_all();
    s.slow_ms = slow;
    fsim_run(&s, 4000);
    ck_assert_int_eq(fsim_leader(&s), 0);
    fsim_kill(&s, 0);
    ck_assert_msg(fsim_run_until_acks(&s, 50, 3000 + 4 * slow), "%llu ms", (unsigned long long)slow);
    fsim_start(&s, 0);
    fsim_run(&s, 20000);
    ck_assert_uint_eq(s.n[1].demotions + s.n[2].demotions, 0);
    sound();
  }
}
END_TEST

START_TEST(a_primary_keeps_its_lease_while_each_answer_takes_a_seventh_of_it) {
  start_all();
  s.far_ms = 700;
  fsim_run(&s, 60000);
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert_uint_eq(s.n[0].demotions, 0);
  sound();
}
END_TEST

START_TEST(a_promotion_by_hand_outlasts_a_slow_coordinator) {
  start_all();
  s.slow_ms = 900;
  fsim_run(&s, 4000);
  fsim_switch_over(&s);
  ck_assert(fsim_run_until_acks(&s, 10, 3000));
  fsim_run(&s, 10000);
  ck_assert_int_eq(fsim_leader(&s), 2);
  ck_assert_uint_eq(s.n[2].demotions, 0);
  sound();
}
END_TEST

START_TEST(a_cluster_at_rest_writes_next_to_nothing) {
  start_all();
  fsim_run(&s, 3000);
  s.puts = 0;
  fsim_run(&s, 600000);
  ck_assert_uint_le(s.puts, FSIM_NODES * 11); /* once a minute each */
  ck_assert_uint_ge(s.puts, FSIM_NODES * 9);
  sound();
}
END_TEST

/* One that knows no sign of life but a key that is written again and again. */
START_TEST(beside_an_older_version_keys_are_written_again_and_again) {
  start_all();
  fsim_run(&s, 3000);
  for (uint32_t i = 0; i < s.kv.member_count; i++)
    if (s.kv.members[i].node_id == 3) s.kv.members[i].by_lease = false;
  s.n[2].stopped = true; /* so that it does not say otherwise */
  s.puts = 0;
  fsim_run(&s, 4000);
  ck_assert_uint_ge(s.puts, 2 * 7);
  sound();
}
END_TEST

START_TEST(a_full_coordinator_is_waited_for_and_the_failover_follows) {
  start_all();
  s.full = true;
  fsim_run(&s, 20000);
  ck_assert_int_eq(fsim_leader(&s), 0); /* renewals need no room */
  struct failover_report report;
  failover_report(s.n[1].f, s.now_ns, &report);
  ck_assert(!report.writable && report.reachable);
  fsim_kill(&s, 0);
  fsim_run(&s, 20000);
  ck_assert_int_eq(fsim_leader(&s), -1);
  failover_report(s.n[1].f, s.now_ns, &report);
  ck_assert_msg(strstr(report.decision, "database is full") != NULL, "%s", report.decision);
  ck_assert_uint_le(s.n[1].audits, 3); /* once, not each time that it tries */
  s.full = false;
  ck_assert(fsim_run_until_acks(&s, 50, 5000));
  sound();
}
END_TEST

static void report_of(int i, struct failover_report *r) {
  failover_report(s.n[i].f, s.now_ns + s.n[i].offset_ns, r);
}

/* It has the longest log of the latest epoch, and the id of one of the nodes. */
START_TEST(a_node_of_another_cluster_changes_nothing_and_says_why) {
  for (uint64_t id = 1; id <= 4; id++) {
    struct failover_report report;
    fsim_free(&s);
    fsim_init(&s, id);
    start_all();
    fsim_run(&s, 1000);
    struct failover_record before = s.kv.record;
    int other = fsim_stranger(&s, id);
    fsim_run(&s, 10000);
    ck_assert_int_eq(fsim_leader(&s), 0);
    ck_assert_uint_eq(s.n[0].demotions, 0);
    ck_assert_int_eq(s.kv.record.revision, before.revision); /* and no cool-down begins */
    ck_assert_uint_eq(s.kv.member_count, FSIM_NODES);
    for (uint32_t i = 0; i < s.kv.member_count; i++) ck_assert_uint_eq(s.kv.members[i].cluster.b[0], s.n[0].cluster);
    report_of(other, &report);
    ck_assert(report.stranger && report.state == FO_WAITING);
    ck_assert_msg(strstr(report.decision, "--cluster-name") != NULL, "%s", report.decision);
    ck_assert_uint_eq(s.n[other].audits, 1);
    ck_assert(s.n[other].open && !s.n[other].following[0]); /* it serves what it has */
    fsim_kill(&s, 0);
    ck_assert(fsim_run_until_acks(&s, 50, 5000));
    ck_assert_uint_eq(s.n[other].promotions, 0);
    sound();
  }
}
END_TEST

/* Published before anybody had the name, by a node that hangs since. */
START_TEST(what_a_stranger_has_published_counts_for_nobody) {
  start_all();
  fsim_run(&s, 1000);
  uint32_t i = s.kv.member_count++;
  s.kv.members[i] = (struct failover_member){
      .node_id = 9, .epoch = 99ull << 32, .has_data = true, .healthy = true, .by_lease = true, .cluster.b = {200}};
  s.kv.members[i].revision = ++s.revision;
  s.member_lease[i] = s.kv.leader.lease;
  fsim_run(&s, 5000);
  ck_assert_int_eq(fsim_leader(&s), 0);
  ck_assert_uint_eq(s.n[0].demotions, 0);
  sound();
}
END_TEST

/* Data and a new coordinator, or nothing at all: then both nodes 1 take the one key for their own. */
START_TEST(of_two_clusters_that_begin_under_one_name_one_has_it) {
  for (uint64_t seed = 1; seed <= 16; seed++) {
    struct failover_report report;
    fsim_free(&s);
    fsim_init(&s, seed);
    s.loss_percent = seed % 4 * 5;
    bool empty = seed % 8 >= 4;
    for (int i = 0; i < FSIM_NODES && !empty; i++) {
      s.n[i].cluster = 100;
      s.n[i].epoch = 1;
      s.n[i].lsn = 10;
    }
    if (seed % 2) fsim_stranger(&s, 1);
    for (int i = 0; i < FSIM_NODES; i++) fsim_start(&s, i);
    if (seed % 2 == 0) fsim_stranger(&s, 1);
    if (empty) s.n[FSIM_NODES].cluster = 0, s.n[FSIM_NODES].epoch = s.n[FSIM_NODES].lsn = 0;
    fsim_run(&s, 20000);
    s.loss_percent = 0;
    fsim_run(&s, 10000);
    sound();
    for (int i = 0; i < s.count; i++) {
      report_of(i, &report);
      ck_assert_int_eq(report.stranger, s.n[i].cluster && s.n[i].cluster != s.kv.cluster.b[0]);
    }
    ck_assert_msg(fsim_leader(&s) >= 0, "seed %llu: nobody leads", (unsigned long long)seed);
    ck_assert_uint_eq(s.n[fsim_leader(&s)].cluster, s.kv.cluster.b[0]);
  }
}
END_TEST

/* Members of an older version do not say whose they are, and count as ever; whoever streams from their primary says it.
 */
START_TEST(a_name_that_nobody_has_claimed_yet_is_claimed_beside_an_older_primary) {
  start_all();
  fsim_run(&s, 1000);
  s.n[0].stopped = true; /* an older version, from now on: only its keys count */
  fsim_run(&s, 100);
  s.kv.cluster = (struct hash128){{0}};
  s.kv.cluster_revision = 0;
  for (uint32_t i = 0; i < s.kv.member_count; i++) s.kv.members[i].cluster = s.kv.cluster;
  s.n[0].stopped = false;
  fsim_run(&s, 1000);
  ck_assert_uint_eq(s.kv.cluster.b[0], s.n[0].cluster);
  ck_assert_int_eq(fsim_leader(&s), 0);
  sound();
}
END_TEST

/* dabbawal release, after the old cluster is gone. */
START_TEST(a_name_that_was_given_up_is_the_next_cluster_s) {
  start_all();
  fsim_run(&s, 1000);
  int other = fsim_stranger(&s, 2);
  fsim_run(&s, 1000);
  for (int i = 0; i < FSIM_NODES; i++) fsim_kill(&s, i);
  fsim_run(&s, 10000);
  ck_assert_int_eq(fsim_leader(&s), -1);
  s.kv.has_record = false;
  s.kv.cluster = (struct hash128){{0}};
  s.kv.cluster_revision = 0;
  s.max_term = 0;
  fsim_run(&s, 10000);
  ck_assert_int_eq(fsim_leader(&s), other);
  ck_assert_uint_eq(s.kv.cluster.b[0], s.n[other].cluster);
  sound();
}
END_TEST

/* Some versions of etcd do that. The primary is in reach of everybody, or of etcd alone, or of nobody. */
START_TEST(a_lease_that_ends_right_after_its_renewal_makes_no_two_primaries) {
  for (uint64_t seed = 1; seed <= 45; seed++) {
    fsim_free(&s);
    fsim_init(&s, seed);
    for (int i = 0; i < FSIM_NODES; i++) s.n[i].opt.early = seed % 2;
    start_all();
    s.slow_ms = seed % 5 ? 0 : 300;
    fsim_run(&s, 1000 + seed * 10);
    s.n[0].cut_nodes = seed % 3 > 0;
    s.n[0].cut_coordinator = seed % 3 > 1;
    fsim_drop_lease(&s);
    ck_assert_msg(fsim_run_until_acks(&s, 50, seed % 3 ? 12000 : 4000), "seed %llu: nobody acknowledges",
                  (unsigned long long)seed);
    sound();
  }
}
END_TEST

/* The coordinator comes back with the keys and leases of `snapshot`, and with its lower revision. */
static void restore(const struct fsim *snapshot) {
  s.kv = snapshot->kv;
  s.revision = snapshot->revision;
  s.max_term = snapshot->max_term;
  s.lease_count = snapshot->lease_count;
  memcpy(s.member_lease, snapshot->member_lease, sizeof s.member_lease);
  memcpy(s.leases, snapshot->leases, sizeof s.leases);
  for (uint32_t i = 0; i < s.lease_count; i++) s.leases[i].expires_ns = s.now_ns + s.ttl_ns;
  s.coordinator_down = false;
}

START_TEST(a_cluster_recovers_from_a_coordinator_that_was_restored_or_emptied) {
  static struct fsim snapshot;
  const bool emptied = _i & 1, switched = _i & 2, long_outage = _i & 4, paused = _i & 8;
  start_all();
  s.kv.paused = paused;
  snapshot = emptied ? (struct fsim){0} : s;
  s.kv.paused = false;
  if (switched) fsim_switch_over(&s);
  fsim_run(&s, 10000);
  if (switched && paused) fsim_kill(&s, 0); /* the primary that the snapshot names */
  const int leader = fsim_leader(&s);
  s.coordinator_down = true;
  fsim_run(&s, long_outage ? 20000 : 100);
  restore(&snapshot);
  fsim_run(&s, 15000);
  ck_assert(fsim_run_until_acks(&s, 50, 1000));
  if (paused || !switched) ck_assert_int_eq(fsim_leader(&s), leader);
  sound();
}
END_TEST

START_TEST(followers_take_over_if_the_coordinator_was_emptied_and_the_primary_is_gone) {
  static const struct fsim empty;
  start_all();
  s.coordinator_down = true;
  fsim_kill(&s, 0);
  fsim_run(&s, 10000);
  restore(&empty);
  fsim_run(&s, 9000);
  ck_assert_int_eq(fsim_leader(&s), -1); /* the last primary has time to return */
  ck_assert(fsim_run_until_acks(&s, 50, 10000));
  sound();
}
END_TEST

int main(void) {
  Suite *suite = suite_create("failover_coordinator");
  TCase *t = tcase_create("coordinator");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_slow_coordinator_delays_a_failover_and_does_not_prevent_it);
  tcase_add_test(t, a_primary_keeps_its_lease_while_each_answer_takes_a_seventh_of_it);
  tcase_add_test(t, a_promotion_by_hand_outlasts_a_slow_coordinator);
  tcase_add_test(t, a_cluster_at_rest_writes_next_to_nothing);
  tcase_add_test(t, beside_an_older_version_keys_are_written_again_and_again);
  tcase_add_test(t, a_full_coordinator_is_waited_for_and_the_failover_follows);
  tcase_add_test(t, a_node_of_another_cluster_changes_nothing_and_says_why);
  tcase_add_test(t, what_a_stranger_has_published_counts_for_nobody);
  tcase_add_test(t, of_two_clusters_that_begin_under_one_name_one_has_it);
  tcase_add_test(t, a_name_that_nobody_has_claimed_yet_is_claimed_beside_an_older_primary);
  tcase_add_test(t, a_name_that_was_given_up_is_the_next_cluster_s);
  tcase_add_test(t, a_lease_that_ends_right_after_its_renewal_makes_no_two_primaries);
  tcase_add_loop_test(t, a_cluster_recovers_from_a_coordinator_that_was_restored_or_emptied, 0, 16);
  tcase_add_test(t, followers_take_over_if_the_coordinator_was_emptied_and_the_primary_is_gone);
  suite_add_tcase(suite, t);
  return check_main(suite);
}
