/* Tests how acknowledgements and promises are counted by the voters of a membership record. Node 1 is the primary. */
#include "tests/support/check_main.h"
#include "tests/unit/replication/membership/voter_fixture.h"

/* ---- the sets --------------------------------------------------------------------------------- */

START_TEST(only_a_pending_record_has_two_sets) {
  start_record(3, DW_SYNC, 1);
  remove_node(3);
  add_learner(4);
  voters_of(&r, RECORD_LSN, 1, directory(1), &voters);
  ck_assert(voters.sets == 2 && voters.set[VOTERS_NEW].voters == 2 && voters.set[VOTERS_OLD].voters == 3);
  ck_assert_uint_eq(voters.count, 3);
  ck_assert(voters.other[0].sets == 3 && voters.other[1].sets == BIT(VOTERS_OLD) && voters.other[2].sets == 0);
  voters_of(&r, RECORD_LSN, 3, directory(3), &voters);
  ck_assert(!voters.set[VOTERS_NEW].self && voters.set[VOTERS_OLD].self);
  voters_of(&r, 0, 1, directory(11), &voters); /* node 1 with another data directory */
  ck_assert(voters.sets == 1 && !voters.set[VOTERS_NEW].self && voters.count == 3);
  r.forced = true;
  voters_of(&r, RECORD_LSN, 1, directory(1), &voters);
  ck_assert(voters.sets == 1 && voters.count == 2);
}
END_TEST

/* ---- acknowledgements ------------------------------------------------------------------------- */

static void answers_at(unsigned address, unsigned node, unsigned number) {
  for (size_t i = 0; i < ids.count; i++)
    if (strcmp(ids.at[i].address, address_of(address)) == 0) (void)peer_ids_met(&ids, i, node, directory(number));
  count_marks();
}

static dw_lsn durable_on(unsigned followers) {
  return marks.mark[LEVEL_DURABLE][followers - 1];
}

START_TEST(learners_and_other_followers_do_not_count) {
  start_record(2, DW_SYNC, 1);
  add_learner(3);
  start_primary(0);
  answers_at(3, 3, 3);
  acknowledge(3, 20);
  acknowledge(4, 20);
  acknowledge_from(2, 22, 20, 20); /* it has the id of a voter, but does not answer at its address */
  ck_assert(durable_on(1) == 0 && marks.connected == 0 && marks.unnamed == 2);
}
END_TEST

START_TEST(a_write_needs_both_sets_while_a_new_vote_is_pending) {
  start_record(3, DW_SYNC, 1);
  ck_assert(give_vote(4));
  start_primary(RECORD_LSN);
  acknowledge(4, 20);
  ck_assert(durable_on(1) == 0 && marks.membership_lsn == 0);
  acknowledge_from(2, 2, RECORD_LSN, RECORD_LSN - 1);
  ck_assert(durable_on(1) == RECORD_LSN - 1 && marks.membership_lsn == 0);
  acknowledge(2, RECORD_LSN);
  ck_assert(durable_on(1) == RECORD_LSN && marks.membership_lsn == RECORD_LSN);
  use_record(0);
  ck_assert(durable_on(1) == 20 && durable_on(2) == RECORD_LSN && marks.connected == 2);
}
END_TEST

START_TEST(a_leaving_voter_counts_only_for_earlier_writes_that_cannot_do_without_it) {
  start_record(3, DW_SYNC, 1);
  remove_node(3);
  start_primary(RECORD_LSN);
  acknowledge(3, 20);
  ck_assert(durable_on(1) == 0 && marks.connected == 0);
  acknowledge(2, 20);
  ck_assert(durable_on(1) == 20 && durable_on(2) == RECORD_LSN - 1 && marks.connected == 1);
  use_record(0);
  ck_assert_uint_eq(durable_on(2), 0);
}
END_TEST

START_TEST(a_replaced_voter_is_not_waited_for_and_the_new_node_counts_in_its_place) {
  const unsigned id = _i ? 2 : 9;
  start_record(2, DW_SYNC, 1);
  start_primary(0);
  acknowledge_from(id, 22, 5, 5);
  ck_assert_uint_eq(durable_on(1), 0);
  answers_at(2, id, 22);
  ck_assert(quorum_replaced(&q, &ids, 0) && durable_on(1) == 5);
  ck_assert(member_change_give_vote(&r, address_of(2), id, directory(22)));
  use_record(RECORD_LSN);
  ck_assert(marks.membership_lsn == RECORD_LSN && durable_on(1) == 5);
}
END_TEST

START_TEST(a_primary_counts_in_the_place_of_the_voter_that_it_has_replaced) {
  start_record(2, DW_SYNC, 1);
  r.entry[0].node_id = _i ? 1 : 9;
  r.entry[0].incarnation = *directory(11);
  ck_assert(give_vote(1));
  start_primary(RECORD_LSN);
  acknowledge(2, RECORD_LSN - 1);
  ck_assert(marks.membership_lsn == 0 && durable_on(1) == 0);
  answers_at(1, 1, 1);
  ck_assert(marks.membership_lsn == 0 && durable_on(1) == RECORD_LSN - 1);
  acknowledge(2, RECORD_LSN);
  ck_assert(marks.membership_lsn == RECORD_LSN && marks.connected == 1);
}
END_TEST

