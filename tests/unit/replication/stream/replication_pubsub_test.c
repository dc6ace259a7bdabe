/* Tests Pub/Sub messages between the real shipper and receiver. They arrive after earlier writes, stay within the flow
 * control window, and never delay the log. */
#include <stdlib.h>

#include "replication/protocol/pubsub_sharded.h"
#include "replication/stream/shipper_internal.h"
#include "tests/support/check_main.h"
#include "tests/support/models/repl_sim.h"

static struct sim sim;
static struct sim_node *p, *f;
static uint8_t text[1 << 20];
static struct buf told;

static void setup(void) {
  for (size_t i = 0; i < sizeof text; i += 97) text[i] = (uint8_t)i;
  sim_init(&sim, 1);
  p = sim_primary(&sim, "p", 1);
  f = sim_follower(&sim, "f", 2, p);
  sim_pass(&sim, 50);
}

static void teardown(void) {
  sim_free(&sim);
  buf_free(&told);
}

static bool publish(size_t n) {
  const struct pubsub_item m = {
      .lsn = p->log.end.lsn, .channel = (const uint8_t *)"c", .channel_n = 1, .text = text, .text_n = n};
  if (!shipper_news(f->link.ship, &m)) return false;
  ck_assert_int_eq(pubsub_item_put(&told, &m), DW_OK);
  return true;
}

static void write_one(void) {
  sim_write(p, sim_durable, 100);
  sim_pass(&sim, 50);
}

static bool heard_all(void) {
  return f->news.len == told.len && memcmp(f->news.data, told.data, told.len) == 0;
}

START_TEST(items_of_any_size_arrive_whole_and_in_order) {
  static const size_t sizes[] = {0, 1, PUBSUB_PIECE - 40, PUBSUB_PIECE, sizeof text, 7};
  sim.fragment = 5000;
  for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) ck_assert(publish(sizes[i]));
  sim_pass(&sim, 50);
  ck_assert(heard_all());
}
END_TEST

START_TEST(an_older_follower_is_sent_no_sharded_messages) {
  const struct pubsub_item m = {.hops = PUBSUB_SHARDED};
  f->link.ship->hello.formats.features = _i ? PUBSUB_SHARDED_FEATURE : 0;
  ck_assert(shipper_news(f->link.ship, &m));
  if (_i) ck_assert_int_eq(pubsub_item_put(&told, &m), DW_OK);
  ck_assert(publish(1));
  sim_pass(&sim, 50);
  ck_assert(heard_all());
}
END_TEST

START_TEST(nobody_hears_of_a_write_before_it_is_applied) {
  f->hold_apply = true;
  write_one();
  ck_assert(publish(10));
  sim_pass(&sim, 50);
  ck_assert_uint_eq(f->news.len, 0);
  f->hold_apply = false;
  write_one();
  ck_assert(heard_all());
}
END_TEST

START_TEST(a_follower_that_is_behind_loses_whole_items_and_none_of_the_log) {
  f->hold_apply = true;
  write_one();
  while (publish(100000)) {
    sim_pass(&sim, 5);
    ck_assert_uint_lt(told.len, PUBSUB_WAITING_MAX + 3 * PUBSUB_WINDOW);
  }
  write_one();
  ck_assert_uint_eq(f->durable, p->log.end.lsn);
  f->hold_apply = false;
  write_one();
  ck_assert(publish(5));
  sim_pass(&sim, 50);
  ck_assert(heard_all());
  ck_assert_uint_eq(f->closes, 0);
}
END_TEST

START_TEST(on_a_link_that_is_stuck_a_block_stands_behind_one_piece) {
  f->link.stuck_down = true;
  ck_assert(publish(sizeof text));
  sim_pass(&sim, 50);
  ck_assert_uint_gt(shipper_output_bytes(f->link.ship), PUBSUB_PIECE);
  ck_assert_uint_lt(shipper_output_bytes(f->link.ship), PUBSUB_PIECE + 1000);
}
END_TEST

START_TEST(what_waited_on_one_connection_is_not_heard_on_the_next) {
  f->hold_apply = true;
  write_one();
  ck_assert(publish(10));
  sim_pass(&sim, 50);
  sim_disconnect(f);
  sim_pass(&sim, 1000);
  f->hold_apply = false;
  write_one();
  told.len = 0;
  ck_assert(publish(20));
  sim_pass(&sim, 50);
  ck_assert(heard_all());
}
END_TEST

START_TEST(a_follower_that_has_not_asked_is_sent_none) {
  f->link.ship->hello.news = false;
  ck_assert(publish(10));
  write_one();
  ck_assert_uint_eq(f->news.len, 0);
}
END_TEST

START_TEST(streams_that_break_the_rules_are_corrupt) {
  static const uint8_t zeros[PUBSUB_PIECE], too_long[PUBSUB_HEAD_BYTES] = {[11] = 2};
  struct pubsub_in in = {0};
  for (unsigned i = 0; i < PUBSUB_WINDOW / PUBSUB_PIECE; i++)
    ck_assert_int_eq(pubsub_in_piece(&in, zeros, PUBSUB_PIECE), DW_OK);
  ck_assert_int_eq(pubsub_in_piece(&in, zeros, 1), DW_CORRUPT);
  pubsub_in_free(&in);
  ck_assert_int_eq(pubsub_in_piece(&in, too_long, sizeof too_long), DW_CORRUPT);
  pubsub_in_free(&in);
  ck_assert_int_eq(pubsub_out_taken(&(struct pubsub_out){0}, 1), DW_CORRUPT);
}
END_TEST

int main(void) {
  Suite *s = suite_create("news");
  TCase *t = tcase_create("news");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, items_of_any_size_arrive_whole_and_in_order);
  tcase_add_test(t, nobody_hears_of_a_write_before_it_is_applied);
  tcase_add_test(t, a_follower_that_is_behind_loses_whole_items_and_none_of_the_log);
  tcase_add_test(t, on_a_link_that_is_stuck_a_block_stands_behind_one_piece);
  tcase_add_test(t, what_waited_on_one_connection_is_not_heard_on_the_next);
  tcase_add_test(t, a_follower_that_has_not_asked_is_sent_none);
  tcase_add_loop_test(t, an_older_follower_is_sent_no_sharded_messages, 0, 2);
  tcase_add_test(t, streams_that_break_the_rules_are_corrupt);
  suite_add_tcase(s, t);
  return check_main(s);
}
