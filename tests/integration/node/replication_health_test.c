/* A node reports each health problem with its reason, and clears it when it ends (replication/health/health.h). */
#include <stdio.h>
#include <string.h>

#include "engine/core/engine.h"
#include "replication/stream/follower_reasons.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/cluster_clock.h"
#include "tests/support/ports.h"
#include "tests/support/faults/proxy.h"

static struct cluster c;
static struct cluster_node *const p = &c.node[0], *const f1 = &c.node[1];
static struct proxy *proxy;

static void setup(void) {
  test_clock_start();
  cluster_init(&c);
}
static void teardown(void) {
  test_clock_end();
  cluster_free(&c);
  proxy_stop(proxy);
  proxy = NULL;
}

static bool has_problems(struct cluster_node *n, const dw_status *s, uint64_t problems) {
  (void)s;
  return dw_problems(n->e, NULL, 0) == problems;
}

static struct known_node known_node_at(struct cluster_node *n, uint64_t node_id) {
  static struct known_nodes known;
  engine_known_nodes(n->e, &known);
  const struct known_node *k = known_nodes_find(&known, node_id);
  return k ? *k : (struct known_node){0};
}

static void await_known_member(struct cluster_node *n, uint64_t node_id) {
  AWAIT("it knows the other one", known_node_at(n, node_id).member);
}

static void expect_problem(struct cluster_node *n, uint32_t problem, const char *why) {
  char text[600];
  await_status(n, why, has_problems, problem);
  dw_problems(n->e, text, sizeof text);
  ck_assert_msg(strstr(text, why) != NULL, "%s", text);
}

START_TEST(a_sync_primary_says_that_it_lacks_followers_and_when_writes_go_on) {
  p->opt.mode = DW_SYNC;
  test_clock_slow_down(SLOWDOWN); /* a start that takes three seconds is reported */
  node_open(p);
  node_follow(f1, p);
  node_open(f1);
  await_streaming(p, 1);
  node_put(p, "a", "1");
  await_status(p, "all is well", has_problems, 0);
  ck_assert(!node_logged(p, "writes are refused"));
  test_clock_resume();
  node_forget_log(p);
  node_close(f1);
  expect_problem(p, DW_PROBLEM_FEW_FOLLOWERS, "sync mode requires 1 followers; connected: 0");
  ck_assert_int_eq(dw_put(p->e, NULL, "b", 1, "1", 1, NULL), DW_NOT_ENOUGH_FOLLOWERS);
  await_log(p, "writes are refused: sync mode requires 1 followers; connected: 0");
  node_open(f1);
  await_status(p, "all is well", has_problems, 0);
  await_log(p, "writes are accepted again");
  node_put(p, "b", "1");
}
END_TEST

START_TEST(writes_that_end_in_doubt_are_a_problem_until_they_are_acknowledged) {
  dw_lsn lsn;
  p->opt.peer_timeout_ms = f1->opt.peer_timeout_ms = 60000;
  node_open(p);
  proxy = proxy_start(p->port);
  node_follow_port(f1, proxy_port(proxy));
  node_open(f1);
  await_streaming(p, 1);
  proxy_mode(proxy, PROXY_STALL);
  ck_assert_int_eq(
      dw_put(p->e, &(dw_write_options){.mode = DW_SYNC, .acks = 1, .timeout_ms = 50}, "a", 1, "1", 1, &lsn),
      DW_TIMEOUT);
  expect_problem(p, DW_PROBLEM_IN_DOUBT, "with an unknown outcome: commit_lsn is 0");
  await_log(p, "followers are not acknowledging writes");
  proxy_mode(proxy, PROXY_PASS);
  await_status(p, "all is well", has_problems, 0);
  await_log(p, "followers are acknowledging writes again");
}
END_TEST

static bool has_reason(struct cluster_node *n, uint64_t node_id) {
  static struct follower_reasons reasons;
  follower_reasons_get(n->e, &reasons);
  return follower_reason(&reasons, node_id)->why[0] != '\0';
}

START_TEST(a_follower_says_why_it_gets_nothing_and_so_does_its_primary) {
  dw_status s;
  node_open(p);
  node_follow(f1, p);
  node_open(f1);
  await_streaming(p, 1);
  await_status(f1, "all is well", has_problems, 0);
  node_close(p);
  expect_problem(f1, DW_PROBLEM_NOT_FOLLOWING, "cannot replicate from 127.0.0.1:");
  node_status(f1, &s);
  ck_assert_str_ne(s.error, "");
  node_open(p);
  await_status(f1, "all is well", has_problems, 0);
  node_status(f1, &s);
  ck_assert_str_eq(s.error, "");
  node_close(f1);
  AWAIT("its reason", has_reason(p, 2));
}
END_TEST

