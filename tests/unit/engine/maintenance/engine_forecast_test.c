/* Tests the forecast of when a disk will be full (disk_forecast.h) with realistic usage patterns. */
#include <string.h>

#include "engine/maintenance/disk_forecast.h"
#include "engine/maintenance/forecast.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define SEC 1000000000ull
#define MB 1000000ull
#define GB (1000 * MB)
#define TOTAL (1000 * GB)
#define MINUTE_S 60ull
#define HOUR_S 3600ull
#define DAY_S (24 * HOUR_S)

static struct disk_trend trend;
static uint64_t now_s;

static void setup(void) {
  memset(&trend, 0, sizeof trend);
  now_s = 0;
}

/* What is left: it falls steadily, and besides a tooth grows and is tidied up again and again. */
struct disk {
  uint64_t left, per_s, tooth, tooth_s;
};

static uint64_t left_at(const struct disk *d, uint64_t s) {
  return d->left - d->per_s * s - (d->tooth_s ? d->tooth * (s % d->tooth_s) / d->tooth_s : 0);
}

static struct disk_forecast see(uint64_t left) {
  disk_trend_add_sample(&trend, left, TOTAL, (1000 + now_s) * SEC);
  now_s += 5;
  return disk_trend_forecast(&trend);
}

static struct disk_forecast watch(const struct disk *d, uint64_t until_s) {
  struct disk_forecast f = {0};
  while (now_s <= until_s) f = see(left_at(d, now_s));
  return f;
}

static void never_grows(const struct disk *d, uint64_t until_s) {
  while (now_s <= until_s)
    if (see(left_at(d, now_s)).grows) ck_abort_msg("an end is foreseen at %llu s", (unsigned long long)now_s);
}

/* At every look, within a fifth. */
static void always_right(const struct disk *d, uint64_t until_s) {
  while (now_s <= until_s) {
    const double true_ms = (double)(d->left - d->tooth - d->per_s * now_s) / (double)d->per_s * 1000;
    const struct disk_forecast f = see(left_at(d, now_s));
    if (!f.grows || (double)f.full_in_ms < true_ms * 0.8 || (double)f.full_in_ms > true_ms * 1.2)
      ck_abort_msg("at %llu s: %llu ms in place of %.0f", (unsigned long long)now_s, (unsigned long long)f.full_in_ms,
                   true_ms);
  }
}

START_TEST(a_disk_that_fills_quickly_is_foreseen_after_a_minute) {
  const struct disk d = {.left = 60 * GB, .per_s = 50 * MB};
  never_grows(&d, MINUTE_S - 1);
  const struct disk_forecast f = watch(&d, MINUTE_S);
  ck_assert(f.grows);
  ck_assert_uint_eq(f.bytes_per_hour, 180 * GB);
  ck_assert_uint_eq(f.full_in_ms, 19 * MINUTE_S * 1000);
  ck_assert_uint_eq(f.watched_ms, MINUTE_S * 1000);
}
END_TEST

START_TEST(growth_is_found_under_teeth_that_are_far_larger) {
  const struct disk d = {.left = 100 * GB, .per_s = 100000, .tooth = 2 * GB, .tooth_s = 50};
  watch(&d, 20 * HOUR_S);
  always_right(&d, 3 * DAY_S);
}
END_TEST

START_TEST(teeth_of_any_width_are_no_growth) {
  const uint64_t widths_s[] = {7, 35, 100, 13 * MINUTE_S, 2 * HOUR_S, DAY_S};
  never_grows(&(struct disk){.left = 50 * GB, .tooth = GB, .tooth_s = widths_s[_i]}, 3 * DAY_S);
}
END_TEST

START_TEST(on_a_tight_disk_teeth_are_known_once_they_have_come_back_twice) {
  const struct disk d = {.left = 2 * GB, .tooth = GB, .tooth_s = 10 * MINUTE_S};
  ck_assert(watch(&d, 5 * MINUTE_S).grows); /* nobody can know better */
  watch(&d, 40 * MINUTE_S);
  never_grows(&d, DAY_S);
}
END_TEST

START_TEST(a_large_file_that_comes_once_is_no_growth) {
  never_grows(&(struct disk){.left = 50 * GB, .per_s = 10}, HOUR_S);
  never_grows(&(struct disk){.left = 5 * GB, .per_s = 10}, 3 * DAY_S);
}
END_TEST

START_TEST(a_large_file_does_not_change_the_rate_of_what_grows) {
  watch(&(struct disk){.left = 90 * GB, .per_s = MB}, 2 * HOUR_S);
  always_right(&(struct disk){.left = 50 * GB, .per_s = MB}, 4 * HOUR_S);
}
END_TEST

START_TEST(room_that_is_made_ends_the_forecast_at_once_and_growth_brings_it_back) {
  const struct disk before = {.left = 10 * GB, .per_s = 10 * MB}, after = {.left = 20 * GB, .per_s = 10 * MB};
  ck_assert(watch(&before, 15 * MINUTE_S).grows);
  ck_assert(!see(left_at(&after, now_s)).grows);
  watch(&after, 17 * MINUTE_S);
  always_right(&after, 31 * MINUTE_S); /* also at levels at which it has been */
}
END_TEST