START_TEST(a_voter_is_not_replaced_while_it_is_connected_or_by_another_voter) {
  start_record(3, DW_SYNC, 1);
  start_primary(0);
  acknowledge(3, 20);
  answers_at(2, 3, 3);
  ck_assert(!quorum_replaced(&q, &ids, 0) && durable_on(2) == 0);
  answers_at(2, 1, 1);
  ck_assert(!quorum_replaced(&q, &ids, 0));
  answers_at(3, 9, 9);
  ck_assert(!quorum_replaced(&q, &ids, 1));
}
END_TEST

START_TEST(with_too_few_voters_a_write_needs_all_of_them_and_any_other_follower) {
  start_record(2, DW_SYNC, 2);
  start_primary(0);
  acknowledge(3, 20);
  acknowledge(4, 20);
  ck_assert(durable_on(2) == 0 && marks.connected == 0);
  acknowledge(2, 15);
  ck_assert(durable_on(2) == 15 && marks.connected == 3);
}
END_TEST

START_TEST(a_change_is_checked_against_both_sets) {
  start_record(3, DW_SYNC, 1);
  r.acks = 2;
  start_primary(RECORD_LSN);
  acknowledge(2, 4);
  struct quorum_shortage s = quorum_check_change(&q, &ids, 5);
  ck_assert(s.set == VOTERS_OLD && s.have == 1 && s.need == 2);
  acknowledge(2, 5);
  s = quorum_check_change(&q, &ids, 5);
  ck_assert(s.set == VOTERS_NEW && s.have == 2 && s.need == 3);
  ck_assert_str_eq(s.missing, address_of(3));
  acknowledge(3, 5);
  s = quorum_check_change(&q, &ids, 5);
  ck_assert_uint_ge(s.have, s.need);
}
END_TEST

/* ---- promises --------------------------------------------------------------------------------- */

START_TEST(a_candidate_needs_the_promises_of_both_sets_while_its_record_is_pending) {
  start_record(3, DW_SYNC, 1);
  ck_assert(give_vote(4));
  ck_assert(!is_elected(2, RECORD_LSN, BIT(3), 0));
  ck_assert(is_elected(2, RECORD_LSN, BIT(3) | BIT(4), 0));
  start_record(4, DW_SYNC, 1);
  remove_node(4);
  ck_assert(!is_elected(2, RECORD_LSN, BIT(3), 0));
  ck_assert(is_elected(2, RECORD_LSN, BIT(3) | BIT(4), 0));
  ck_assert(!is_elected(2, 0, BIT(4), 0));
  ck_assert(is_elected(2, 0, BIT(3), 0));
}
END_TEST

START_TEST(neither_a_learner_nor_an_emptied_voter_can_promise) {
  start_record(3, DW_SYNC, 1);
  add_learner(4);
  member_change_identify(&r, address_of(4), 4, directory(4));
  ck_assert(!is_elected(2, 0, BIT(4), 0));
  ck_assert(!is_elected(2, 0, BIT(3), BIT(3)));
  ck_assert(is_elected(2, 0, BIT(3), 0));
}
END_TEST

/* Tries every group of followers that may have stored the record. The rest of the nodes try to elect one of them. */
START_TEST(a_record_commits_exactly_when_the_nodes_that_lack_it_cannot_elect_a_primary) {
  const dw_mode mode = _i ? DW_SYNC : DW_ASYNC;
  for (unsigned count = 2; count <= 5; count++)
    for (unsigned acks = 1; acks < count; acks++)
      for (unsigned stored = 0; stored < BIT(count + 1); stored += BIT(2)) {
        const unsigned lacking = (BIT(count + 1) - BIT(2)) & ~stored;
        bool elected = false;
        start_record(count, mode, acks);
        for (unsigned node = 2; node <= count; node++)
          elected |= lacking & BIT(node) && is_elected(node, 0, lacking, 0);
        ck_assert(give_vote(count + 1));
        start_primary(RECORD_LSN);
        for (unsigned node = 2; node <= count + 1; node++) acknowledge(node, RECORD_LSN - (lacking >> node & 1));
        ck_assert_msg(elected == !marks.membership_lsn, "%u voters, acks %u, stored on %#x", count, acks, stored);
      }
}
END_TEST

int main(void) {
  Suite *s = suite_create("voters");
  TCase *t = tcase_create("voters");
  tcase_add_checked_fixture(t, NULL, teardown);
  tcase_add_test(t, only_a_pending_record_has_two_sets);
  tcase_add_test(t, learners_and_other_followers_do_not_count);
  tcase_add_test(t, a_write_needs_both_sets_while_a_new_vote_is_pending);
  tcase_add_test(t, a_leaving_voter_counts_only_for_earlier_writes_that_cannot_do_without_it);
  tcase_add_loop_test(t, a_replaced_voter_is_not_waited_for_and_the_new_node_counts_in_its_place, 0, 2);
  tcase_add_loop_test(t, a_primary_counts_in_the_place_of_the_voter_that_it_has_replaced, 0, 2);
  tcase_add_test(t, a_voter_is_not_replaced_while_it_is_connected_or_by_another_voter);
  tcase_add_test(t, with_too_few_voters_a_write_needs_all_of_them_and_any_other_follower);
  tcase_add_test(t, a_change_is_checked_against_both_sets);
  tcase_add_test(t, a_candidate_needs_the_promises_of_both_sets_while_its_record_is_pending);
  tcase_add_test(t, neither_a_learner_nor_an_emptied_voter_can_promise);
  tcase_add_loop_test(t, a_record_commits_exactly_when_the_nodes_that_lack_it_cannot_elect_a_primary, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
