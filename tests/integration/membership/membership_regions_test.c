/* Tests acknowledgements from another region with real engines. n1 and n2 are in Mumbai, and n3 is in Chennai. */
#include "tests/integration/membership/membership_fixture.h"
#include "tests/support/check_main.h"

static const dw_write_options remote = {.acks = DW_ACK_REGIONS(1)};

static void open_two_sites(void) {
  n1->opt.region = n2->opt.region = "mumbai";
  n3->opt.region = "chennai";
  open_nodes(3);
}

static int put(struct cluster_node *n, const dw_write_options *options, const char *key) {
  return dw_put(n->e, options, key, strlen(key), "1", 1, NULL);
}

static dw_regions regions(struct cluster_node *n) {
  dw_regions r;
  OK(dw_regions_get(n->e, &r));
  return r;
}

static void require_region(void) {
  CHANGE(dw_cluster_set(n1->e, "ack-regions", "1", &patient));
  await_committed(n3, settle(n1));
}

START_TEST(a_single_write_can_wait_for_another_region) {
  open_two_sites();
  FAILS(put(n1, &remote, "a"), DW_NOT_ENOUGH_FOLLOWERS, "member set"); /* there is no record yet */
  settle(n1);
  FAILS(put(n1, &(dw_write_options){.mode = DW_ASYNC, .acks = DW_ACK_REGIONS(1)}, "a"), DW_INVALID, "sync mode");
  FAILS(put(n1, &(dw_write_options){.acks = DW_ACK_REGIONS(8)}, "a"), DW_INVALID, "at most 7");
  FAILS(put(n1, &(dw_write_options){.acks = DW_ACK_REGIONS(2)}, "a"), DW_NOT_ENOUGH_FOLLOWERS, "2 other regions");
  set_link(n3, PROXY_STALL);
  OK(put(n1, NULL, "local"));
  const dw_lsn lsn = leave_in_doubt(n1, remote, "remote");
  set_link(n3, PROXY_PASS);
  OK(dw_wait(n1->e, lsn, &remote));
  ck_assert_uint_ge(status(n3)->durable_lsn, lsn);
}
END_TEST

START_TEST(no_sync_write_undercuts_the_setting) {
  const dw_write_options options[] = {{0}, {.mode = DW_SYNC, .acks = 1}, {.ack = DW_ACK_RECEIVED}};
  open_two_sites();
  require_region();
  set_link(n3, PROXY_STALL);
  const dw_lsn lsn = leave_in_doubt(n1, options[_i], "doubt");
  dw_follower_status f;
  AWAIT("the local acknowledgement", node_as_follower(n1, n2, &f) && f.durable_lsn >= lsn);
  ck_assert_uint_lt(status(n1)->commit_lsn, lsn);
  set_link(n3, PROXY_CUT);
  AWAIT("the loss of the region", regions(n1).blocked);
  /* The commit gate learns of the loss after the report of the regions, but before the list of followers. */
  AWAIT("the disconnection", node_as_follower(n1, n3, &f) && f.state == DW_PEER_DISCONNECTED);
  FAILS(put(n1, &options[_i], "refused"), DW_NOT_ENOUGH_FOLLOWERS, "ack-regions");
  FAILS(dw_cluster_set(n1->e, "ack-regions", "0", &patient), DW_NOT_ENOUGH_FOLLOWERS, "2 regions");
}
END_TEST

START_TEST(the_primary_syncs_its_own_copy_too) {
  n1->opt.durability = DW_DURABILITY_OS;
  n1->opt.sync_interval_ms = 3600000;
  open_two_sites();
  require_region();
  const dw_lsn lsn = node_put(n1, "a", "1");
  ck_assert_uint_ge(status(n1)->durable_lsn, lsn);
}
END_TEST

START_TEST(the_surviving_region_has_every_write_and_goes_on_by_force) {
  open_two_sites();
  require_region();
  set_link(n2, PROXY_STALL);
  OK(put(n1, NULL, "kept"));
  node_close(n2);
  node_close(n1);
  OK(dw_promote(n3->e, &promotion));
  ck_assert(regions(n3).protection == DW_PROTECTION_REDUCED && regions(n3).reason == DW_REDUCED_NO_FAILOVER);
  ck_assert_uint_eq(regions(n3).count, 2);
  FAILS(put(n3, NULL, "refused"), DW_NOT_ENOUGH_FOLLOWERS, "nothing was written");
  FAILS(dw_cluster_set(n3->e, "on-region-loss", "continue", &forced), DW_INVALID, "--coordinator");
  set_live_mode(n3, DW_ASYNC);
  OK(dw_cluster_set(n3->e, "ack-regions", "0", &forced));
  OK(put(n3, NULL, "later"));
  ck_assert_str_eq(node_get(n3, NULL, "kept"), "1");
}
END_TEST

START_TEST(a_learner_without_a_region_gets_its_vote_when_it_has_one) {
  open_two_sites();
  require_region();
  CHANGE(dw_member_add(n1->e, n4->listen, &patient));
  open_follower(n4);
  await_streaming(n1, 3);
  put_everywhere(n1, "a");
  AWAIT("the learner's id", member_at(n1, n4->listen).node_id);
  ck_assert_uint_eq(member_at(n1, n4->listen).state, DW_MEMBER_LEARNER);
  CHANGE(dw_member_set(n1->e, n4->listen, "region", "delhi", &patient));
  await_voter(n1, n4);
  set_link(n3, PROXY_STALL);
  OK(put(n1, NULL, "b"));
}
END_TEST

int main(void) {
  Suite *s = suite_create("membership regions");
  TCase *t = tcase_create("regions");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_single_write_can_wait_for_another_region);
  tcase_add_loop_test(t, no_sync_write_undercuts_the_setting, 0, 3);
  tcase_add_test(t, the_primary_syncs_its_own_copy_too);
  tcase_add_test(t, the_surviving_region_has_every_write_and_goes_on_by_force);
  tcase_add_test(t, a_learner_without_a_region_gets_its_vote_when_it_has_one);
  suite_add_tcase(s, t);
  return check_main(s);
}
