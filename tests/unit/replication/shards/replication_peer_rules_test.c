/* Tests which node a shard's view names, and which addresses a primary announces. */
#include "replication/shards/peer_rules.h"

#include <stdio.h>

#include "tests/support/check_main.h"

#define TERM(n) ((uint64_t)(n) << 32)

static struct shard_entry entry;
static struct poll_result results[3];
static struct shard_view view;
static dw_status status;
static uint64_t now_ms;

/* Node 1 is the primary, and nodes 2 and 3 follow it. Each listens on all hosts, and the entry uses names. */
static void setup(void) {
  entry = (struct shard_entry){.addresses = "db1:1,db2:2,db3:3", .history.cluster_id.b = {7}};
  memset(&status, 0, sizeof status);
  now_ms = 1000;
  for (unsigned i = 0; i < 3; i++) {
    results[i] = (struct poll_result){
        .state = POLL_ANSWERED,
        .report = {.node_id = i + 1, .epoch = TERM(1), .cluster_id.b = {7}, .is_primary = !i, .is_connected = true}};
    snprintf(results[i].address, sizeof results[i].address, "db%u:%u", i + 1, i + 1);
    snprintf(results[i].report.address, DW_ADDRESS_BYTES, "0.0.0.0:%u", i + 1);
    status.members[status.member_count++].node_id = i + 1;
    snprintf(status.members[i].client_address, DW_ADDRESS_BYTES, "127.0.0.1:%u", i + 1);
  }
  peer_view_init(&entry, &view);
}

static void expect_view(const char *primary, bool is_reachable, unsigned followers) {
  (void)peer_view_update(&view, &entry, results, 3, now_ms);
  ck_assert_str_eq(view.primary.address, primary);
  ck_assert_int_eq(view.is_reachable, is_reachable);
  ck_assert_int_eq(view.error[0] == 0, is_reachable);
  ck_assert_uint_eq(view.follower_count, followers);
}

/* `ids` has one digit for each listed node. */
static void expect_nodes(const char *ids) {
  char listed[SHARD_VIEW_NODES + 1] = "";
  for (unsigned i = 0; i < view.node_count; i++) listed[i] = (char)('0' + view.nodes[i].id);
  ck_assert_str_eq(listed, ids);
}

static void expect_own_view(unsigned followers, const char *ids) {
  peer_view_update_own(&view, &status, now_ms);
  ck_assert_uint_eq(view.follower_count, followers);
  expect_nodes(ids);
}

static void expect_addresses(bool is_complete, const char *expected) {
  char addresses[DW_LINK_REMOTES_BYTES];
  peer_entry_addresses(&entry, results, 3, &status, is_complete, addresses);
  ck_assert_str_eq(addresses, expected);
}

START_TEST(a_shard_has_an_address_before_it_answers) {
  setup();
  for (unsigned i = 0; i < 3; i++) results[i].state = i ? POLL_FAILED : POLL_PENDING, results[i].report.node_id = 0;
  expect_view("db1:1", true, 0);
  results[0].state = POLL_FAILED;
  expect_view("db1:1", false, 0);
}
END_TEST

START_TEST(a_replaced_primary_that_still_answers_is_not_used) {
  setup();
  expect_view("db1:1", true, 2);
  results[1].report.is_primary = true;
  results[1].report.epoch = TERM(2);
  expect_view("db2:2", true, 0);
  results[1].state = POLL_FAILED;
  expect_view("db2:2", false, 0);
}
END_TEST

START_TEST(a_follower_reveals_a_primary_that_this_node_cannot_reach) {
  setup();
  expect_view("db1:1", true, 2);
  results[1].state = POLL_FAILED;
  results[2].report.epoch = TERM(1) + 1; /* a restart of the primary is no failover */
  expect_view("db1:1", true, 1);
  results[2].report.epoch = TERM(2);
  strcpy(results[2].report.primary, "db2:2");
  expect_view("db2:2", false, 1);
}
END_TEST

START_TEST(delayed_followers_and_other_clusters_are_left_out) {
  setup();
  results[1].report.is_delayed = true;
  results[2].report = (struct poll_reply){.node_id = 3, .epoch = TERM(9), .cluster_id.b = {8}, .is_primary = true};
  expect_view("db1:1", true, 0);
}
END_TEST

START_TEST(the_nodes_of_another_shard_stay_listed_while_they_reconnect) {
  setup();
  expect_view("db1:1", true, 2);
  results[0].report.is_primary = results[0].report.is_connected = false;
  results[1].report.is_primary = true;
  results[1].report.epoch = TERM(2);
  now_ms += 2999;
  expect_view("db2:2", true, 0);
  expect_nodes("213");
  now_ms++;
  expect_view("db2:2", true, 0);
  expect_nodes("2");
}
END_TEST

START_TEST(a_failed_or_delayed_node_of_another_shard_has_no_grace_period) {
  setup();
  expect_view("db1:1", true, 2);
  results[1].state = POLL_FAILED;
  results[2].report.is_delayed = true;
  expect_view("db1:1", true, 0);
  expect_nodes("1");
}
END_TEST

