/* Tests how other nodes estimate the primary's clock. */
#include "engine/clock/primary_clock.h"
#include "tests/support/check_main.h"

#define MS 1000000ull

START_TEST(reads_go_by_the_earliest_that_it_can_be_and_a_promotion_by_the_latest) {
  struct primary_clock c = {0};
  ck_assert_uint_eq(primary_clock_now(&c, 50 * MS), 0);
  primary_clock_report(&c, 90000 * MS, 30 * MS, 100 * MS);
  primary_clock_block(&c, 80000 * MS, 200 * MS); /* of a backlog */
  ck_assert_uint_eq(primary_clock_now(&c, 2100 * MS), 92000 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 2100 * MS), 92032 * MS);
  primary_clock_report(&c, 91900 * MS, MS, 2100 * MS);
  ck_assert_uint_eq(primary_clock_now(&c, 2150 * MS), 92000 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 2150 * MS), 92000 * MS);
  primary_clock_report(&c, 50000 * MS, MS, 2200 * MS); /* another primary */
  ck_assert_uint_eq(primary_clock_now(&c, 2200 * MS), 50000 * MS);
  primary_clock_report(&c, 53000 * MS, 3000 * MS, 5200 * MS); /* the question was slow */
  ck_assert_uint_eq(primary_clock_latest(&c, 5200 * MS), 53004 * MS);
  primary_clock_report(&c, 53000 * MS, 3000 * MS, 8200 * MS); /* the answer was */
  primary_clock_block(&c, 56000 * MS, 8200 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 8200 * MS), 56000 * MS);
  primary_clock_report(&c, UINT64_MAX, UINT64_MAX, 9000 * MS);
  ck_assert_uint_eq(primary_clock_latest(&c, 9100 * MS), UINT64_MAX);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_primary_clock");
  TCase *t = tcase_create("pure");
  tcase_add_test(t, reads_go_by_the_earliest_that_it_can_be_and_a_promotion_by_the_latest);
  suite_add_tcase(s, t);
  return check_main(s);
}
