/* Tests key_count.c: the count is exact for few keys and close for many, also after overwrites and deletes. */
#include <stdio.h>
#include <string.h>

#include "engine/read/key_count.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "tests/support/fixtures/store_fixture.h"

static struct store_fixture f;
static struct test_batch b;
static dw_lsn lsn;

static void setup(void) {
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.memtable_bytes = 2u << 20; /* so that most of it is in files */
  fixture_open(&f);
  lsn = 0;
}

static void teardown(void) {
  batch_free(&b);
  fixture_free(&f);
}

static uint64_t counted(void) {
  static atomic_bool stop;
  uint64_t keys = UINT64_MAX;
  ck_assert_int_eq(key_count(f.store, NS_USER, &stop, &keys), DW_OK);
  return keys;
}

static void put_some(unsigned from, unsigned to, unsigned step, size_t value_bytes) {
  static char val[40000];
  char key[40];
  for (unsigned i = from; i < to; i += step) {
    int n = snprintf(key, sizeof key, "user:%08u:name", i * 7919u % 100000000u);
    batch_put(&b, key, (size_t)n, val, value_bytes);
    if (b.body.len > 100000) must_write(&f, &b, ++lsn);
  }
  must_write(&f, &b, ++lsn);
}

static void delete_some(unsigned from, unsigned to) {
  char key[40];
  for (unsigned i = from; i < to; i++) {
    int n = snprintf(key, sizeof key, "user:%08u:name", i * 7919u % 100000000u);
    batch_delete(&b, key, (size_t)n);
    if (b.body.len > 100000) must_write(&f, &b, ++lsn);
  }
  must_write(&f, &b, ++lsn);
}

static void assert_near(uint64_t expected, uint64_t got) {
  const uint64_t most = expected / 5;
  ck_assert_msg(got >= expected - most && got <= expected + most, "%llu keys, counted %llu",
                (unsigned long long)expected, (unsigned long long)got);
}

START_TEST(few_keys_are_counted_to_the_last_one) {
  ck_assert_uint_eq(counted(), 0);
  for (int i = 0; i < 10; i++) put_some(0, 1000, 1, 10);
  ck_assert_uint_eq(counted(), 1000);
  delete_some(0, 400);
  delete_some(5000, 6000); /* never there */
  ck_assert_uint_eq(counted(), 600);
  fixture_reopen(&f);
  ck_assert_uint_eq(counted(), 600);
}
END_TEST

START_TEST(of_many_keys_the_number_is_near) {
  put_some(0, 50000, 1, 20);
  assert_near(50000, counted());
  for (int i = 0; i < 3; i++) put_some(0, 15000, 1, 20);
  assert_near(50000, counted());
  delete_some(0, 25000);
  assert_near(25000, counted());
  fixture_reopen(&f);
  assert_near(25000, counted());
}
END_TEST

START_TEST(keys_with_large_values_beside_ones_with_small_values_are_seen) {
  put_some(0, 30000, 1, 5);
  put_some(0, 30000, 300, 40000);
  for (unsigned i = 0; i < 500; i++) { /* another part of the keys, of large values only */
    static char val[10000];
    char key[40];
    batch_put(&b, key, (size_t)snprintf(key, sizeof key, "image:%u", i), val, sizeof val);
    if (b.body.len > 100000) must_write(&f, &b, ++lsn);
  }
  must_write(&f, &b, ++lsn);
  /* Until files are merged, and compressed, a few large values may count as the many small ones beside them. */
  uint64_t keys;
  AWAIT("merged files", (keys = counted()) < 36000);
  assert_near(30500, keys);
}
END_TEST

START_TEST(keys_with_a_long_common_beginning_are_counted) {
  char key[600];
  memset(key, 'x', sizeof key);
  for (unsigned i = 0; i < 22000; i++) {
    snprintf(key + 500, 20, "%08u", i);
    batch_put(&b, key, 508, "v", 1);
    if (b.body.len > 100000) must_write(&f, &b, ++lsn);
  }
  must_write(&f, &b, ++lsn);
  fixture_reopen(&f);
  ck_assert_uint_ge(counted(), KEY_COUNT_EXACT);
  ck_assert_uint_le(counted(), 44000);
}
END_TEST

/* ---- as status tells it -------------------------------------------------------------------------- */

static uint64_t keys_shown(void) {
  static dw_status s;
  dw_status_get(e, &s);
  return s.approximate_keys;
}

START_TEST(status_tells_keys_and_not_writes_also_after_a_restart) {
  char key[16];
  config.env = env_posix();
  config.store = NULL;
  options.durability = DW_DURABILITY_OS;
  open_engine();
  ck_assert_uint_eq(keys_shown(), 0);
  for (int i = 0; i < 3000; i++)
    ck_assert_int_eq(dw_put(e, NULL, key, (size_t)sprintf(key, "%d", i % 50), "v", 1, NULL), DW_OK);
  AWAIT("the count", keys_shown() == 50);
  for (int i = 0; i < 30; i++) ck_assert_int_eq(dw_delete(e, NULL, key, (size_t)sprintf(key, "%d", i), NULL), DW_OK);
  close_engine();
  open_engine();
  AWAIT("the count after a restart", keys_shown() == 20);
}
END_TEST

int main(void) {
  Suite *s = suite_create("how many keys");
  TCase *t = tcase_create("store");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, few_keys_are_counted_to_the_last_one);
  if (BULKY_TESTS) { /* one thread's work */
    tcase_add_test(t, of_many_keys_the_number_is_near);
    tcase_add_test(t, keys_with_large_values_beside_ones_with_small_values_are_seen);
    tcase_add_test(t, keys_with_a_long_common_beginning_are_counted);
  }
  suite_add_tcase(s, t);
  t = tcase_create("status");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, status_tells_keys_and_not_writes_also_after_a_restart);
  suite_add_tcase(s, t);
  return check_main(s);
}