START_TEST(the_nodes_of_the_own_shard_stay_listed_while_they_reconnect) {
  setup();
  status.role = DW_FOLLOWER;
  status.primary_state = DW_PEER_STREAMING;
  status.primary_node = 3;
  strcpy(status.primary_client, "127.0.0.1:3");
  for (unsigned i = 0; i < 3; i++) status.members[i].role = i == 2 ? DW_PRIMARY : DW_FOLLOWER;
  expect_own_view(2, "312");
  status.role = status.members[0].role = DW_PRIMARY;
  status.primary_node = status.member_count = 1;
  strcpy(status.primary_client, "127.0.0.1:1");
  now_ms += 2999;
  expect_own_view(0, "132");
  status.members[status.member_count++].node_id = 4; /* it has the address of node 2 */
  expect_own_view(1, "143");
  now_ms++;
  expect_own_view(1, "14");
}
END_TEST

START_TEST(only_nodes_that_are_gone_for_good_lose_their_address) {
  setup();
  expect_addresses(true, entry.addresses);
  results[2].state = POLL_FAILED;
  expect_addresses(true, entry.addresses); /* it is connected, so only the poll has failed */
  status.member_count = 2;
  expect_addresses(false, entry.addresses);
  expect_addresses(true, "db1:1,db2:2");
  results[0].state = results[1].state = POLL_FAILED;
  expect_addresses(true, entry.addresses);
}
END_TEST

START_TEST(a_new_node_is_announced_unless_its_host_is_unknown) {
  setup();
  status.members[status.member_count++] = (dw_member){.node_id = 4, .client_address = "127.0.0.1:4"};
  status.members[status.member_count++] = (dw_member){.node_id = 5, .client_address = "0.0.0.0:5"};
  expect_addresses(true, "db1:1,db2:2,db3:3,127.0.0.1:4");
  results[0].state = POLL_PENDING;
  expect_addresses(true, entry.addresses);
}
END_TEST

START_TEST(a_stranger_at_the_address_of_the_primary_gets_no_redirects) {
  setup();
  expect_view("db1:1", true, 2);
  results[0].state = POLL_FAILED;
  results[2] = (struct poll_result){.address = "db3:3", .state = POLL_FAILED, .report.node_id = 3, .is_stranger = true};
  expect_view("db1:1", false, 1);
  results[0] = (struct poll_result){.address = "vip:1", .state = POLL_FAILED, .report.node_id = 1, .is_stranger = true};
  expect_view("", false, 1);
  results[1].report.is_primary = true;
  expect_view("db2:2", true, 0);
}
END_TEST

START_TEST(a_shard_that_was_removed_by_force_is_polled_until_all_nodes_have_left) {
  setup();
  entry.is_removed = true;
  ck_assert_int_eq(peer_removed_polls(&entry, results, 3, 599999), POLL_USUALLY);
  ck_assert_int_eq(peer_removed_polls(&entry, results, 3, 600000), POLL_NO_MORE);
  results[0].is_stranger = true;
  ck_assert_int_eq(peer_removed_polls(&entry, results, 3, 0), POLL_NO_MORE);
  entry.history.gap_epoch = UINT64_MAX;
  ck_assert_int_eq(peer_removed_polls(&entry, results, 3, 0), POLL_USUALLY);
  ck_assert_int_eq(peer_removed_polls(&entry, results, 3, 600000), POLL_SLOWLY);
  results[1].is_stranger = results[2].is_stranger = true;
  ck_assert_int_eq(peer_removed_polls(&entry, results, 3, 0), POLL_NO_MORE);
}
END_TEST

int main(void) {
  Suite *s = suite_create("peer_rules");
  TCase *t = tcase_create("all");
  tcase_add_test(t, a_shard_has_an_address_before_it_answers);
  tcase_add_test(t, a_replaced_primary_that_still_answers_is_not_used);
  tcase_add_test(t, a_follower_reveals_a_primary_that_this_node_cannot_reach);
  tcase_add_test(t, delayed_followers_and_other_clusters_are_left_out);
  tcase_add_test(t, the_nodes_of_another_shard_stay_listed_while_they_reconnect);
  tcase_add_test(t, a_failed_or_delayed_node_of_another_shard_has_no_grace_period);
  tcase_add_test(t, the_nodes_of_the_own_shard_stay_listed_while_they_reconnect);
  tcase_add_test(t, only_nodes_that_are_gone_for_good_lose_their_address);
  tcase_add_test(t, a_new_node_is_announced_unless_its_host_is_unknown);
  tcase_add_test(t, a_stranger_at_the_address_of_the_primary_gets_no_redirects);
  tcase_add_test(t, a_shard_that_was_removed_by_force_is_polled_until_all_nodes_have_left);
  suite_add_tcase(s, t);
  return check_main(s);
}
