/* Tests the rules of engine/membership/README.md with real engines. */
#include "tests/integration/membership/membership_fixture.h"
#include "tests/support/check_main.h"

static void stall_n2_and_n3(void) {
  set_link(n2, PROXY_STALL);
  set_link(n3, PROXY_STALL);
}

static void await_acknowledged(struct cluster_node *by, dw_lsn lsn) {
  dw_follower_status f;
  AWAIT("the acknowledgement", node_as_follower(n1, by, &f) && f.durable_lsn >= lsn);
}

/* What the proxies have held back is lost. */
static void lose_the_primary(void) {
  for (int i = 1; i < NODES; i++)
    if (proxies[i]) set_link(&c.node[i], PROXY_CUT);
  node_close(n1);
}

/* ---- both versions count ---------------------------------------------------------------------- */

START_TEST(a_new_voter_cannot_acknowledge_a_write_while_the_old_voters_lack_its_record) {
  open_nodes(3);
  CHANGE(dw_member_add(n1->e, n4->listen, &patient));
  const uint64_t version = settle(n1);
  stall_n2_and_n3();
  open_follower(n4);
  AWAIT("the record that gives n4 its vote", members(n4)->version == version + 1);
  ck_assert_uint_eq(member_at(n4, n4->listen).state, DW_MEMBER_VOTER);
  const dw_lsn lsn = leave_in_doubt(n1, (dw_write_options){0}, "doubt");
  await_acknowledged(n4, lsn);
  FAILS(dw_wait(n1->e, lsn, &(dw_write_options){.timeout_ms = 50}), DW_TIMEOUT, "");
  ck_assert(members(n1)->pending);

  lose_the_primary();
  OK(dw_promote(n2->e, &promotion)); /* n2 and n3 elect each other */
  await_voter(n2, n4);               /* n4 has dropped its record, and has been given a vote again */
  await_committed(n4, settle(n2));
  await_same(n2, n4);
  ck_assert_str_eq(node_get(n4, NULL, "doubt"), "DW_NOT_FOUND");
  ck_assert_str_eq(node_get(n4, NULL, "first"), "1");
}
END_TEST

START_TEST(a_write_that_only_the_new_voter_has_acknowledged_survives) {
  open_nodes(3);
  CHANGE(dw_member_add(n1->e, n4->listen, &patient));
  settle(n1);
  set_link(n3, PROXY_STALL);
  open_follower(n4);
  await_voter(n1, n4);
  set_link(n2, PROXY_STALL);
  node_put(n1, "kept", "1");
  lose_the_primary();
  node_close(n4);
  FAILS(dw_promote(n3->e, &promotion), DW_STALE, "node 2"); /* n3 counts by the old version, but n2 has the record */
  FAILS(dw_promote(n2->e, &promotion), DW_NOT_ENOUGH_FOLLOWERS, "needs 3 promises");
  node_open(n4);
  OK(dw_promote(n4->e, &promotion));
  await_streaming(n4, 2);
  node_put(n4, "a", "1");
  ck_assert_str_eq(node_get(n4, NULL, "kept"), "1");
}
END_TEST

START_TEST(a_candidate_with_a_pending_record_needs_the_promises_of_the_old_version_too) {
  for (int i = 0; i < NODES; i++) c.node[i].opt.acks = 2;
  open_nodes(4);
  const uint64_t version = settle(n1);
  set_link(n3, PROXY_STALL);
  set_link(n4, PROXY_STALL);
  LEAVE_PENDING(n1, dw_cluster_set(n1->e, "acks", "3", &hasty));
  AWAIT("the record on n2", members(n2)->version == version + 1);
  lose_the_primary();
  node_close(n3);
  node_close(n4);
  FAILS(dw_promote(n2->e, &promotion), DW_NOT_ENOUGH_FOLLOWERS, "needs 2 promises (votes) with 4 nodes and 2 acks");
  node_open(n3);
  node_open(n4);
  OK(dw_promote(n2->e, &promotion));
  await_committed(n2, version + 1);
  ck_assert_uint_eq(status(n2)->acks, 3);
}
END_TEST

START_TEST(an_earlier_write_that_waits_for_the_leaving_voter_does_not_block_its_removal) {
  open_nodes(3);
  const uint64_t version = settle(n1);
  set_link(n3, PROXY_STALL);
  const dw_lsn lsn = leave_in_doubt(n1, (dw_write_options){.acks = 2}, "doubt");
  LEAVE_PENDING(n1, dw_member_remove(n1->e, "n3", &hasty));
  set_link(n3, PROXY_PASS);
  await_committed(n1, version + 1);
  await_applied(n1, lsn);
  FAILS(dw_put(n1->e, &(dw_write_options){.acks = 2}, "a", 1, "1", 1, NULL), DW_NOT_ENOUGH_FOLLOWERS, "");
}
END_TEST

