/* A repeated message from the same source is logged only occasionally; every other message is logged at once. */
#include "replication/util/log_dedup.h"
#include "tests/support/check_main.h"

static struct log_dedup r;

START_TEST(a_repetition_is_known_for_a_while) {
  const uint64_t now = 5;
  ck_assert(!log_dedup_is_repeat(&r, 7, "too many", now));
  ck_assert(log_dedup_is_repeat(&r, 7, "too many", now + 1));
  ck_assert(!log_dedup_is_repeat(&r, 8, "too many", now + 1));
  ck_assert(!log_dedup_is_repeat(&r, 7, "diverged", now + 2));
  ck_assert(!log_dedup_is_repeat(&r, 7, "too many", now + 3));
  ck_assert(log_dedup_is_repeat(&r, 7, "too many", now + LOG_DEDUP_NS));
  ck_assert(!log_dedup_is_repeat(&r, 7, "too many", now + 4 + LOG_DEDUP_NS));
}
END_TEST

START_TEST(as_many_as_there_are_places_are_remembered) {
  for (int round = 0; round < 3; round++)
    for (uint64_t who = 1; who <= LOG_DEDUP_MAX; who++) ck_assert(log_dedup_is_repeat(&r, who, "no", 1) == (round > 0));
  ck_assert(!log_dedup_is_repeat(&r, 1000, "no", 1)); /* in the place of the oldest */
  ck_assert(log_dedup_is_repeat(&r, 2, "no", 1));
  ck_assert(!log_dedup_is_repeat(&r, 1, "no", 1));
}
END_TEST

static void setup(void) {
  r = (struct log_dedup){0};
}

int main(void) {
  Suite *s = suite_create("repeats");
  TCase *t = tcase_create("repeats");
  tcase_add_checked_fixture(t, setup, NULL);
  tcase_add_test(t, a_repetition_is_known_for_a_while);
  tcase_add_test(t, as_many_as_there_are_places_are_remembered);
  suite_add_tcase(s, t);
  return check_main(s);
}
