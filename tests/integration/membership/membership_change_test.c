/* Tests what an operator can do with the members of a running cluster, through the C API and with real engines. */
#include <pthread.h>

#include "tests/integration/membership/membership_fixture.h"
#include "tests/support/check_main.h"

/* ---- the first change ------------------------------------------------------------------------- */

START_TEST(only_a_change_that_is_carried_out_raises_the_format) {
  open_nodes(3);
  ck_assert_uint_eq(members(n1)->version, 0);
  ck_assert_uint_eq(members(n1)->count, 3);
  const dw_lsn written = status(n1)->written_lsn;
  FAILS(dw_member_add(n1->e, "no port", NULL), DW_INVALID, "HOST:PORT");
  FAILS(dw_member_add(n1->e, NULL, NULL), DW_INVALID, "NULL");
  FAILS(dw_member_add(n2->e, n4->listen, NULL), DW_READ_ONLY, "primary");
  FAILS(dw_member_remove(n1->e, "n9", NULL), DW_NOT_FOUND, "n9");
  FAILS(dw_cluster_set(n1->e, "acks", "3", NULL), DW_INVALID, "add members first");
  FAILS(dw_cluster_set(n1->e, "acks", "2", &(dw_member_options){.reserved = {1}}), DW_INVALID, "reserved");
  close_follower(n1, n2);
  close_follower(n1, n3);
  FAILS(dw_member_add(n1->e, n4->listen, NULL), DW_NOT_ENOUGH_FOLLOWERS, "nothing was changed");
  ck_assert_uint_eq(status(n1)->written_lsn, written);
  ck_assert_uint_eq(status(n1)->format, 1);

  node_open(n2);
  CHANGE(dw_member_set(n1->e, "n2", "priority", "7", &patient));
  ck_assert_uint_eq(status(n1)->format, 3);
  await_committed(n2, 1);
  ck_assert_uint_eq(member_at(n2, n2->listen).priority, 7);
  ck_assert_uint_eq(member_at(n2, n3->listen).state, DW_MEMBER_VOTER); /* although it is down */
  OK(dw_member_set(n1->e, "n2", "priority", "7", &patient));
  ck_assert_uint_eq(members(n1)->version, 1);
}
END_TEST

START_TEST(a_peer_that_has_never_answered_is_left_out_only_by_force) {
  node_open(n1);
  open_follower(n2);
  AWAIT("the peer's id", member_at(n1, n2->listen).node_id);
  await_streaming(n1, 1);
  FAILS(dw_cluster_set(n1->e, "acks", "1", NULL), DW_NOT_ENOUGH_FOLLOWERS, n3->listen);
  CHANGE(dw_cluster_set(n1->e, "acks", "1", &forced));
  ck_assert_uint_eq(members(n1)->count, 2);
  node_put(n1, "a", "1");
}
END_TEST

/* ---- adding ----------------------------------------------------------------------------------- */

START_TEST(a_new_node_counts_only_when_it_has_its_vote) {
  open_nodes(3);
  open_follower(n4);
  await_streaming(n1, 3);
  settle(n1);
  FAILS(dw_put(n1->e, &(dw_write_options){.acks = 3}, "a", 1, "1", 1, NULL), DW_NOT_ENOUGH_FOLLOWERS, "");
  FAILS(dw_promote(n4->e, NULL), DW_INVALID, "not a voter");
  OK(dw_member_add(n1->e, n4->listen, &patient));
  await_voter(n1, n4);
  ck_assert_uint_eq(settle(n1), 3); /* the first record, the learner and its vote */
  OK(dw_put(n1->e, &(dw_write_options){.acks = 3}, "a", 1, "1", 1, NULL));
  close_follower(n1, n2);
  close_follower(n1, n3);
  node_put(n1, "b", "1");
}
END_TEST

START_TEST(a_mistyped_address_affects_neither_writes_nor_promotions) {
  const char *typo = unused_address();
  open_nodes(3);
  CHANGE(dw_member_add(n1->e, typo, &patient));
  ck_assert_uint_eq(member_at(n1, typo).state, DW_MEMBER_LEARNER);
  const uint64_t version = settle(n1);
  await_committed(n2, version);
  node_close(n1);
  OK(dw_promote(n2->e, &promotion)); /* two promises, where four voters would need three */
  await_streaming(n2, 1);
  node_put(n2, "a", "1");
  CHANGE(dw_member_remove(n2->e, typo, &patient));
  OK(dw_member_remove(n2->e, typo, &patient));
  ck_assert_uint_eq(members(n2)->version, version + 1);
  ck_assert_uint_eq(members(n2)->count, 3);
}
END_TEST

