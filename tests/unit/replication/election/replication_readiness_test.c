/* Tests whether another node could take over and which writes it might lack, given the nodes' settings and the options
 * of individual writes. */
#include <string.h>

#include "engine/commit/recent_acks.h"
#include "replication/election/promotion.h"
#include "replication/election/failover_readiness.h"
#include "tests/support/check_main.h"

#define SECOND 1000000000ull

static struct failover_readiness_peer peer[4];
static struct failover_readiness_input in;
static struct recent_acks lately;

/* The primary of so many nodes in mode sync, all of them there. */
static void cluster(size_t nodes, uint32_t acks) {
  const struct promotion_config cfg = {.mode = DW_SYNC, .acks = acks, .peers = nodes - 1};
  in = (struct failover_readiness_input){
      .peer = peer, .peers = nodes - 1, .need = promotion_need(&cfg), .sync_acks = acks, .least_acks = acks};
  for (size_t i = 0; i < nodes - 1; i++)
    peer[i] = (struct failover_readiness_peer){.address = "db:7000", .node_id = i + 2, .there = true};
}

static void setup(void) {
  cluster(3, 1);
  lately = (struct recent_acks){0};
}

static const char *judged(void) {
  static struct failover_readiness t;
  failover_readiness_check(&in, &t);
  ck_assert_int_eq(t.state, READINESS_READY);
  return t.text;
}

START_TEST(where_all_writes_wait_as_the_settings_say_it_is_ready_and_no_more_is_said) {
  ck_assert_str_eq(judged(), "ready");
  cluster(5, 2);
  ck_assert_str_eq(judged(), "ready");
}
END_TEST

START_TEST(writes_that_wait_for_less_than_the_settings_say_may_be_missing) {
  in.least_acks = 0;
  ck_assert_str_eq(judged(), "ready; a failover may lose writes that wait for no follower");
  cluster(5, 2);
  in.least_acks = 1;
  ck_assert_str_eq(judged(), "ready; a failover may lose writes that wait for fewer than 2 followers");
}
END_TEST

/* Nodes in mode async are content with one promise, and whoever gives it may be the one without the write. */
START_TEST(writes_that_wait_where_the_settings_ask_for_nothing_may_be_missing_too) {
  const struct promotion_config cfg = {.mode = DW_ASYNC, .peers = 2};
  in.need = promotion_need(&cfg);
  ck_assert_str_eq(judged(), "ready; a failover may lose writes that wait for fewer than 2 followers");
  in.least_acks = 2;
  ck_assert_str_eq(judged(), "ready");
}
END_TEST

START_TEST(writes_that_wait_for_more_than_the_settings_say_would_wait_for_another_node) {
  in.sync_acks = 2;
  ck_assert_str_eq(judged(), "ready; after a failover, sync writes would wait until another node returns");
}
END_TEST

static struct acks_required one(dw_mode mode, uint16_t acks) {
  struct acks_required asked = {0};
  acks_required_add(&asked, &(struct block_need){.mode = (uint8_t)mode, .acks = acks});
  return asked;
}

START_TEST(of_many_writes_the_weakest_and_the_strongest_are_remembered) {
  struct acks_required asked = one(DW_SYNC, 2);
  const struct acks_required semi = one(DW_SEMI_SYNC, 3), none = {0};
  acks_required_merge(&asked, &semi);
  acks_required_merge(&asked, &none);
  ck_assert_uint_eq(asked.least, 2);
  ck_assert_uint_eq(asked.most_synced, 2); /* the other one would not be refused */
  acks_required_add(&asked, &(struct block_need){.mode = DW_ASYNC, .acks = 3});
  ck_assert_uint_eq(asked.least, 0);
}
END_TEST

START_TEST(what_writes_asked_for_is_forgotten_after_a_minute_or_two) {
  const struct acks_required weak = one(DW_ASYNC, 0), strong = one(DW_SYNC, 1);
  const uint64_t begin = 1000 * SECOND;
  ck_assert(!recent_acks_get(&lately, begin).any);
  recent_acks_add(&lately, &weak, begin);
  for (uint64_t s = 1; s < 240; s++) {
    recent_acks_add(&lately, &strong, begin + s * SECOND);
    const struct acks_required asked = recent_acks_get(&lately, begin + s * SECOND);
    ck_assert(asked.any);
    if (s <= 60) ck_assert_uint_eq(asked.least, 0);
    if (s >= 120) ck_assert_uint_eq(asked.least, 1);
  }
  ck_assert(recent_acks_get(&lately, begin + 250 * SECOND).any);
  ck_assert(!recent_acks_get(&lately, begin + 400 * SECOND).any); /* nobody has written since */
  recent_acks_add(&lately, &strong, begin + 500 * SECOND);
  ck_assert_uint_eq(recent_acks_get(&lately, begin + 500 * SECOND).least, 1);
}
END_TEST

START_TEST(a_follower_without_a_vote_does_not_count_itself) {
  struct failover_readiness t;
  in.recorded = in.no_vote = in.follower = peer[0].primary = true;
  in.peers = 3;
  peer[2] = (struct failover_readiness_peer){.address = "db:7000", .node_id = 4, .there = true};
  ck_assert_str_eq(judged(), "ready");
  peer[2].there = false;
  failover_readiness_check(&in, &t);
  ck_assert_int_eq(t.state, READINESS_NOT_READY);
  in.peers = 1;
  failover_readiness_check(&in, &t);
  ck_assert_str_eq(t.text, "only one member has a vote, so no node could take over");
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_takeover");
  TCase *t = tcase_create("takeover");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, where_all_writes_wait_as_the_settings_say_it_is_ready_and_no_more_is_said);
  tcase_add_test(t, writes_that_wait_for_less_than_the_settings_say_may_be_missing);
  tcase_add_test(t, writes_that_wait_where_the_settings_ask_for_nothing_may_be_missing_too);
  tcase_add_test(t, writes_that_wait_for_more_than_the_settings_say_would_wait_for_another_node);
  tcase_add_test(t, of_many_writes_the_weakest_and_the_strongest_are_remembered);
  tcase_add_test(t, what_writes_asked_for_is_forgotten_after_a_minute_or_two);
  tcase_add_test(t, a_follower_without_a_vote_does_not_count_itself);
  suite_add_tcase(s, t);
  return check_main(s);
}
