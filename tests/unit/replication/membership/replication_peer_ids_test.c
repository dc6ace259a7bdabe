/* Tests whose acknowledgements count: those of the nodes that answer at the addresses in `peers`. */
#include <string.h>

#include "replication/stream/ack_quorum.h"
#include "tests/support/check_main.h"

#define MS 1000000ull
#define SEC 1000000000ull

static struct peer_ids p;
static const struct hash128 a = {{1}}, b = {{2}};

static void setup(void) {
  peer_ids_init(&p, true, 3 * SEC, 1 * SEC);
  peer_ids_add(&p, "db2:7000");
  peer_ids_add(&p, "db3:7000");
}

/* Asks peer i at `at`; its answer comes 1 ms later. */
static bool tells(size_t i, uint64_t node_id, const struct hash128 *incarnation, uint64_t at) {
  ck_assert(peer_ids_wants(&p, i, at));
  peer_ids_asked(&p, i, at);
  ck_assert(!peer_ids_wants(&p, i, at));
  return peer_ids_answered(&p, i, node_id, incarnation, at + MS);
}

START_TEST(without_named_peers_everybody_counts) {
  peer_ids_init(&p, false, 3 * SEC, 1 * SEC);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 9, &a, 1, 2), ACKS_COUNTED);
  ck_assert_uint_eq(peer_ids_next(&p), UINT64_MAX);
}
END_TEST

START_TEST(a_follower_counts_once_an_address_answers_as_it) {
  ck_assert_int_eq(peer_ids_ack_standing(&p, 2, &a, 1 * SEC, 1 * SEC), ACKS_UNDECIDED);
  ck_assert(tells(0, 2, &a, 1 * SEC));
  ck_assert_int_eq(peer_ids_ack_standing(&p, 2, &a, 1 * SEC, 1 * SEC), ACKS_COUNTED);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 2, &b, 1 * SEC, 1 * SEC),
                   ACKS_UNDECIDED); /* another disk under the old id */
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 1 * SEC, 1 * SEC), ACKS_UNDECIDED);
  ck_assert(!peer_ids_met(&p, 0, 2, &a)); /* no news */
}
END_TEST

START_TEST(who_is_behind_no_address_does_not_count_once_all_have_answered) {
  tells(0, 2, &a, 1 * SEC);
  tells(1, 3, &a, 1 * SEC);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 1 * SEC, 1 * SEC), ACKS_IGNORED);
  /* It came after they were asked: one of them may be it by now. */
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 5 * SEC, 5 * SEC), ACKS_UNDECIDED);
  ck_assert(!peer_ids_wants(&p, 0, 5 * SEC));
  peer_ids_newcomer(&p, 5 * SEC);
  ck_assert_uint_eq(peer_ids_next(&p), 5 * SEC);
  tells(0, 2, &a, 5 * SEC);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 5 * SEC, 5 * SEC), ACKS_UNDECIDED);
  tells(1, 3, &a, 5 * SEC);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 5 * SEC, 5 * SEC), ACKS_IGNORED);
}
END_TEST

START_TEST(where_a_peer_is_silent_the_peer_time_out_decides) {
  tells(0, 2, &a, 1 * SEC);
  peer_ids_asked(&p, 1, 1 * SEC);
  ck_assert(!peer_ids_late(&p, 1, 4 * SEC - 1));
  ck_assert(peer_ids_late(&p, 1, 4 * SEC));
  ck_assert(!peer_ids_silent(&p, 1, 0, 4 * SEC));
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 1 * SEC, 4 * SEC - 1), ACKS_UNDECIDED);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 1 * SEC, 4 * SEC), ACKS_IGNORED);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 4 * SEC, 4 * SEC - 1),
                   ACKS_UNDECIDED); /* times need not be in order */
  tells(1, 4, &a, 9 * SEC);         /* a late answer */
  ck_assert_int_eq(peer_ids_ack_standing(&p, 4, &a, 1 * SEC, 9 * SEC), ACKS_COUNTED);
}
END_TEST

START_TEST(an_address_stands_for_one_node) {
  tells(0, 2, &a, 1 * SEC);
  peer_ids_newcomer(&p, 2 * SEC);
  ck_assert(tells(0, 7, &b, 2 * SEC));
  ck_assert(!peer_ids_has(&p, 2) && peer_ids_has(&p, 7));
  ck_assert_int_ne(peer_ids_ack_standing(&p, 2, &a, 1 * SEC, 2 * SEC), ACKS_COUNTED);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 7, &b, 1 * SEC, 2 * SEC), ACKS_COUNTED);
  ck_assert(!peer_ids_silent(&p, 0, 0, 3 * SEC)); /* nobody answers: it is still who it was */
  ck_assert(!peer_ids_silent(&p, 0, 7, 3 * SEC));
  ck_assert(peer_ids_has(&p, 7));
  ck_assert(peer_ids_silent(&p, 0, 8, 3 * SEC)); /* somebody else, who says no more */
  ck_assert(!peer_ids_has(&p, 7));
}
END_TEST

START_TEST(what_was_known_before_a_restart_counts_at_once_if_its_address_is_still_named) {
  ck_assert(peer_ids_remember(&p, "db3:7000", 3, &a));
  ck_assert(!peer_ids_remember(&p, "db5:7000", 5, &a));
  ck_assert_int_eq(peer_ids_ack_standing(&p, 3, &a, 1 * SEC, 1 * SEC), ACKS_COUNTED);
  ck_assert_int_eq(peer_ids_ack_standing(&p, 5, &a, 1 * SEC, 1 * SEC), ACKS_UNDECIDED);
}
END_TEST