START_TEST(a_single_node_without_peers_grows_into_a_cluster) {
  for (int i = 0; i < 3; i++) {
    c.node[i].opt.peers = NULL;
    c.node[i].opt.mode = _i ? DW_SYNC : DW_ASYNC;
  }
  node_open(n1);
  for (int i = 1; i < 3; i++) {
    open_follower(&c.node[i]);
    await_streaming(n1, (unsigned)i);
    node_put(n1, "before", "1");
    CHANGE(dw_member_add(n1->e, c.node[i].listen, &patient));
    node_put(n1, "meanwhile", "1");
    await_voter(n1, &c.node[i]);
  }
  await_committed(n3, settle(n1));
  node_close(n1);
  OK(dw_promote(n3->e, &promotion));
  await_streaming(n3, 1);
  node_put(n3, "after", "1");
  ck_assert_str_eq(node_get(n3, NULL, "meanwhile"), "1");
}
END_TEST

START_TEST(an_emptied_node_of_a_pair_is_replaced_without_a_command) {
  const bool new_id = _i & 1, sync = _i & 2, in_doubt = _i & 4;
  n1->opt.mode = n2->opt.mode = sync ? DW_SYNC : DW_ASYNC;
  open_nodes(2);
  const uint64_t version = settle(n1);
  set_link(n2, PROXY_STALL);
  if (in_doubt) leave_in_doubt(n1, (dw_write_options){.mode = sync ? DW_MODE_DEFAULT : DW_SYNC}, "doubt");
  set_link(n2, PROXY_CUT);
  close_follower(n1, n2);
  node_wipe(n2);
  n2->opt.node_id = new_id ? 22 : 2;
  node_follow(n2, n1);
  node_open(n2);
  await_voter(n1, n2);
  ck_assert_uint_eq(settle(n1), version + 1);
  ck_assert_uint_eq(members(n1)->count, 2);
  ck_assert_str_eq(node_get(n1, NULL, "doubt"), in_doubt ? "1" : "DW_NOT_FOUND");
  await_voter(n2, n2);
  node_close(n1);
  OK(dw_promote(n2->e, &promotion));
  ck_assert_str_eq(node_get(n2, NULL, "first"), "1");
}
END_TEST

/* ---- removing --------------------------------------------------------------------------------- */

START_TEST(the_primary_is_removed_from_its_successor) {
  open_nodes(3);
  if (_i) settle(n1);
  AWAIT("the successor knows all members",
        status(n2)->member_count == 3 && member_at(n2, n1->listen).node_id && member_at(n2, n3->listen).node_id);
  FAILS(dw_member_remove(n1->e, "n1", &patient), DW_INVALID, "cannot remove itself");
  FAILS(dw_member_remove(n2->e, "n3", &patient), DW_READ_ONLY, "primary");
  test_clock_slow_down(SLOWDOWN); /* the new primary waits only one second for n3 */
  OK(dw_member_remove(n2->e, "n1", &patient));
  test_clock_resume();
  ck_assert_int_eq(status(n2)->role, DW_PRIMARY);
  ck_assert_uint_eq(members(n2)->count, 2);
  AWAIT("n1 learns of its removal", members(n1)->removed);
  node_put(n2, "a", "1");
  ck_assert_str_eq(node_get(n2, NULL, "first"), "1");
  FAILS(dw_member_remove(n2->e, "n3", &patient), DW_INVALID, "Add another member");
}
END_TEST

/* ---- where the record is kept ----------------------------------------------------------------- */

START_TEST(the_record_overrides_the_options_after_a_restart_of_all_nodes) {
  open_nodes(3);
  open_follower(n4);
  CHANGE(dw_member_add(n1->e, n4->listen, &patient));
  await_voter(n1, n4);
  CHANGE(dw_member_remove(n1->e, "n3", &patient));
  CHANGE(dw_cluster_set(n1->e, "acks", "2", &patient));
  const uint64_t version = settle(n1);
  for (int i = 0; i < NODES; i++) node_close(&c.node[i]);

  node_open(n4); /* it has no peers, and its acks is 1 */
  await_committed(n4, version);
  node_open(n1);
  await_streaming(n1, 1);
  ck_assert_uint_eq(status(n1)->acks, 2);
  FAILS(dw_put(n1->e, NULL, "a", 1, "1", 1, NULL), DW_NOT_ENOUGH_FOLLOWERS, "");
  node_open(n2);
  await_streaming(n1, 2);
  node_put(n1, "a", "1");
  node_close(n1);
  node_close(n2);
  OK(dw_promote(n4->e, &promotion)); /* with acks 2 of three voters, one promise is enough */
}
END_TEST