static bool lists(struct cluster_node *n, const dw_status *s, uint64_t node_id) {
  (void)n;
  for (uint32_t i = 0; i < s->follower_count; i++)
    if (s->followers[i].node_id == node_id) return s->followers[i].state == DW_PEER_DISCONNECTED;
  return false;
}

static bool lists_none(struct cluster_node *n, const dw_status *s, uint64_t node_id) {
  (void)n;
  for (uint32_t i = 0; i < s->follower_count; i++)
    if (s->followers[i].node_id == node_id) return false;
  return true;
}

START_TEST(a_follower_that_vanished_stays_in_the_status_over_a_restart_until_it_is_forgotten) {
  dw_follower_status f;
  node_open(p);
  node_follow(f1, p);
  node_open(f1);
  await_streaming(p, 1);
  node_put(p, "a", "1");
  AWAIT("its acknowledgement", node_as_follower(p, f1, &f) && f.applied_lsn == 1);
  ck_assert_int_eq(dw_forget(p->e, 2), DW_INVALID); /* it is there */
  node_close(f1);
  await_status(p, "it is away", lists, 2);
  node_reopen(p);
  await_status(p, "it is away", lists, 2);
  node_put(p, "b", "1");
  ck_assert(node_as_follower(p, f1, &f));
  ck_assert_uint_le(f.lag_lsns, 1); /* what it had is known */
  ck_assert_int_eq(dw_forget(p->e, 77), DW_NOT_FOUND);
  ck_assert_int_eq(dw_forget(p->e, 2), DW_OK);
  ck_assert(!node_as_follower(p, f1, &f));
  node_reopen(p);
  await_status(p, "it is forgotten", lists_none, 2);
}
END_TEST

START_TEST(whom_no_log_is_kept_for_is_expected_no_more) {
  p->opt.retain_ms = 300;
  node_open(p);
  node_follow(f1, p);
  node_open(f1);
  await_streaming(p, 1);
  node_close(f1);
  await_status(p, "its time is over", lists_none, 2);
  node_open(f1);
  await_streaming(p, 1);
}
END_TEST

START_TEST(a_new_primary_expects_whoever_followed_the_old_one) {
  struct cluster_node *const f2 = &c.node[2], *const guest = &c.node[3];
  cluster_of_three(&c);
  node_open(p);
  node_open(f1);
  node_open(f2);
  node_follow(guest, p);
  node_open(guest);
  await_streaming(p, 3);
  node_put(p, "a", "1");
  await_same(p, f1);
  await_same(p, f2); /* a node without data cannot vote */
  await_known_member(f1, 4);
  AWAIT("the primary to be identified as a peer", known_node_at(f1, 1).peer);
  node_close(guest);
  node_close(p);
  ck_assert_int_eq(dw_promote(f1->e, &(dw_promote_options){.timeout_ms = 20000}), DW_OK);
  await_status(f1, "the guest of the old primary is away", lists, 4);
  await_status(f1, "the old primary is away", lists, 1);
  ck_assert_int_eq(dw_forget(f1->e, 1), DW_INVALID); /* it stands in `peers` */
  ck_assert_int_eq(dw_forget(f1->e, 4), DW_OK);
}
END_TEST

static bool says(struct cluster_node *n, const char *failover) {
  char text[500];
  dw_failover_ready(n->e, text, sizeof text);
  return strstr(text, failover) != NULL;
}

static void await_failover(struct cluster_node *n, const char *text) {
  AWAIT(text, says(n, text));
}

/* With another list of peers, as docs/operations/README.md has it: "Nodes that come and go". */
static void restart_with(struct cluster_node *n, const char *all) {
  node_close(n);
  snprintf(n->peers, sizeof n->peers, "%.199s", all);
  node_open(n);
}

