/* Tests the measurement of replication lag: the age of the commits that a follower lacks. */
#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define SEC 1000000000ull

/* As if commit_lsn had been this, oldest first, 1,000 s apart. The last one is how it stands now. */
static void sampled(const dw_lsn *commits, unsigned n) {
  const uint64_t now = engine_now_ns(e);
  pthread_mutex_lock(&e->mu);
  ck_assert_uint_eq(e->gate.commit, commits[n - 1]);
  for (unsigned i = 0; i < LAG_SAMPLES; i++)
    e->lag[i] = i < n ? (struct lag_sample){now - 1000 * SEC * (n - i), commits[i]} : (struct lag_sample){0};
  e->next_lag = n;
  pthread_mutex_unlock(&e->mu);
}

static uint64_t samples_ago(dw_lsn applied) {
  return engine_commit_age_ns(e, applied) / (1000 * SEC);
}

static unsigned long_samples(void) {
  pthread_mutex_lock(&e->mu);
  const unsigned count = e->next_long_lag;
  pthread_mutex_unlock(&e->mu);
  return count;
}

static void setup(void) {
  engine_fixture_start();
  open_engine();
  for (int i = 0; i < 5; i++) put("k", "v");
}

START_TEST(a_follower_lags_since_the_first_commit_that_it_lacks) {
  sampled((dw_lsn[]){1, 3, 5}, 3);
  ck_assert_uint_eq(samples_ago(0), 3);
  ck_assert_uint_eq(samples_ago(2), 2);
  ck_assert_uint_eq(samples_ago(4), 1);
  ck_assert_uint_eq(engine_commit_age_ns(e, 5), 0);
}
END_TEST

START_TEST(commits_of_a_history_that_was_given_up_make_nobody_lag) {
  sampled((dw_lsn[]){4, 9, 2, 5}, 4);
  ck_assert_uint_eq(samples_ago(3), 1);
  ck_assert_uint_eq(samples_ago(1), 2);
}
END_TEST

/* The frequent samples cover less than a minute of steady writes, which is less than a member's lag limit may be. */
START_TEST(a_lag_that_is_older_than_the_frequent_samples_is_still_measured) {
  AWAIT("a sample for long lags", long_samples() > 0);
  pthread_mutex_lock(&e->mu);
  const uint64_t now = engine_now_ns(e);
  for (unsigned i = 0; i < LAG_SAMPLES; i++) e->lag[i] = (struct lag_sample){now - 1000 * SEC, 5};
  e->long_lag[0] = (struct lag_sample){now - 3000 * SEC, 2};
  e->next_long_lag = 1;
  pthread_mutex_unlock(&e->mu);
  ck_assert_uint_eq(samples_ago(1), 3);
  ck_assert_uint_eq(samples_ago(2), 1);
  ck_assert_uint_eq(engine_commit_age_ns(e, 5), 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("lag");
  TCase *c = tcase_create("lag");
  tcase_add_checked_fixture(c, setup, engine_fixture_end);
  tcase_add_test(c, a_follower_lags_since_the_first_commit_that_it_lacks);
  tcase_add_test(c, commits_of_a_history_that_was_given_up_make_nobody_lag);
  tcase_add_test(c, a_lag_that_is_older_than_the_frequent_samples_is_still_measured);
  suite_add_tcase(s, c);
  return check_main(s);
}
