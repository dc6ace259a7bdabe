/* The router's state machines: follower choice, the circuit breaker, retries, read levels and restores. */
#include <stdio.h>

#include "replication/router/read_point.h"
#include "replication/router/read_policy.h"
#include "replication/router/restore.h"
#include "replication/router/retry.h"
#include "tests/support/check_main.h"

#define DRAWS 30000u

static struct candidate all[4];
static unsigned share[4], on_primary;

static void setup(void) {
  for (size_t i = 0; i < 4; i++) all[i] = (struct candidate){.serves = i < 3, .latency_us = 100 + 40 * i};
}

static void draw(struct read_request r, uint64_t now_ms) {
  uint64_t random = 1;
  memset(share, 0, sizeof share);
  on_primary = 0;
  for (unsigned i = 0; i < DRAWS; i++) {
    const int node = balance_choose(all, 4, &r, now_ms, &random);
    ++*(node == NO_NODE ? &on_primary : &share[node]);
  }
}

static const struct read_request session = {.level.kind = READ_SESSION};

START_TEST(equal_followers_share_and_a_slow_one_recovers) {
  draw(session, 1);
  for (size_t i = 0; i < 3; i++) ck_assert_uint_lt(share[i], DRAWS / 3 * 11 / 10);
  ck_assert_uint_eq(share[3] + on_primary, 0);
  balance_sample(&all[1], 50000);
  draw(session, 1);
  ck_assert_uint_eq(share[1], 0);
  for (int probe = 0; probe < 5; probe++) balance_sample(&all[1], 100);
  draw(session, 1);
  ck_assert_uint_gt(share[1], DRAWS / 4);
  all[2].load = 20;
  draw(session, 1);
  ck_assert_uint_eq(share[2], 0);
}
END_TEST

START_TEST(staleness_and_region_filter) {
  all[0].staleness_ms = 900;
  all[1].lag_ms = 200;
  draw((struct read_request){.level = {READ_BOUNDED, 500}}, 1);
  ck_assert_uint_eq(share[0], 0);
  draw(session, 1);
  ck_assert_uint_eq(share[1], 0);
  draw((struct read_request){.level.kind = READ_STRONG}, 1);
  ck_assert_uint_eq(on_primary, DRAWS);
  draw((struct read_request){.primary_local = true}, 1);
  ck_assert_uint_eq(on_primary, DRAWS);
  all[2].local = true;
  draw(session, 1);
  ck_assert_uint_eq(share[2], DRAWS);
  draw((struct read_request){.level.kind = READ_SESSION, .avoid = 4}, 1);
  ck_assert_uint_eq(share[0], DRAWS);
}
END_TEST

static void fail_reads(size_t node, unsigned count, uint64_t now_ms) {
  while (count--) breaker_failure(all, 4, node, now_ms);
}

START_TEST(breaker_opens_is_capped_and_recovers_gradually) {
  fail_reads(0, BREAKER_FAILURES - 1, 0);
  breaker_success(&all[0], 0);
  fail_reads(0, BREAKER_FAILURES - 1, 0);
  ck_assert_int_eq(breaker_state(&all[0], 0), BREAKER_CLOSED);
  for (size_t i = 0; i < 3; i++) fail_reads(i, BREAKER_FAILURES, 0);
  draw(session, 1);
  ck_assert_uint_eq(share[2], DRAWS); /* the last follower stays in use */
  draw(session, BREAKER_OPEN_MS + BREAKER_RECOVERY_MS / 10);
  ck_assert(share[0] > 0 && share[0] < DRAWS / 10);
  fail_reads(0, 1, BREAKER_OPEN_MS); /* one failure during recovery opens it for twice as long */
  ck_assert_int_eq(breaker_state(&all[0], 3 * BREAKER_OPEN_MS - 1), BREAKER_OPEN);
  draw(session, 3 * BREAKER_OPEN_MS + BREAKER_RECOVERY_MS);
  ck_assert_uint_gt(share[0], DRAWS / 4);
}
END_TEST