START_TEST(nodes_come_and_go_in_the_order_of_the_manual_and_a_failover_stays_possible) {
  struct cluster_node *const f2 = &c.node[2], *const fourth = &c.node[3];
  char three[200], four[300];
  cluster_of_three(&c);
  snprintf(three, sizeof three, "%s,%s,%s", p->listen, f1->listen, f2->listen);
  snprintf(fourth->listen, sizeof fourth->listen, "127.0.0.1:%d", test_pick_port());
  snprintf(four, sizeof four, "%s,%s", three, fourth->listen);
  node_open(p);
  node_open(f1);
  node_open(f2);
  await_failover(p, "ready");
  await_failover(f1, "ready");
  /* One comes: itself, the followers, the primary. */
  fourth->opt = f1->opt;
  fourth->opt.node_id = 4;
  fourth->opt.listen = fourth->listen;
  fourth->opt.peers = fourth->peers;
  snprintf(fourth->peers, sizeof fourth->peers, "%.199s", four);
  fourth->opt.name = "db4";
  node_open(fourth);
  restart_with(f1, four);
  restart_with(f2, four);
  restart_with(p, four);
  await_streaming(p, 3);
  await_failover(p, "ready");
  await_failover(fourth, "ready");
  await_failover(f1, "ready"); /* it can name the fourth node only after that node has answered it */
  node_put(p, "a", "1");
  /* It is stopped, and stands in the lists: three promises are needed, two could be given. */
  node_close(fourth);
  await_failover(p, "node db4 is unavailable (127.0.0.1:");
  await_failover(p, "no node could take over from a failed primary: a promotion needs 3 promises (votes), and the "
                    "cluster has only 2");
  await_failover(f1, "node db4 is unavailable");
  await_log(p, "failover: node db4 is unavailable");
  await_log(f1, "failover: node db4 is unavailable");
  /* Out of the lists, in any order. */
  restart_with(p, three);
  restart_with(f2, three);
  restart_with(f1, three);
  await_streaming(p, 2);
  await_failover(p, "ready");
  await_failover(f1, "ready");
  node_put(p, "b", "1");
  await_same(p, f1);
  node_close(p);
  ck_assert_int_eq(dw_promote(f1->e, &(dw_promote_options){.timeout_ms = 20000}), DW_OK);
}
END_TEST

/* It is not connected to the primary, and gives its promise all the same. */
START_TEST(a_peer_that_follows_a_follower_is_there_to_take_over) {
  struct cluster_node *const f2 = &c.node[2];
  cluster_of_three(&c);
  node_open(p);
  node_open(f1);
  node_follow(f2, f1);
  node_open(f2);
  await_streaming(p, 1);
  await_streaming(f1, 1);
  await_failover(f1, "ready");
  await_failover(f2, "ready");
  await_failover(p, "ready");
  await_status(p, "nobody misses it", lists_none, 3);
  ck_assert_int_eq(dw_follow(f2->e, p->listen), DW_OK);
  await_streaming(p, 2);
  await_status(f1, "nobody misses it here either", lists_none, 3);
}
END_TEST

START_TEST(every_node_says_which_writes_a_failover_may_lose_by_what_single_writes_ask_for) {
  const dw_write_options none = {.mode = DW_ASYNC}, two = {.mode = DW_SYNC, .acks = 2};
  cluster_of_three(&c);
  node_open(p);
  node_open(f1);
  node_open(&c.node[2]);
  await_failover(p, "ready");
  await_failover(f1, "ready");
  node_put(p, "a", "1");
  ck_assert(!says(p, "may lose writes"));
  ck_assert_int_eq(dw_put(p->e, &none, "b", 1, "1", 1, NULL), DW_OK);
  await_failover(p, "ready; a failover may lose writes that wait for no follower");
  await_failover(f1, "ready; a failover may lose writes that wait for no follower");
  ck_assert_int_eq(dw_put(p->e, &two, "c", 1, "1", 1, NULL), DW_OK);
  await_failover(p, "ready; after a failover, sync writes would wait until another node returns; a failover may lose "
                    "writes that wait");
}
END_TEST

START_TEST(a_quick_restart_of_a_follower_raises_no_alarm_in_the_log) {
  cluster_of_three(&c);
  node_open(p);
  node_open(f1);
  node_open(&c.node[2]);
  await_failover(p, "ready");
  node_forget_log(p);             /* where opening three nodes takes long, they were missed */
  test_clock_slow_down(SLOWDOWN); /* a restart is quick if it takes less than three seconds */
  node_close(f1);
  await_failover(p, " is unavailable");
  node_open(f1);
  await_failover(p, "ready");
  ck_assert(!node_logged(p, "failover:"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_health");
  TCase *t = tcase_create("health");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, a_sync_primary_says_that_it_lacks_followers_and_when_writes_go_on);
  tcase_add_test(t, writes_that_end_in_doubt_are_a_problem_until_they_are_acknowledged);
  tcase_add_test(t, a_follower_says_why_it_gets_nothing_and_so_does_its_primary);
  tcase_add_test(t, a_follower_that_vanished_stays_in_the_status_over_a_restart_until_it_is_forgotten);
  tcase_add_test(t, whom_no_log_is_kept_for_is_expected_no_more);
  tcase_add_test(t, a_new_primary_expects_whoever_followed_the_old_one);
  tcase_add_test(t, nodes_come_and_go_in_the_order_of_the_manual_and_a_failover_stays_possible);
  tcase_add_test(t, a_peer_that_follows_a_follower_is_there_to_take_over);
  tcase_add_test(t, every_node_says_which_writes_a_failover_may_lose_by_what_single_writes_ask_for);
  tcase_add_test(t, a_quick_restart_of_a_follower_raises_no_alarm_in_the_log);
  suite_add_tcase(s, t);
  return check_main(s);
}