/* ---- what commits a record -------------------------------------------------------------------- */

START_TEST(a_weaker_mode_commits_the_writes_before_a_record_but_never_the_record) {
  const dw_mode mode = _i & 1 ? DW_SEMI_SYNC : DW_ASYNC;
  const bool reopen = _i & 2;
  open_nodes(3);
  settle(n1);
  stall_n2_and_n3();
  const dw_lsn before = leave_in_doubt(n1, (dw_write_options){0}, "before");
  LEAVE_PENDING(n1, dw_member_set(n1->e, "n2", "priority", "7", &hasty));
  if (reopen) {
    lose_the_primary();
    n1->opt.mode = mode;
    node_open(n1);
  } else {
    set_live_mode(n1, mode);
  }
  await_applied(n1, before);
  if (!reopen) ck_assert_int_eq(status(n1)->degraded, mode == DW_SEMI_SYNC);
  const dw_lsn after = leave_in_doubt(n1, (dw_write_options){0}, "after");
  ck_assert(members(n1)->pending);
  ck_assert_uint_eq(status(n1)->commit_lsn, before);
  OK(dw_member_set(n1->e, "n2", "priority", "7", &forced));
  await_applied(n1, after);
}
END_TEST

START_TEST(in_async_mode_a_record_needs_all_voters_except_the_one_that_it_removes) {
  for (int i = 0; i < 3; i++) c.node[i].opt.mode = DW_ASYNC;
  open_nodes(3);
  const uint64_t version = settle(n1);
  set_link(n3, PROXY_STALL);
  LEAVE_PENDING(n1, dw_member_set(n1->e, "n2", "priority", "7", &hasty));
  const dw_lsn lsn = status(n1)->written_lsn;
  await_acknowledged(n2, lsn);
  leave_in_doubt(n1, (dw_write_options){0}, "doubt");
  set_link(n3, PROXY_PASS);
  await_committed(n1, version + 1);
  settle(n1);

  close_follower(n1, n3);
  FAILS(dw_member_add(n1->e, n4->listen, &patient), DW_NOT_ENOUGH_FOLLOWERS, "must be stored on 3 voters");
  FAILS(dw_member_remove(n1->e, "n2", &patient), DW_NOT_ENOUGH_FOLLOWERS, n3->listen);
  OK(dw_member_remove(n1->e, "n3", &patient));
  close_follower(n1, n2);
  OK(dw_member_remove(n1->e, "n2", &patient));
  ck_assert_uint_eq(members(n1)->count, 1);
  node_put(n1, "alone", "1");
}
END_TEST

/* ---- refusals and force ----------------------------------------------------------------------- */

START_TEST(a_change_that_cannot_commit_is_refused_with_the_risk_of_force) {
  open_nodes(3);
  const uint64_t version = settle(n1);
  const dw_lsn written = status(n1)->written_lsn;
  close_follower(n1, n3);
  /* A call that waited would end with DW_TIMEOUT. */
  FAILS(dw_cluster_set(n1->e, "acks", "2", &patient), DW_NOT_ENOUGH_FOLLOWERS, "sync writes stop");
  FAILS(dw_member_remove(n1->e, "n2", &patient), DW_NOT_ENOUGH_FOLLOWERS, n3->listen);
  close_follower(n1, n2);
  FAILS(dw_member_add(n1->e, n4->listen, &patient), DW_NOT_ENOUGH_FOLLOWERS, "can elect a second primary");
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "--force"));
  ck_assert_uint_eq(status(n1)->written_lsn, written);
  ck_assert_uint_eq(members(n1)->version, version);
}
END_TEST

START_TEST(a_learner_and_an_operator_wait_for_the_pending_change) {
  open_nodes(3);
  CHANGE(dw_member_add(n1->e, n4->listen, &patient));
  const uint64_t version = settle(n1);
  stall_n2_and_n3();
  LEAVE_PENDING(n1, dw_member_set(n1->e, "n2", "priority", "7", &hasty));
  open_follower(n4);
  AWAIT("n4 has caught up", members(n4)->version == version + 1 && member_at(n1, n4->listen).node_id);
  FAILS(dw_member_remove(n1->e, "n3", &patient), DW_LOCKED, "still pending");
  leave_in_doubt(n1, (dw_write_options){0}, "doubt"); /* takes several ticks, at which a vote could be given */
  ck_assert_uint_eq(members(n1)->version, version + 1);
  set_link(n2, PROXY_PASS);
  await_voter(n1, n4);
  ck_assert_uint_eq(members(n1)->version, version + 2);
}
END_TEST

