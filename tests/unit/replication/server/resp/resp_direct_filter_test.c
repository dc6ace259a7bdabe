/* Which repeated messages reach the subscribers that are not behind a router. */
#include "replication/server/resp/pubsub/direct_filter.h"
#include "tests/support/check_main.h"

static struct direct_filter filter;

static void teardown(void) {
  direct_filter_free(&filter);
  filter = (struct direct_filter){0};
}

static bool admits(const char *text, uint64_t publisher, uint64_t sequence, uint64_t attempt, uint64_t now_ms) {
  const struct pubsub_item m = {
      .channel = (const uint8_t *)"c", .channel_n = 1, .text = (const uint8_t *)text, .text_n = strlen(text)};
  return direct_filter_admit(&filter, &m, &(struct message_id){publisher, sequence, attempt, 0}, now_ms);
}

START_TEST(a_repeat_is_withheld_while_its_contents_are_remembered) {
  ck_assert(admits("a", 0, 0, 0, 0) && admits("a", 0, 0, 0, 0));
  ck_assert(!admits("a", 1, 10, 20, SEEN_MESSAGES_MS));
  ck_assert(admits("a", 1, 11, 21, 2 * SEEN_MESSAGES_MS));
}
END_TEST

START_TEST(no_attempt_follows_a_repeat) {
  ck_assert(admits("a", 1, 10, 20, 0) && admits("a", 1, 11, 21, 0));
  ck_assert(!admits("a", 1, 11, 22, 0) && !admits("a", 1, 10, 0, 0));
  ck_assert(admits("a", 1, 12, 0, 0) && admits("a", 3, 10, 0, 0));
}
END_TEST

START_TEST(a_publisher_is_not_displaced) {
  const uint64_t same_slot = 1 + (1ull << 32);
  ck_assert(admits("a", 1, 10, 20, 0) && !admits("b", same_slot, 10, 20, 1));
  ck_assert(admits("b", same_slot, 10, 21, SEEN_MESSAGES_MS));
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_direct_filter");
  TCase *t = tcase_create("filter");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, NULL, teardown);
  tcase_add_test(t, a_repeat_is_withheld_while_its_contents_are_remembered);
  tcase_add_test(t, no_attempt_follows_a_repeat);
  tcase_add_test(t, a_publisher_is_not_displaced);
  suite_add_tcase(s, t);
  return check_main(s);
}
