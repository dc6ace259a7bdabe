/* Tests the primary's table of followers: who is admitted, and which positions a quorum has acknowledged. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/stream/ack_quorum.h"
#include "tests/support/check_main.h"
#include "tests/support/models/repl_sim.h"

static struct ack_quorum q;
static struct ack_marks marks;
static int conns[1000];
static void setup(void) {
  quorum_init(&q);
}
static void teardown(void) {
  quorum_free(&q);
}

static struct msg_hello hello(uint64_t node, uint64_t incarnation) {
  return (struct msg_hello){.node_id = node, .incarnation = sim_id(incarnation), .region = "r"};
}

static int admit(int conn, uint64_t node, uint64_t incarnation, void **old) {
  struct msg_hello h = hello(node, incarnation);
  void *ignored;
  int rc = quorum_admit(&q, &conns[conn], &h, "10.0.0.1:9", (uint64_t)conn, old ? old : &ignored);
  if (rc == DW_OK) quorum_state(&q, &conns[conn], DW_PEER_STREAMING, (uint64_t)conn);
  return rc;
}

static void ack(int conn, dw_lsn received, dw_lsn durable, dw_lsn applied) {
  struct msg_ack m = {received, durable, applied, 5};
  quorum_marks(&q, &conns[conn], &m, 0);
  quorum_boil(&q, &marks);
}

START_TEST(the_kth_mark_is_what_k_followers_have_reached) {
  for (int i = 1; i <= 3; i++) ck_assert_int_eq(admit(i, (uint64_t)i, (uint64_t)i, NULL), DW_OK);
  ack(1, 30, 10, 5);
  ack(2, 20, 20, 1);
  ack(3, 10, 5, 5);
  ck_assert_uint_eq(marks.connected, 3);
  ck_assert_uint_eq(marks.known, 3);
  ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][0], 30);
  ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][1], 20);
  ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][2], 10);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 20);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][1], 10);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][1], 5);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][2], 1);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][3], 0);
}
END_TEST

START_TEST(a_bootstrapping_follower_does_not_count_as_connected) {
  admit(1, 1, 1, NULL);
  quorum_state(&q, &conns[1], DW_PEER_BOOTSTRAPPING, 0);
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.connected, 0);
  quorum_state(&q, &conns[1], DW_PEER_CATCHING_UP, 0);
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.connected, 1);
}
END_TEST

START_TEST(an_absent_follower_still_has_what_it_acked_but_is_not_connected) {
  admit(1, 1, 1, NULL);
  ack(1, 9, 8, 7);
  quorum_gone(&q, &conns[1], 1);
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.connected, 0);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 8);
  ack(1, 99, 99, 99); /* from a dead connection */
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 8);
}
END_TEST

START_TEST(a_new_connection_of_the_same_directory_supersedes_the_old_one) {
  void *old = NULL;
  admit(1, 1, 1, NULL);
  ack(1, 9, 8, 7);
  ck_assert_int_eq(admit(2, 1, 1, &old), DW_OK);
  ck_assert_ptr_eq(old, &conns[1]);
  quorum_gone(&q, &conns[1], 5); /* the old one goes: nothing changes */
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.connected, 1);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 8);
  ck_assert_uint_eq(q.count, 1);
}
END_TEST

START_TEST(a_new_directory_starts_from_nothing_and_waits_for_the_old_one_to_go) {
  admit(1, 1, 1, NULL);
  ack(1, 9, 8, 7);
  ck_assert_int_eq(admit(2, 1, 2, NULL), DW_LOCKED);
  ck_assert_uint_eq(q.followers[0].durable, 8);
  quorum_gone(&q, &conns[1], 1);
  ck_assert_int_eq(admit(2, 1, 2, NULL), DW_OK);
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][0], 0);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 0);
}
END_TEST

START_TEST(marks_fall_to_the_log_that_a_follower_comes_back_with) {
  struct position_decision d = {.kind = POSITION_STREAM, .pos = {.lsn = 6}};
  admit(1, 1, 1, NULL);
  ack(1, 9, 8, 5);
  admit(2, 1, 1, NULL);
  quorum_located(&q, &conns[2], &d);
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][0], 6);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 6);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][0], 5);
  d = (struct position_decision){.kind = POSITION_REFUSE, .code = DW_DIVERGED};
  quorum_located(&q, &conns[2], &d);
  ck_assert_uint_eq(q.count, 0);
}
END_TEST

START_TEST(a_follower_that_needs_a_checkpoint_speaks_for_what_it_has_applied_only) {
  struct position_decision d = {.kind = POSITION_BOOTSTRAP, .pos = {.lsn = 3}}; /* its directory is an old copy */
  admit(1, 1, 1, NULL);
  ack(1, 9, 8, 5);
  admit(2, 1, 1, NULL);
  quorum_located(&q, &conns[2], &d);
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][0], 3);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 3);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][0], 3);
}
END_TEST

START_TEST(marks_never_fall_within_a_connection) {
  admit(1, 1, 1, NULL);
  ack(1, 9, 8, 7);
  ack(1, 3, 2, 1);
  ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][0], 9);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][0], 7);
}
END_TEST

START_TEST(the_table_is_bounded_and_forgets_the_longest_absent) {
  for (int i = 1; i <= 200; i++) {
    ck_assert_int_eq(admit(i, (uint64_t)i, 1, NULL), DW_OK);
    ack(i, (dw_lsn)i, 0, 0);
    quorum_gone(&q, &conns[i], (uint64_t)i);
  }
  ck_assert_uint_eq(q.count, QUORUM_ABSENT);
  quorum_boil(&q, &marks);
  ck_assert_uint_eq(marks.known, 64);
  for (unsigned k = 0; k < 64; k++) ck_assert_uint_eq(marks.mark[LEVEL_RECEIVED][k], 200 - k);
  int rc = DW_OK;
  int n = 0;
  while (rc == DW_OK && n < 600) rc = admit(300 + n, (uint64_t)(1000 + n), 1, NULL), n++;
  ck_assert_int_eq(rc, DW_NO_SPACE);
  ck_assert_int_eq(n, QUORUM_MAX + 1);
  ck_assert_int_eq(admit(299, 200, 1, NULL), DW_NO_SPACE); /* a known absent one needs a place, too */
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_quorum");
  TCase *t = tcase_create("quorum");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, the_kth_mark_is_what_k_followers_have_reached);
  tcase_add_test(t, a_bootstrapping_follower_does_not_count_as_connected);
  tcase_add_test(t, an_absent_follower_still_has_what_it_acked_but_is_not_connected);
  tcase_add_test(t, a_new_connection_of_the_same_directory_supersedes_the_old_one);
  tcase_add_test(t, a_new_directory_starts_from_nothing_and_waits_for_the_old_one_to_go);
  tcase_add_test(t, marks_fall_to_the_log_that_a_follower_comes_back_with);
  tcase_add_test(t, a_follower_that_needs_a_checkpoint_speaks_for_what_it_has_applied_only);
  tcase_add_test(t, marks_never_fall_within_a_connection);
  tcase_add_test(t, the_table_is_bounded_and_forgets_the_longest_absent);
  suite_add_tcase(s, t);
  return check_main(s);
}
