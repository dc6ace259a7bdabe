/* Tests the background service and the backoff. A wait that is not ended as promised hangs, and so fails the test. */
#include "tests/support/check_main.h"
#include "wal/base/service/backoff.h"
#include "wal/base/service/clock.h"
#include "wal/base/service/service.h"
#include "wal/base/status.h"

static struct service service;
static atomic_uint starts, rounds;

static void set_up(void) {
  starts = rounds = 0;
  service_init(&service, env_posix());
}

static void tear_down(void) {
  service_destroy(&service);
}

static void count_wakes(void *unused) {
  (void)unused;
  starts++;
  while (service_wait(&service, UINT64_MAX)) rounds++;
}

static void start(void) {
  ck_assert_int_eq(service_start(&service, count_wakes, NULL, "dw-test"), DW_OK);
}

START_TEST(a_service_starts_once_and_runs_one_round_for_each_wake) {
  service_wake(&service); /* before the thread waits */
  start();
  start();
  while (rounds < 1) sleep_ms(1);
  service_wake(&service);
  while (rounds < 2) sleep_ms(1);
  service_await_end(&service, monotonic_ns() + 20 * NS_PER_MS);
  service_request_stop(&service);
  service_await_end(&service, UINT64_MAX);
  service_stop(&service);
  ck_assert_uint_eq(starts, 1);
  ck_assert_uint_eq(rounds, 2);
}
END_TEST

START_TEST(a_stopped_service_neither_starts_nor_waits) {
  service_stop(&service);
  start();
  service_await_end(&service, UINT64_MAX);
  ck_assert(!service_wait(&service, UINT64_MAX));
  ck_assert_uint_eq(starts, 0);
}
END_TEST

START_TEST(a_sleep_lasts_until_its_deadline) {
  const uint64_t began_ms = monotonic_ms();
  ck_assert(service_sleep(&service, 20 * NS_PER_MS));
  ck_assert_uint_ge(monotonic_ms() - began_ms, 19);
}
END_TEST

START_TEST(pauses_double_up_to_the_limit) {
  const uint64_t expected[] = {10, 20, 40, 50, 50};
  struct backoff b = {0};
  for (size_t i = 0; i < sizeof expected / sizeof *expected; i++)
    ck_assert_uint_eq(backoff_next(&b, 10, 50), expected[i]);
  ck_assert_uint_eq(backoff_next(&(struct backoff){0}, 70, 50), 50);
}
END_TEST

int main(void) {
  Suite *s = suite_create("service");
  TCase *t = tcase_create("service");
  tcase_add_checked_fixture(t, set_up, tear_down);
  tcase_add_test(t, a_service_starts_once_and_runs_one_round_for_each_wake);
  tcase_add_test(t, a_stopped_service_neither_starts_nor_waits);
  tcase_add_test(t, a_sleep_lasts_until_its_deadline);
  tcase_add_test(t, pauses_double_up_to_the_limit);
  suite_add_tcase(s, t);
  return check_main(s);
}
