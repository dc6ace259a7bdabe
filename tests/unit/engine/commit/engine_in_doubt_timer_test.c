/* Tests the timer that measures how long writes have been in doubt. */
#include "engine/commit/in_doubt_timer.h"
#include "tests/support/check_main.h"

#define SEC 1000000000ull

START_TEST(doubts_age_until_what_was_remembered_commits) {
  struct in_doubt_timer w = {0};
  ck_assert_uint_eq(in_doubt_timer(&w, 1, 10, 0, 5 * SEC), 0);
  ck_assert_uint_eq(in_doubt_timer(&w, 1, 10, 12, 6 * SEC), 0);
  ck_assert_uint_eq(in_doubt_timer(&w, 1, 10, 15, 8 * SEC), 2 * SEC);
  ck_assert_uint_eq(in_doubt_timer(&w, 1, 11, 15, 9 * SEC), 3 * SEC);
  ck_assert_uint_eq(in_doubt_timer(&w, 1, 12, 15, 10 * SEC), 0); /* 13 may have been answered just now */
  ck_assert_uint_eq(in_doubt_timer(&w, 1, 12, 15, 11 * SEC), SEC);
  ck_assert_uint_eq(in_doubt_timer(&w, 2, 12, 15, 12 * SEC), 0); /* other writes under the same numbers */
  ck_assert_uint_eq(in_doubt_timer(&w, 2, 15, 15, 13 * SEC), 0);
  ck_assert_uint_eq(in_doubt_timer(&w, 2, 15, 15, 14 * SEC), 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_in_doubt_timer");
  TCase *c = tcase_create("core");
  tcase_add_test(c, doubts_age_until_what_was_remembered_commits);
  suite_add_tcase(s, c);
  return check_main(s);
}