START_TEST(a_checkpoint_carries_the_record) {
  n1->opt.segment_bytes = n1->opt.retain_bytes = n1->opt.memtable_bytes = 65536;
  open_nodes(2);
  const uint64_t version = settle(n1);
  const dw_lsn lsn = status(n1)->written_lsn;
  for (unsigned from = 0; status(n1)->oldest_lsn <= lsn; from += 100) node_fill(n1, from, 100, 2000);
  open_follower(n4);
  await_bootstraps(n4, 1);
  ck_assert_uint_eq(members(n4)->version, version);
  node_reopen(n4);
  ck_assert_uint_eq(members(n4)->version, version);
  ck_assert_uint_eq(member_at(n4, n2->listen).state, DW_MEMBER_VOTER);
}
END_TEST

/* ---- changes that wait ------------------------------------------------------------------------ */

struct call {
  dw_engine *e;
  int rc;
};

static void *set_priority(void *arg) {
  struct call *call = arg;
  call->rc = dw_member_set(call->e, "n2", "priority", "7", &patient);
  return NULL;
}

START_TEST(closing_the_engine_ends_the_call_and_the_change_commits_later) {
  pthread_t thread;
  open_nodes(2);
  const uint64_t version = settle(n1);
  struct call call = {.e = n1->e};
  set_link(n2, PROXY_STALL);
  ck_assert_int_eq(pthread_create(&thread, NULL, set_priority, &call), 0);
  AWAIT("the pending record", members(n1)->pending);
  FAILS(dw_member_add(n1->e, n4->listen, &forced), DW_LOCKED, "in progress");
  node_close(n1);
  pthread_join(thread, NULL);
  ck_assert_int_eq(call.rc, DW_CLOSED);
  set_link(n2, PROXY_CUT);
  node_open(n1);
  ck_assert(members(n1)->pending);
  set_link(n2, PROXY_PASS);
  await_committed(n2, version + 1);
  ck_assert_uint_eq(member_at(n2, n2->listen).priority, 7);
}
END_TEST

START_TEST(async_mode_releases_writes_in_doubt_although_there_is_a_record) {
  open_nodes(2);
  settle(n1);
  set_link(n2, PROXY_STALL);
  const dw_lsn lsn = leave_in_doubt(n1, (dw_write_options){0}, "doubt");
  set_live_mode(n1, DW_ASYNC);
  await_applied(n1, lsn);
  node_put(n1, "a", "1");
}
END_TEST

static int make_change(int kind, const char *typo, const dw_member_options *options) {
  switch (kind) {
  case 0: return dw_member_add(n1->e, n4->listen, options);
  case 1: return dw_member_remove(n1->e, "n3", options);
  case 2: return dw_member_remove(n1->e, typo, options);
  case 3: return dw_member_set(n1->e, "n2", "region", "east", options);
  default: return dw_cluster_set(n1->e, "acks", "2", options);
  }
}

START_TEST(the_same_change_with_force_commits_a_pending_one) {
  const char *typo = unused_address();
  open_nodes(3);
  CHANGE(dw_member_add(n1->e, typo, &patient));
  const uint64_t version = settle(n1);
  set_link(n2, PROXY_STALL);
  set_link(n3, PROXY_STALL);
  LEAVE_PENDING(n1, make_change(_i, typo, &hasty));
  FAILS(make_change(_i, typo, &patient), DW_LOCKED, "--force");
  OK(make_change(_i, typo, &forced));
  ck_assert(!members(n1)->pending);
  set_link(n2, PROXY_PASS);
  await_committed(n2, version + 2);
}
END_TEST

int main(void) {
  Suite *s = suite_create("membership_change");
  TCase *t = tcase_create("change");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, only_a_change_that_is_carried_out_raises_the_format);
  tcase_add_test(t, a_peer_that_has_never_answered_is_left_out_only_by_force);
  tcase_add_test(t, a_new_node_counts_only_when_it_has_its_vote);
  tcase_add_test(t, a_mistyped_address_affects_neither_writes_nor_promotions);
  tcase_add_loop_test(t, a_single_node_without_peers_grows_into_a_cluster, 0, 2);
  tcase_add_loop_test(t, an_emptied_node_of_a_pair_is_replaced_without_a_command, 0, 8);
  tcase_add_loop_test(t, the_primary_is_removed_from_its_successor, 0, 2);
  tcase_add_test(t, the_record_overrides_the_options_after_a_restart_of_all_nodes);
  tcase_add_test(t, a_checkpoint_carries_the_record);
  tcase_add_test(t, closing_the_engine_ends_the_call_and_the_change_commits_later);
  tcase_add_test(t, async_mode_releases_writes_in_doubt_although_there_is_a_record);
  tcase_add_loop_test(t, the_same_change_with_force_commits_a_pending_one, 0, 5);
  suite_add_tcase(s, t);
  return check_main(s);
}