static enum retry_verdict after(struct attempts *a, const char *refusal, bool late) {
  a->in_flight = true;
  retry_attempt_ended(a, (const uint8_t *)refusal, refusal ? strlen(refusal) : 0);
  return retry_decide(a, late);
}

START_TEST(only_safe_requests_are_repeated) {
  struct attempts read = {0}, plain = {.changes = true}, once = {.changes = true, .has_token = true};
  ck_assert_int_eq(after(&read, NULL, false), RETRY_SEND);
  ck_assert_int_eq(after(&read, NULL, true), RETRY_FAIL_NOT_DONE);
  ck_assert_int_eq(after(&plain, "READONLY", false), RETRY_SEND);
  ck_assert_int_eq(after(&plain, "FENCED epoch=2 primary=unknown INDOUBT lsn=5", false), RETRY_FAIL_IN_DOUBT);
  ck_assert_int_eq(after(&once, "NOREPLICAS", true), RETRY_FAIL_NOT_DONE);
  ck_assert_int_eq(after(&once, NULL, false), RETRY_SEND);
  ck_assert_int_eq(after(&once, "READONLY", true), RETRY_FAIL_IN_DOUBT); /* a refusal does not undo the first attempt */
}
END_TEST

START_TEST(the_mark_follows_a_shorter_log_but_not_an_outdated_probe) {
  struct session_mark m = {0};
  mark_primary_seen(&m, 1, 10, 0);
  ck_assert_uint_eq(m.lsn, 10);
  mark_acknowledged(&m, 20);
  mark_primary_seen(&m, 1, 15, 0);
  ck_assert_uint_eq(m.lsn, 20);
  mark_primary_seen(&m, 2, 17, 1);
  ck_assert_uint_eq(m.lsn, 17);
}
END_TEST

static bool weakened;

static struct read_level level_of(const struct read_policies *p, const char *a, const char *b, bool overloaded) {
  const struct cmd cmd = {3, (const uint8_t *[]){(const uint8_t *)"mget", (const uint8_t *)a, (const uint8_t *)b},
                          (size_t[]){4, strlen(a), strlen(b)}};
  return read_policies_level(p, &cmd, resp_find(cmd.argv[0], 4), overloaded, &weakened);
}

START_TEST(the_strictest_policy_applies) {
  static const char reply[] =
      "*15\r\n+prefix\r\n$1\r\na\r\n+eventual\r\n:0\r\n:0\r\n"
      "+prefix\r\n$2\r\nab\r\n+bounded\r\n:70\r\n:0\r\n+prefix\r\n$1\r\np\r\n+strong\r\n:0\r\n:900\r\n";
  struct read_policies p = {0};
  ck_assert(read_policies_load(&p, (const uint8_t *)reply, sizeof reply - 1));
  ck_assert_int_eq(level_of(&p, "a1", "a2", false).kind, READ_EVENTUAL);
  ck_assert_uint_eq(level_of(&p, "a1", "ab", false).value, 70);
  ck_assert_int_eq(level_of(&p, "a1", "x", false).kind, READ_SESSION);
  ck_assert_uint_eq(level_of(&p, "a1", "x", false).value, LATEST_LSN);
  ck_assert_int_eq(level_of(&p, "ab", "x", false).kind, READ_STRONG);
  ck_assert(level_of(&p, "a1", "p", false).kind == READ_STRONG && !weakened);
  ck_assert(level_of(&p, "a1", "p", true).value == 900 && weakened);
  ck_assert(level_of(&p, "ab", "p", true).value == 70 && weakened);
  ck_assert(level_of(&p, "ab", "a1", true).value == 70 && !weakened);
  ck_assert(level_of(&p, "x", "p", true).kind == READ_STRONG && !weakened);
  ck_assert(!read_policies_load(&p, (const uint8_t *)"-NOPERM\r\n", 9));
  ck_assert_int_eq(level_of(&p, "a1", "a2", true).kind, READ_STRONG);
  read_policies_free(&p);
}
END_TEST