START_TEST(a_silent_address_is_asked_more_and_more_rarely_and_at_once_when_somebody_comes) {
  uint64_t now = 1 * SEC;
  unsigned asked = 0;
  for (; now < 61 * SEC; now += MS) {
    if (!peer_ids_wants(&p, 1, now)) continue;
    peer_ids_asked(&p, 1, now);
    peer_ids_silent(&p, 1, 0, now);
    asked++;
  }
  ck_assert_uint_ge(asked, 20);
  ck_assert_uint_le(asked, 30);
  peer_ids_newcomer(&p, now);
  ck_assert(peer_ids_wants(&p, 1, now));
  peer_ids_asked(&p, 1, now);
  peer_ids_newcomer(&p, now + MS); /* while it is being asked: once more */
  peer_ids_answered(&p, 1, 3, &a, now + 2 * MS);
  ck_assert(!peer_ids_wants(&p, 1, now + 2 * MS));
  ck_assert(peer_ids_wants(&p, 1, now + 2 * MS + PEER_IDS_GAP_NS));
}
END_TEST

/* ---- the table ----------------------------------------------------------------------------------- */

static int conn[4];
static struct ack_quorum q;
static struct ack_marks marks;

static void streams(int i, uint64_t node_id, dw_lsn lsn) {
  struct msg_hello h = {.node_id = node_id, .incarnation = a};
  void *old;
  ck_assert_int_eq(quorum_admit(&q, &conn[i], &h, "x:1", 2 * SEC, &old), DW_OK);
  quorum_state(&q, &conn[i], DW_PEER_STREAMING, 2 * SEC);
  quorum_marks(&q, &conn[i], &(struct msg_ack){lsn, lsn, lsn, 0}, 2 * SEC);
}

static void judge(uint64_t now_ns) {
  quorum_judge(&q, &p, now_ns);
  quorum_boil(&q, &marks);
}

START_TEST(marks_of_a_follower_that_nobody_names_count_at_no_level) {
  quorum_init(&q);
  peer_ids_remember(&p, "db2:7000", 2, &a);
  streams(0, 2, 10);
  streams(1, 4, 50);
  judge(2 * SEC);
  ck_assert_uint_eq(marks.connected, 2); /* it may turn out to be the other peer: writes are let in, and wait */
  ck_assert_uint_eq(marks.unnamed, 0);
  for (int level = LEVEL_RECEIVED; level <= LEVEL_APPLIED; level++) {
    ck_assert_uint_eq(marks.mark[level][0], 10);
    ck_assert_uint_eq(marks.mark[level][1], 0);
  }
  ck_assert_ptr_null(quorum_untold(&q));
  judge(9 * SEC);
  ck_assert_uint_eq(marks.connected, 1);
  ck_assert_uint_eq(marks.unnamed, 1);
  ck_assert_uint_eq(marks.unnamed_node, 4);
  ck_assert_uint_eq(marks.mark[LEVEL_DURABLE][0], 10);
  ck_assert_uint_eq(quorum_untold(&q)->node_id, 4);
  ck_assert_ptr_null(quorum_untold(&q)); /* said once */
  quorum_gone(&q, &conn[1], 9 * SEC);
  streams(1, 4, 50);
  judge(19 * SEC);
  ck_assert_ptr_null(quorum_untold(&q));
  peer_ids_met(&p, 1, 4, &a); /* it is named now */
  judge(20 * SEC);
  ck_assert_uint_eq(marks.connected, 2);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][0], 50);
  ck_assert_uint_eq(marks.mark[LEVEL_APPLIED][1], 10);
  quorum_free(&q);
}
END_TEST

START_TEST(a_write_that_asks_for_more_than_there_are_peers_is_never_let_in) {
  quorum_init(&q);
  peer_ids_remember(&p, "db2:7000", 2, &a);
  peer_ids_remember(&p, "db3:7000", 3, &a);
  streams(0, 2, 10);
  streams(1, 3, 10);
  streams(2, 4, 10); /* perhaps one of them was made anew */
  judge(2 * SEC);
  ck_assert(quorum_open(&q, &conn[2]));
  ck_assert_uint_eq(marks.connected, 2);
  quorum_free(&q);
}
END_TEST

int main(void) {
  Suite *s = suite_create("peer ids");
  TCase *t = tcase_create("peer ids");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, without_named_peers_everybody_counts);
  tcase_add_test(t, a_follower_counts_once_an_address_answers_as_it);
  tcase_add_test(t, who_is_behind_no_address_does_not_count_once_all_have_answered);
  tcase_add_test(t, where_a_peer_is_silent_the_peer_time_out_decides);
  tcase_add_test(t, an_address_stands_for_one_node);
  tcase_add_test(t, what_was_known_before_a_restart_counts_at_once_if_its_address_is_still_named);
  tcase_add_test(t, a_silent_address_is_asked_more_and_more_rarely_and_at_once_when_somebody_comes);
  tcase_add_test(t, marks_of_a_follower_that_nobody_names_count_at_no_level);
  tcase_add_test(t, a_write_that_asks_for_more_than_there_are_peers_is_never_let_in);
  suite_add_tcase(s, t);
  return check_main(s);
}