START_TEST(a_load_that_has_ended_is_forgotten) {
  const struct disk d = {.left = 20 * GB, .per_s = 50 * MB};
  ck_assert(watch(&d, 2 * MINUTE_S).grows);
  const struct disk rests = {.left = left_at(&d, 2 * MINUTE_S)};
  watch(&rests, 2 * MINUTE_S + 20);
  never_grows(&rests, DAY_S);
}
END_TEST

START_TEST(another_disk_and_a_long_pause_begin_anew) {
  const struct disk d = {.left = 60 * GB, .per_s = 50 * MB};
  ck_assert(watch(&d, 2 * MINUTE_S).grows);
  now_s += MINUTE_S;
  ck_assert(!see(left_at(&d, now_s)).grows);
  ck_assert(watch(&d, 5 * MINUTE_S).grows);
  disk_trend_add_sample(&trend, left_at(&d, now_s), 2 * TOTAL, (1000 + now_s) * SEC);
  ck_assert(!disk_trend_forecast(&trend).grows);
  ck_assert_uint_eq(disk_trend_forecast(&trend).watched_ms, 0);
}
END_TEST

/* ---- in an engine ----------------------------------------------------------------------------- */

static const struct disk filling = {.left = 60 * GB, .per_s = 50 * MB};

static uint64_t own_clock(struct env *env) {
  (void)env;
  return (1000 + now_s) * SEC;
}

static int own_disk(struct env *env, const char *path, struct env_space *space) {
  (void)env, (void)path;
  *space = (struct env_space){.free_bytes = left_at(&filling, now_s), .total_bytes = TOTAL};
  return DW_OK;
}

START_TEST(an_engine_watches_its_disk_whether_anybody_asks_or_not) {
  struct env_ops ops = *env_posix()->ops;
  struct env env = {&ops};
  struct disk_usage_report d;
  ops.mono_ns = own_clock;
  ops.disk_space = own_disk;
  engine_fixture_start();
  config.env = &env;
  config.threads = false;
  open_engine();
  for (; now_s <= 2 * MINUTE_S; now_s++) {
    while (engine_step(e)) continue;
    if (_i) engine_disk_usage(e, &d);
  }
  engine_disk_usage(e, &d);
  engine_fixture_end();
  ck_assert(d.total_bytes == TOTAL && d.free_bytes == 54 * GB && !d.full && d.forecast.grows);
  ck_assert_uint_eq(d.left_bytes, 54 * GB - options.memtable_bytes);
  ck_assert_uint_eq(d.forecast.bytes_per_hour, 180 * GB);
  ck_assert_double_eq_tol((double)d.forecast.full_in_ms, (double)d.left_bytes / 50e3, 2);
}
END_TEST

START_TEST(nothing_is_left_while_writes_are_refused_whatever_the_disk_says) {
  struct disk_usage_report d;
  static const char value[4096];
  int rc = DW_OK;
  engine_fixture_start();
  config.env = fault_env_env(faults);
  options.zstd_level = 0;
  open_engine();
  AWAIT("a look at the disk", (engine_disk_usage(e, &d), d.total_bytes));
  ck_assert(!d.full && d.left_bytes > 0);
  fault_env_fail(faults, FAULT_ALLOCATE, 1, DW_NO_SPACE, true);
  for (int i = 0; i < 10000 && rc == DW_OK; i++) rc = dw_put(e, NULL, "k", 1, value, sizeof value, NULL);
  ck_assert_int_eq(rc, DW_NO_SPACE);
  engine_disk_usage(e, &d);
  ck_assert(d.full && d.left_bytes == 0 && d.free_bytes > 0);
  fault_env_fail(faults, FAULT_ALLOCATE, 0, DW_OK, false);
  AWAIT("room", (engine_disk_usage(e, &d), !d.full && d.left_bytes > 0));
  engine_fixture_end();
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_forecast");
  TCase *c = tcase_create("core");
  tcase_add_checked_fixture(c, setup, NULL);
  tcase_add_test(c, a_disk_that_fills_quickly_is_foreseen_after_a_minute);
  tcase_add_test(c, growth_is_found_under_teeth_that_are_far_larger);
  tcase_add_loop_test(c, teeth_of_any_width_are_no_growth, 0, 6);
  tcase_add_test(c, on_a_tight_disk_teeth_are_known_once_they_have_come_back_twice);
  tcase_add_test(c, a_large_file_that_comes_once_is_no_growth);
  tcase_add_test(c, a_large_file_does_not_change_the_rate_of_what_grows);
  tcase_add_test(c, room_that_is_made_ends_the_forecast_at_once_and_growth_brings_it_back);
  tcase_add_test(c, a_load_that_has_ended_is_forgotten);
  tcase_add_test(c, another_disk_and_a_long_pause_begin_anew);
  tcase_add_loop_test(c, an_engine_watches_its_disk_whether_anybody_asks_or_not, 0, 2);
  tcase_add_test(c, nothing_is_left_while_writes_are_refused_whatever_the_disk_says);
  suite_add_tcase(s, c);
  return check_main(s);
}