START_TEST(a_read_uses_only_a_point_requested_after_it_arrived) {
  struct read_point p = {.wait_ms = 500, .available = true};
  const uint64_t early = read_point_ticket(&p);
  ck_assert(!read_point_ask(&p) && read_point_decide(&p, early, 1) == POINT_WAIT && read_point_ask(&p));
  const uint64_t late = read_point_ticket(&p);
  ck_assert(read_point_decide(&p, late, 2) == POINT_WAIT && !read_point_ask(&p));
  read_point_answered(&p, 7);
  ck_assert(read_point_decide(&p, early, 3) == POINT_FOLLOWER && read_point_lsn(&p, 3) == 7);
  ck_assert(read_point_decide(&p, late, 3) == POINT_WAIT && read_point_ask(&p));
  read_point_failed(&p);
  ck_assert_int_eq(read_point_decide(&p, late, 502), POINT_WAIT);
  ck_assert(read_point_decide(&p, late, 503) == POINT_FOLLOWER && !read_point_lsn(&p, 503));
  p.level = DEFAULT_READ_STRONG;
  ck_assert(read_point_decide(&p, late, 503) == POINT_PRIMARY && read_point_lsn(&p, 503) == 7);
}
END_TEST

static void hear(struct restore_watch *w, size_t node, struct node_claim said, const char *removed, uint64_t now_ms) {
  restore_node_seen(w, node, &said, (dw_bytes){removed, removed ? strlen(removed) : 0}, now_ms);
}

/* The node's id is 10 + node, and node 1 is the only follower. */
static void see(struct restore_watch *w, size_t node, const char *cluster, uint64_t epoch, uint64_t now_ms) {
  struct node_claim said = {.epoch = epoch, .id = 10 + node, .is_primary = node != 1};
  snprintf(said.cluster, sizeof said.cluster, "%s", cluster);
  hear(w, node, said, NULL, now_ms);
}

/* Node 0 is the primary of "own" in epoch 2, node 1 follows it, and node 2 is the primary of another cluster. */
static void watch_cluster(struct restore_watch *w) {
  *w = (struct restore_watch){0};
  see(w, 0, "own", 2, 1);
  restore_primary_seen(w, 0, 1);
  see(w, 1, "own", 2, 1);
  see(w, 2, "foreign", 9, 1);
}

START_TEST(a_new_cluster_counts_once_the_old_one_is_gone) {
  const uint64_t later = 1 + RESTORE_WAIT_MS;
  struct restore_watch w;
  watch_cluster(&w);
  w.nodes[0].answers = false;
  see(&w, 3, "new", 1, 2);
  ck_assert(!restore_detected(&w, 3, later));
  w.nodes[1].answers = false;
  ck_assert(!restore_detected(&w, 3, later - 1) && restore_detected(&w, 3, later));
  see(&w, 4, "foreign", 10, later);
  ck_assert(!restore_detected(&w, 2, later) && !restore_detected(&w, 4, later));
}
END_TEST

START_TEST(a_lower_epoch_counts_only_if_the_last_primary_has_it) {
  const uint64_t later = 1 + RESTORE_WAIT_MS;
  struct restore_watch w;
  watch_cluster(&w);
  see(&w, 3, "own", 1, 1);
  w.nodes[0].answers = w.nodes[1].answers = false;
  ck_assert(!restore_detected(&w, 3, 1000 * later));
  see(&w, 0, "own", 1, later);
  ck_assert(restore_detected(&w, 3, later));
  see(&w, 1, "own", 2, later);
  ck_assert(!restore_detected(&w, 3, 1000 * later));
}
END_TEST

#define LATER (1ull + RESTORE_WAIT_MS)
static const struct node_claim earlier = {.cluster = "own", .epoch = 1, .id = 13, .is_primary = true};

static void lose_cluster(struct restore_watch *w) {
  w->nodes[0].answers = w->nodes[1].answers = false;
}

