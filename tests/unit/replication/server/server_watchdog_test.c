/* Tests what the watchdog treats as a deadlock. tests/package/notify_test.py tests it with real daemons. */
#include "replication/server/process/watchdog.h"
#include "tests/support/check_main.h"

enum { LOOP, CLIENTS, WORKER, THREADS };

static struct watchdog dog;
static struct thread_sample threads[THREADS];

static uint64_t look(void) {
  return watchdog_check(&dog, threads, THREADS);
}

static void setup(void) {
  dog = (struct watchdog){0};
  threads[LOOP] = (struct thread_sample){.id = 7, .sleeps = 100, .doing = THREAD_LOCKING, .loop = true};
  threads[CLIENTS] = (struct thread_sample){.id = 8, .loop = true};
  threads[WORKER] = (struct thread_sample){.id = 9};
  ck_assert_uint_eq(look(), 0);
}

START_TEST(a_loop_that_sleeps_on_a_mutex_from_look_to_look_is_deadlocked) {
  ck_assert_uint_eq(look(), 7);
  ck_assert_uint_eq(look(), 7);
  threads[LOOP].doing = THREAD_IDLE;
  ck_assert_uint_eq(look(), 0);
}
END_TEST

START_TEST(a_loop_that_has_woken_in_between_is_not) {
  threads[LOOP].sleeps++;
  ck_assert_uint_eq(look(), 0);
}
END_TEST

START_TEST(any_thread_in_a_disk_call_may_give_the_mutex_back) {
  threads[_i].doing = THREAD_IN_CALL;
  for (int i = 0; i < 100; i++) ck_assert_uint_eq(look(), 0);
}
END_TEST

START_TEST(so_may_a_worker_that_computes) {
  threads[WORKER].doing = THREAD_RUNNING;
  ck_assert_uint_eq(look(), 7); /* so far it may be a tick */
  for (int i = 0; i < 100; i++) ck_assert_uint_eq(look(), 0);
  threads[WORKER].doing = THREAD_IDLE;
  ck_assert_uint_eq(look(), 7);
}
END_TEST

START_TEST(clients_that_are_served_hide_no_deadlock) {
  threads[CLIENTS].doing = THREAD_RUNNING;
  ck_assert_uint_eq(look(), 7);
  ck_assert_uint_eq(look(), 7);
}
END_TEST

START_TEST(a_worker_may_wait_for_a_mutex_as_long_as_it_likes) {
  threads[LOOP].doing = THREAD_IDLE;
  threads[WORKER].doing = THREAD_LOCKING;
  ck_assert_uint_eq(look(), 0);
  ck_assert_uint_eq(look(), 0);
}
END_TEST

START_TEST(threads_that_can_not_be_seen_count_as_alive) {
  ck_assert_uint_eq(watchdog_check(&dog, threads, 0), 0);
}
END_TEST

START_TEST(more_loops_than_are_remembered_are_deadlocked_too) {
  struct thread_sample many[WATCHDOG_SUSPECTS + 3];
  const size_t n = sizeof many / sizeof *many;
  for (size_t i = 0; i < n; i++) many[i] = (struct thread_sample){.id = 20 + i, .doing = THREAD_LOCKING, .loop = true};
  ck_assert_uint_eq(watchdog_check(&dog, many, n), 0);
  ck_assert_uint_eq(watchdog_check(&dog, many, n), 20);
}
END_TEST

int main(void) {
  Suite *s = suite_create("server_watchdog");
  TCase *c = tcase_create("looks");
  tcase_add_checked_fixture(c, setup, NULL);
  tcase_add_test(c, a_loop_that_sleeps_on_a_mutex_from_look_to_look_is_deadlocked);
  tcase_add_test(c, a_loop_that_has_woken_in_between_is_not);
  tcase_add_loop_test(c, any_thread_in_a_disk_call_may_give_the_mutex_back, 0, THREADS);
  tcase_add_test(c, so_may_a_worker_that_computes);
  tcase_add_test(c, clients_that_are_served_hide_no_deadlock);
  tcase_add_test(c, a_worker_may_wait_for_a_mutex_as_long_as_it_likes);
  tcase_add_test(c, threads_that_can_not_be_seen_count_as_alive);
  tcase_add_test(c, more_loops_than_are_remembered_are_deadlocked_too);
  suite_add_tcase(s, c);
  return check_main(s);
}