START_TEST(force_lowers_acks_behind_writes_in_doubt) {
  const bool first_change = _i & 1, reopen = _i & 2;
  for (int i = 0; i < 3; i++) c.node[i].opt.acks = 2;
  open_nodes(3);
  if (!first_change) settle(n1);
  set_link(n3, PROXY_STALL);
  leave_in_doubt(n1, (dw_write_options){0}, "doubt");
  set_link(n3, PROXY_CUT);
  close_follower(n1, n3);
  if (reopen) node_reopen(n1);
  await_streaming(n1, 1);
  FAILS(dw_cluster_set(n1->e, "acks", "1", &patient), DW_NOT_ENOUGH_FOLLOWERS, "--force");
  OK(dw_cluster_set(n1->e, "acks", "1", &forced));
  ck_assert_str_eq(node_get(n1, NULL, "doubt"), "1");
  node_put(n1, "a", "1");
}
END_TEST

START_TEST(the_last_node_removes_the_lost_ones_by_force) {
  open_nodes(3);
  if (_i) settle(n1);
  AWAIT("n2 knows its peers", member_at(n2, n1->listen).node_id && member_at(n2, n3->listen).node_id);
  lose_the_primary();
  node_close(n3);
  OK(dw_promote(n2->e, &(dw_promote_options){.force = 1, .timeout_ms = AWAIT_MS}));
  set_live_mode(n2, DW_ASYNC);
  OK(dw_member_remove(n2->e, n1->listen, &forced));
  OK(dw_member_remove(n2->e, n3->listen, &forced));
  node_follow(n4, n2);
  node_open(n4);
  CHANGE(dw_member_add(n2->e, n4->listen, &patient));
  await_voter(n2, n4);
  set_live_mode(n2, DW_SYNC);
  node_put(n2, "a", "1");
  ck_assert_uint_eq(members(n2)->count, 2);
}
END_TEST

/* ---- the record in the log -------------------------------------------------------------------- */

START_TEST(a_delayed_follower_uses_a_record_that_it_has_not_applied) {
  n3->opt.apply_delay_ms = 3600000;
  open_nodes(3);
  CHANGE(dw_cluster_set(n1->e, "acks", "2", &patient));
  const uint64_t version = settle(n1);
  lose_the_primary();
  node_close(n2);
  if (_i) node_reopen(n3);
  await_committed(n3, version);
  ck_assert_uint_eq(members(n3)->acks, 2);
  ck_assert_uint_eq(status(n3)->format, 1);
  OK(dw_promote(n3->e, &promotion)); /* with its own acks option, it would need two promises */
}
END_TEST

START_TEST(truncating_the_log_takes_a_record_back) {
  n1->opt.auto_rejoin = 1;
  open_nodes(3);
  CHANGE(dw_upgrade_finish(n1->e, NULL));
  put_everywhere(n1, "upgraded");
  const uint64_t version = _i ? settle(n1) : 0;
  stall_n2_and_n3();
  LEAVE_PENDING(n1, dw_cluster_set(n1->e, "acks", "2", &hasty));
  ck_assert_uint_eq(status(n1)->acks, 2);
  lose_the_primary();
  OK(dw_promote(n2->e, &promotion));
  node_open(n1);
  await_log(n1, "was taken back");
  await_committed(n1, version);
  ck_assert_uint_eq(status(n1)->acks, 1);
  await_streaming(n2, 2);
  put_everywhere(n2, "a");
  node_close(n2);
  node_close(n3);
  FAILS(dw_promote(n1->e, &promotion), DW_NOT_ENOUGH_FOLLOWERS, "needs 2 promises");
}
END_TEST

int main(void) {
  Suite *s = suite_create("membership_safety");
  TCase *t = tcase_create("safety");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_new_voter_cannot_acknowledge_a_write_while_the_old_voters_lack_its_record);
  tcase_add_test(t, a_write_that_only_the_new_voter_has_acknowledged_survives);
  tcase_add_test(t, a_candidate_with_a_pending_record_needs_the_promises_of_the_old_version_too);
  tcase_add_test(t, an_earlier_write_that_waits_for_the_leaving_voter_does_not_block_its_removal);
  tcase_add_loop_test(t, a_weaker_mode_commits_the_writes_before_a_record_but_never_the_record, 0, 4);
  tcase_add_test(t, in_async_mode_a_record_needs_all_voters_except_the_one_that_it_removes);
  tcase_add_test(t, a_change_that_cannot_commit_is_refused_with_the_risk_of_force);
  tcase_add_test(t, a_learner_and_an_operator_wait_for_the_pending_change);
  tcase_add_loop_test(t, force_lowers_acks_behind_writes_in_doubt, 0, 4);
  tcase_add_loop_test(t, the_last_node_removes_the_lost_ones_by_force, 0, 2);
  tcase_add_loop_test(t, a_delayed_follower_uses_a_record_that_it_has_not_applied, 0, 2);
  tcase_add_loop_test(t, truncating_the_log_takes_a_record_back, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
