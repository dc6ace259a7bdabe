/* Tests the order and rate of password checks. These tests must catch the bugs in tests/mutants/login_throttle/. */
#include <string.h>

#include "replication/server/users/login_throttle.h"
#include "tests/support/check_main.h"

#define MS 1000000ull

static struct login_throttle t;
static uint64_t now;
static unsigned place;

static void setup(void) {
  memset(&t, 0, sizeof t);
  now = 1000 * MS;
}

static enum turn_answer ask(uint64_t host, uint64_t name, uint64_t password, bool proven) {
  struct attempt a = {.host = host, .lane = host * 1000003 + name};
  memcpy(a.secret, &name, sizeof name);
  memcpy(a.secret + sizeof name, &password, sizeof password);
  return login_throttle_submit(&t, &a, proven, now, &place);
}

static bool begins(void) {
  uint64_t wake;
  return login_throttle_begin(&t, now, &place, &wake);
}

/* Lets the time go on to the next turn, which ends at once. Returns how long that took. */
static uint64_t run_next(bool fails) {
  const uint64_t from = now;
  for (uint64_t wake; !login_throttle_begin(&t, now, &place, &wake); now = wake)
    ck_assert(wake > now && wake != UINT64_MAX);
  login_throttle_end(&t, place, fails, now);
  return now - from;
}

static void fail_times(uint64_t host, uint64_t name, unsigned times) {
  for (unsigned i = 0; i < times; i++) {
    ck_assert_int_eq(ask(host, name, 1000 + i, false), TURN_NEW);
    run_next(true);
  }
}

START_TEST(test_each_failure_doubles_the_pause_up_to_a_second_and_a_quiet_minute_forgives) {
  static const uint64_t pauses[] = {0, 25, 50, 100, 200, 400, 800, 1000};
  for (unsigned i = 0; i < 100; i++) {
    ask(1, 1, i, false);
    ck_assert_uint_eq(run_next(true), pauses[i < 7 ? i : 7] * MS);
  }
  now += FAILURES_RESET_NS;
  fail_times(1, 1, 1);
  ask(1, 1, 0, false);
  ck_assert_uint_eq(run_next(true), 25 * MS);
}
END_TEST

START_TEST(test_a_guesser_slows_down_no_other_host_and_no_other_name) {
  fail_times(1, 1, 20);
  for (unsigned i = 0; i < TURNS_OF_LANE; i++) ck_assert_int_eq(ask(1, 1, i, false), TURN_NEW);
  ck_assert_int_eq(ask(1, 1, 99, false), TURN_NONE);
  ck_assert_int_eq(ask(2, 1, 77, true), TURN_PASSES);
  ck_assert_int_eq(ask(1, 2, 77, true), TURN_PASSES);
  ck_assert_int_eq(ask(2, 1, 5, false), TURN_NEW); /* not behind the guesser, though he has sent the same */
  ck_assert_uint_eq(run_next(false), 0);
  ck_assert_int_eq(ask(1, 2, 77, false), TURN_NEW);
  ck_assert_uint_eq(run_next(false), 0);
}
END_TEST

START_TEST(test_the_right_password_gets_in_from_the_guessers_host_and_forgives_him_nothing) {
  fail_times(1, 1, 20);
  ck_assert_int_eq(ask(1, 1, 77, true), TURN_NEW);
  ck_assert_int_eq(ask(1, 1, 77, true), TURN_SHARED);
  ck_assert_uint_eq(run_next(false), PAUSE_MOST_NS);
  ck_assert_int_eq(ask(1, 1, 77, true), TURN_PASSES);
  fail_times(1, 1, 1);
  ask(1, 1, 0, false);
  ck_assert_uint_eq(run_next(true), PAUSE_MOST_NS);
}
END_TEST

START_TEST(test_who_does_not_wait_for_answers_learns_nothing_sooner) {
  ck_assert_int_eq(ask(1, 1, 0, false), TURN_NEW);
  ck_assert_int_eq(ask(1, 1, 77, true), TURN_NEW); /* behind one that is not tried yet */
  for (unsigned i = 2; i < TURNS_OF_LANE; i++) ask(1, 1, i, false);
  ck_assert_int_eq(ask(1, 1, 77, true), TURN_NONE); /* as every other, though it waits there */

  for (unsigned i = TURNS_OF_LANE; i < TURNS_OF_HOST; i++) ck_assert_int_eq(ask(1, 100 + i, 0, false), TURN_NEW);
  ck_assert_int_eq(ask(1, 2, 77, true), TURN_PASSES);
  ck_assert_int_eq(ask(1, 2, 0, false), TURN_NONE);
  ck_assert_int_eq(ask(1, 2, 77, true), TURN_NONE); /* that one has counted */
}
END_TEST

START_TEST(test_failures_under_other_names_do_not_pay_off_a_debt) {
  fail_times(1, 1, 20);
  for (uint64_t i = 1; i < 50; i++) fail_times(1, 1 + i * FAILURE_TABLE_SETS, 1);
  ask(1, 1, 0, false);
  ck_assert_uint_eq(run_next(true), PAUSE_MOST_NS);
}
END_TEST

START_TEST(test_one_name_and_password_is_tried_once_at_a_time) {
  fail_times(9, 1, 1);
  ck_assert_int_eq(ask(9, 1, 77, false), TURN_NEW);
  ck_assert_int_eq(ask(1, 1, 77, false), TURN_NEW);
  ck_assert(begins());
  const unsigned first = place;
  for (uint64_t host = 10; host < 5000; host++) {
    ck_assert_int_eq(ask(host, 1, 77, false), TURN_SHARED);
    ck_assert_uint_eq(place, first);
  }
  ck_assert_int_eq(ask(1, 1, 78, false), TURN_NEW);
  now += PAUSE_MOST_NS;
  ck_assert(!begins()); /* one has the same password, the other the same lane */
  login_throttle_end(&t, first, false, now);
  ck_assert(begins() && begins());
}
END_TEST

START_TEST(test_hosts_that_fill_all_places_keep_no_other_waiting) {
  const uint64_t hosts = TURNS_MAX / TURNS_OF_HOST;
  for (uint64_t i = 0; i < TURNS_MAX; i++) ck_assert_int_eq(ask(1 + i % hosts, i, 0, false), TURN_NEW);
  ck_assert_int_eq(ask(1, 5000, 0, false), TURN_NONE);
  ck_assert_int_eq(ask(50, 1, 77, false), TURN_DISPLACES);
  const unsigned his = place;
  unsigned before = 0;
  for (run_next(true); place != his; run_next(true)) before++;
  ck_assert_uint_le(before, hosts);
  for (unsigned i = before + 1; i < TURNS_MAX; i++) run_next(true);
  ck_assert_uint_eq(t.end, 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("users_turns");
  TCase *c = tcase_create("turns");
  tcase_add_checked_fixture(c, setup, NULL);
  tcase_add_test(c, test_each_failure_doubles_the_pause_up_to_a_second_and_a_quiet_minute_forgives);
  tcase_add_test(c, test_a_guesser_slows_down_no_other_host_and_no_other_name);
  tcase_add_test(c, test_the_right_password_gets_in_from_the_guessers_host_and_forgives_him_nothing);
  tcase_add_test(c, test_who_does_not_wait_for_answers_learns_nothing_sooner);
  tcase_add_test(c, test_failures_under_other_names_do_not_pay_off_a_debt);
  tcase_add_test(c, test_one_name_and_password_is_tried_once_at_a_time);
  tcase_add_test(c, test_hosts_that_fill_all_places_keep_no_other_waiting);
  suite_add_tcase(s, c);
  return check_main(s);
}