START_TEST(a_lease_counts_only_if_the_last_primary_had_it) {
  struct node_claim leased = earlier;
  struct restore_watch w;
  leased.has_lease = true;
  for (int had = 0; had < 2; had++) {
    watch_cluster(&w);
    hear(&w, 0, (struct node_claim){"own", 2, 10, true, had}, NULL, 1);
    restore_primary_seen(&w, 0, 1);
    see(&w, 0, "own", 2, 1); /* it gives up the lease before it stops */
    restore_primary_seen(&w, 0, 1);
    lose_cluster(&w);
    hear(&w, 3, earlier, NULL, LATER);
    ck_assert(!restore_detected(&w, 3, LATER));
    hear(&w, 3, leased, NULL, LATER);
    ck_assert(restore_detected(&w, 3, LATER) == had);
  }
}
END_TEST

START_TEST(all_later_nodes_must_have_returned_or_been_removed) {
  const struct node_claim moved = {.cluster = "own", .epoch = 1, .id = 10};
  struct restore_watch w;
  watch_cluster(&w);
  hear(&w, 3, earlier, "", 1);
  hear(&w, 4, moved, NULL, 1); /* a copy */
  see(&w, 0, "own", 2, 1);
  lose_cluster(&w);
  hear(&w, 3, earlier, NULL, LATER);
  hear(&w, 3, earlier, "10,11", LATER); /* they may have been removed long ago */
  ck_assert(!restore_detected(&w, 3, LATER));
  hear(&w, 3, earlier, "", LATER);
  hear(&w, 3, earlier, "10", LATER);
  ck_assert(!restore_detected(&w, 3, LATER));
  hear(&w, 3, earlier, "10,11", LATER);
  ck_assert(restore_detected(&w, 3, LATER));
  hear(&w, 3, earlier, "11", LATER);
  ck_assert(!restore_detected(&w, 3, LATER));
  hear(&w, 5, moved, NULL, LATER);
  ck_assert(restore_detected(&w, 3, LATER));
}
END_TEST

START_TEST(the_operator_accepts_one_primary_once) {
  struct restore_watch w;
  watch_cluster(&w);
  hear(&w, 3, earlier, NULL, 1);
  ck_assert(restore_accept(&w, LATER));
  lose_cluster(&w);
  ck_assert(!restore_detected(&w, 3, LATER));
  see(&w, 4, "own", 0, LATER);
  ck_assert(restore_accept(&w, LATER));
  w.nodes[4].answers = false;
  ck_assert(!restore_accept(&w, LATER) && restore_detected(&w, 3, LATER) && !restore_detected(&w, 2, LATER));
  see(&w, 1, "own", 2, LATER);
  lose_cluster(&w);
  ck_assert(!restore_detected(&w, 3, 2 * LATER));
  w.nodes[3].answers = false;
  ck_assert(!restore_accept(&w, 2 * LATER) && restore_detected(&w, 2, 2 * LATER));
}
END_TEST

int main(void) {
  Suite *s = suite_create("router");
  TCase *t = tcase_create("decisions");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, equal_followers_share_and_a_slow_one_recovers);
  tcase_add_test(t, staleness_and_region_filter);
  tcase_add_test(t, breaker_opens_is_capped_and_recovers_gradually);
  tcase_add_test(t, only_safe_requests_are_repeated);
  tcase_add_test(t, the_mark_follows_a_shorter_log_but_not_an_outdated_probe);
  tcase_add_test(t, the_strictest_policy_applies);
  tcase_add_test(t, a_read_uses_only_a_point_requested_after_it_arrived);
  tcase_add_test(t, a_new_cluster_counts_once_the_old_one_is_gone);
  tcase_add_test(t, a_lower_epoch_counts_only_if_the_last_primary_has_it);
  tcase_add_test(t, a_lease_counts_only_if_the_last_primary_had_it);
  tcase_add_test(t, all_later_nodes_must_have_returned_or_been_removed);
  tcase_add_test(t, the_operator_accepts_one_primary_once);
  suite_add_tcase(s, t);
  return check_main(s);
}
