/* Time in the environment: the clock that deadlines and staleness go by, and sleeping by it. */
#include <time.h>

#include "tests/support/check_main.h"
#include "wal/base/env.h"

#define DAY_NS 86400000000000ull
#define MS 1000000ull

static uint64_t now_ns(clockid_t id) {
  struct timespec ts;
  clock_gettime(id, &ts);
  return (uint64_t)ts.tv_sec * 1000000000u + (uint64_t)ts.tv_nsec;
}

/* What a follower has not heard while its machine slept is old. */
START_TEST(the_monotonic_clock_goes_on_while_the_machine_sleeps) {
  struct env *env = env_posix();
  uint64_t before = now_ns(CLOCK_BOOTTIME), now = env->ops->mono_ns(env);
  ck_assert(before <= now && now <= now_ns(CLOCK_BOOTTIME));
}
END_TEST

/* As after a day of sleep: this clock is ahead of the one that sleepers are woken by. */
static uint64_t slept_a_day(struct env *env) {
  (void)env;
  return env_posix()->ops->mono_ns(env_posix()) + DAY_NS;
}

START_TEST(who_sleeps_by_it_is_woken_in_time_after_the_machine_has_slept) {
  struct env_ops ops = *env_posix()->ops;
  ops.mono_ns = slept_a_day;
  struct env env = {&ops};
  pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER;
  pthread_cond_t cond = PTHREAD_COND_INITIALIZER;
  uint64_t until = slept_a_day(&env) + 20 * MS;
  pthread_mutex_lock(&mu);
  while (env_cond_wait(&env, &cond, &mu, until)) { /* woken for nothing */
  }
  pthread_mutex_unlock(&mu);
  ck_assert_uint_ge(slept_a_day(&env), until);
}
END_TEST

int main(void) {
  Suite *s = suite_create("clock");
  TCase *t = tcase_create("clock");
  tcase_add_test(t, the_monotonic_clock_goes_on_while_the_machine_sleeps);
  tcase_add_test(t, who_sleeps_by_it_is_woken_in_time_after_the_machine_has_slept);
  suite_add_tcase(s, t);
  return check_main(s);
}
